"""docker-life.jsonl, on the real engine and with an agent for each case.

Compared: the events of each task in their order, stops and signals with their numbers, credentials, the answers of
commands, the node's driver, and what tasks in bridge groups print. Not compared: times, reads of the engine, the calls
of CNI plugins and the firewall's rules, and `Alloc Unhealthy`, which comes late. Pulls that took minutes take seconds.
"""
import base64
import json
import os
import pathlib
import re
import signal
import socket
import time

from harness import Refusal, fetch, shell, wait

from . import commands, node
from .engine import credentials, route
from .node import Node, await_quietly, differences

AT_ONCE = 8
# These have each recorded event, so their waits may outlast a busy machine. Other cases spend a whole wait.
STEADY = ["end-0-batch", "auth-file-host"]
HOST_FILES = {"resolv.conf": "nameserver 192.0.2.53\n", "hosts": "127.0.0.1 localhost\n127.0.0.1 vm\n"}
NETWORK = {"cniVersion": "0.4.0", "name": "mynet", "plugins": [
    {"type": "loopback"},
    {"type": "bridge", "bridge": "mybr", "isGateway": True, "ipMasq": True,
     "ipam": {"type": "host-local", "ranges": [[{"subnet": "10.44.5.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}},
    {"type": "portmap", "capabilities": {"portMappings": True}}]}


def cases(path):
    """The longest first, so that they overlap with the others."""
    return sorted(node.cases(path), key=lambda case: -case["steps"][-1]["t"])


def logins(all_headers):
    return [sorted(login.items()) for login in map(credentials, all_headers) if login][:1]


class Player:
    def __init__(self, machine, path):
        self.machine, home = machine, pathlib.Path(machine.home)
        shell("docker tag busybox:1 shared:1; docker tag busybox:1 slowly:1")
        shell("mkdir -p /var/lib/cni && mount -t tmpfs cni /var/lib/cni")
        for name, text in HOST_FILES.items():
            (home / name).write_text(text)
            shell(f"mount --bind {home / name} /etc/{name}")
        (home / "cni").mkdir()
        (home / "cni/mynet.conflist").write_text(json.dumps(NETWORK))
        recorded = {case["name"]: dict(*logins(step.get("headers", {}) for step in case["steps"]))
                    for case in cases(path)}
        os.environ["PATH"] += f":{home}"
        for helper, name in [("reg", "auth-file-cred-helper"), ("store", "auth-file-creds-store"),
                             ("ndh", "auth-helper-fails"), ("auth-helper",) * 2, ("auth-helper-host",) * 2]:
            answer = json.dumps({"Username": recorded[name].get("username"), "Secret": recorded[name].get("password")})
            program = home / f"docker-credential-{helper}"
            program.write_text("#!/bin/sh\ncat >> $CALLS\n" + (
                f"echo '{answer}'" if recorded[name] else "echo no credentials >&2; exit 1"))
            program.chmod(0o755)
        entries = {host: {"auth": base64.b64encode("{username}:{password}".format(**recorded[name]).encode()).decode()}
                   for host, name in [("https://index.docker.io/v1/", "auth-file-hub"),
                                      ("plain.test:5000", "auth-file-host")]}
        entries |= {"https://legacy.test/v1/": recorded["auth-file-old-key"], "tok.test": {"identitytoken": "t"}}
        logins_file = {"auths": entries, "credHelpers": {"reg.test": "reg"}}
        (home / "auth.json").write_text(json.dumps(logins_file))
        # The recording had one file. But nomadd follows Docker, which ignores `auths` if there is a `credsStore`.
        (home / "store.json").write_text(json.dumps(logins_file | {"credsStore": "store"}))

    def close(self):
        shell("docker ps -aq | xargs -r docker rm -f")
        for name in HOST_FILES:
            shell(f"umount /etc/{name}")

    def play(self, case):
        name, home = case["name"], self.machine.home
        docker = 'pull_activity_timeout = "3s"' if name == "pull-no-activity" else ""
        if name.startswith("auth-helper"):
            docker = f'auth {{ helper = "{"ndh" if "fails" in name else name}" }}'
        elif name.startswith("auth") or name == "pull-progress":
            docker = f'auth {{ config = "{home}/{"store" if name.endswith("creds-store") else "auth"}.json" }}'
        agent = Node(self.machine, docker, f'cni_config_dir = "{home}/cni"', wrapper=["env", f"CALLS={home}/{name}"],
                     has_engine="no engine" not in case["steps"][0].get("do", ""))
        try:
            return Life(case, agent).play()
        except Refusal as error:
            return [f"refusal {error.text}"]
        finally:
            agent.kill()


class Life:
    def __init__(self, case, agent):
        self.case, self.steps, self.node = case, case["steps"], agent
        self.job, self.allocation, self.seen, self.found, self.answer = None, {}, {}, [], None
        self.played = [step for step in self.steps if step.get("played") for _ in range(step.get("times", 1))]
        agent.engine.answer = self.stand_in

    def stand_in(self, request):
        if self.case["name"].startswith("auth") and request.line.startswith("GET /images"):
            return 404, "no such image"
        step = next((step for step in self.played if route(step["request"]) == route(request.line)), None)
        if not step or "fromSrc" in request.line:
            return None
        self.played.remove(step)
        if step["status"] == 200:
            time.sleep(14 if self.steps[-1]["t"] > 60 else 2)
        texts = [each["text"].split("daemon: ")[-1] for each in self.steps if each.get("event") == "Driver Failure"]
        return step["status"], "" if step["status"] < 400 else (texts + ["EOF"])[0]

    def events(self):
        """A task keeps only its last ten events, so they are accumulated here."""
        if self.job and self.node.process.poll() is None:
            self.allocation = self.node.allocation(self.job)
            self.seen |= {(each["Task"], each["Time"], each["Type"], each["Text"]): each
                          for each in self.node.events(self.allocation) if each["Type"] != "Alloc Unhealthy"}
        return [(task, kind, text) for task, _, kind, text in self.seen]

    def count_starts(self):
        return sum(kind == "Started" for _, kind, _ in self.events())

    def play(self):
        if not self.case.get("job"):
            time.sleep(self.steps[-1]["t"] + 2)
            return differences("request", sorted(route(step["request"]) for step in self.steps if "request" in step),
                               sorted(route(request.line) for request in self.node.engine.requests))
        longest = 240 if self.case["name"] in STEADY else 40
        wanted, last, patience = [], 0, longest
        for step in self.steps:
            if step.get("event") not in (None, "Alloc Unhealthy"):
                wanted.append((step.get("task", ""), step["event"], step["text"]))
            if "do" in step:
                # Once the two runs have diverged, there is nothing to wait for.
                limit = patience if self.node.engine.is_up else 1
                # nomadd may tell more events than the recording, and a log needs every start.
                starts = sum(kind == "Started" for _, kind, _ in wanted) if step["do"].startswith("alloc logs") else 0
                if not await_quietly(lambda: self.count_starts() >= starts and len(self.seen) >= len(wanted), limit):
                    patience = 2
                time.sleep(min(step["t"] - last, 1.5))
                last = step["t"]
                self.act(step["do"])
        # On a busy machine, Podman has taken more than half a minute for a stop.
        if wanted and wanted[-1][1] == "Killed":
            longest = 240
        await_quietly(lambda: not self.events() or all(
            state["State"] == "dead" for state in self.allocation["TaskStates"].values()), longest)
        requests = self.node.engine.requests
        return (self.found + differences("event", story(wanted), story(self.events()))
                + differences("stop", stops(step.get("request", "") for step in self.steps),
                              stops(request.line for request in requests))
                + differences("login", logins(step.get("headers", {}) for step in self.steps),
                              logins(request.headers for request in requests)))

    def expect(self, what, recorded, look, seconds=10):
        if not await_quietly(lambda: look() == recorded, seconds):
            self.found += differences(what, recorded, look())

    def act(self, action):
        agent, container = self.node, f"t-{self.allocation.get('ID')}"
        verb, _, result = action.partition(": ")
        if verb.startswith("job registered"):
            if "nomadVar" in self.case["job"]:
                self.set_variable("1")
            self.job = agent.run(agent.parse(self.case["job"])["Job"])
            wait("a decision", lambda: self.events() or agent.unplaced(self.job))
            if recorded := json.loads(result or "{}"):
                self.expect("evaluation", [recorded], lambda: [
                    {key: metrics[key] for key in recorded} for metrics in agent.unplaced(self.job)[:1]])
        elif verb == "job stopped":
            for log, text in self.case.get("output", {}).items():
                self.expect(f"output of {log}", view(text), lambda: view(agent.output(self.allocation, *log.split())))
            agent.ask(f"job/{self.job}", method="DELETE")
        elif verb == "variable changed":
            self.set_variable("2")
        elif match := re.match("container (removed|stopped|killed)|its containers end", verb):
            shell(f"docker {({'removed': 'rm -f', 'stopped': 'stop -t 1'}).get(match[1], 'kill')} {container}")
        elif verb.startswith("agent gets"):
            agent.process.send_signal(getattr(signal, verb.split()[-1]))
            agent.process.wait()
        elif verb == "agent started again":
            agent.start()
            wait("the agent", lambda: agent.ask("nodes"))
        elif verb.startswith("engine"):
            agent.engine.is_up = "away" not in verb
            if not agent.engine.is_up:
                agent.engine.cut()
        elif verb.endswith("logs breaks off"):
            agent.engine.cut("/logs")
        elif verb == "node":
            self.expect("node", driver(json.loads(result)),
                        lambda: driver(agent.ask(f"node/{agent.id}")["Drivers"].get("docker", {})), 35)
        elif verb.startswith("alloc logs"):
            self.expect("logs", commands.recorded_logs(result), lambda: commands.logs(agent, self.allocation, verb), 3)
        elif verb.startswith("alloc"):
            wait("the task", lambda: agent.running(self.job))
            starts = self.count_starts()
            self.answer = commands.run(agent, self.allocation, action)
            if verb == "alloc restart":
                # The recording lacks its first events, so their number does not tell when the restart is over.
                wait("the restart", lambda: self.count_starts() > starts)
        elif verb == "answer":
            self.found += commands.compare(result, self.answer)
        elif verb.startswith("GET http"):
            address = agent.ask(f"allocation/{self.allocation['ID']}")["NetworkStatus"]["Address"]
            url = verb[4:].replace(self.case["network_status"]["Address"], address).replace("10.44.0.2", agent.address)
            self.expect(verb, [result], lambda: [fetch(url)])
        elif verb.endswith("/stats"):
            self.expect("statistics", measured(result), lambda: measured(json.dumps(
                agent.ask(f"client/allocation/{self.allocation['ID']}/stats"))), 2)
        elif verb.startswith("credential programs"):
            calls = pathlib.Path(agent.machine.home, self.case["name"]).read_text()
            self.found += differences("helper", result.split()[-1:], calls.split())
        elif verb != "agent started, no engine":
            self.found.append(f"not played: {action}")

    def set_variable(self, value):
        self.node.ask(f"var/nomad/jobs/{self.case['name']}", {"Items": {"k": value}}, "PUT")


def story(events):
    return [f"{kind}: " + re.sub(r" in [\d.]+m?s|(?<=CONTAINER)\d|(?<=progress:).*", "", text)
            for _, kind, text in sorted(events, key=lambda event: event[0])]


def stops(lines):
    """Nomad also stops containers that have exited, with t=0."""
    return sorted({line.split("/")[-1] for line in lines if re.search(r"/stop\?t=[1-9]|/kill", line)})


def driver(entry):
    state = [entry.get(key) for key in ("Detected", "Healthy", "HealthDescription")]
    return state + sorted(entry.get("Attributes") or {})


def measured(text):
    return sorted({name for names in re.findall(r'"Measured": (\[.*?\])', text) for name in json.loads(names)})


def view(text):
    """What a task sees of its network, without the addresses and numbers that it happened to get."""
    for pattern, word in [(r"(172\.26\.64|10\.44\.5)\.(?![01]\b|255)\d+", "ADDRESS"), (r"\b[23]\d{4}\b", "PORT"),
                          (r"10\.44\.0\.2", "127.0.0.1"), (r"\b[0-9a-f]{12}\b", "CONTAINER12"),
                          (f"^{re.escape(socket.gethostname())}\n", "vm\n")]:
        text = re.sub(pattern, word, text)
    return [line for line in text.splitlines() if line and not line.startswith("#")]
