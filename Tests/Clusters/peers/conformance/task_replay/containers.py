"""docker.jsonl, with an engine that answers as recorded.

Compared: the name and body of the container, the image that is pulled and its credentials, the driver's events, the
text of a failure and whether the task is restarted. A source that nomadd has pinned counts as the file that is mounted
there. Not compared: the cpuset of containers without `cores`, which Nomad keeps off the cores of others and nomadd does
not; and the size of the engine's log, which nomadd makes larger.
"""
import json
import os
import pathlib
import re
import threading
import urllib.parse

from harness import Refusal, wait

from .engine import credentials, route
from .node import EXPLANATION, REMEDY, Node, await_quietly, cases, differences  # noqa: F401 (each part offers `cases`)

AT_ONCE = 3
# What Nomad allows without being asked, and nomadd only with the operator's consent.
CONSENT = """
    allow_devices = ["*"]
    allow_security_opts = ["*"]"""
MODES = """
    cgroupns = ["*"]
    network = ["*"]"""
PIN = re.compile(r'(/[^":]+)/\.mounts\.[^"/]+-([-0-9a-f]{36})/\d+')
PLUGINS = {
    "default": f"allowed_modes {{{MODES}\n}}",
    "open": """
        volumes { enabled = true }
        allow_privileged = true
        allow_caps = ["all"]
        allow_runtimes = ["runc", "nvidia", "io.containerd.runc.v2"]""",
    "limited": """
        volumes {
          enabled = true
          selinuxlabel = "z"
        }
        allow_caps = ["chown", "net_raw", "kill"]
        allowed_modes {
          pid = ["host"]
          uts = ["host"]
          userns = ["host"]
          ipc = ["shareable"]""" + MODES + """
        }
        pids_limit = 100
        extra_labels = ["*"]
        logging {
          type = "json-file"
          config {
            max-file = "3"
            max-size = "1m"
          }
        }""",
}


def flatten(value, path=""):
    """A line for each value that means something to the engine."""
    if path.endswith(("MemorySwappiness", "Entrypoint", "/tcp", "/udp")) and value in (0, [], {}):
        return [f"{path}={value}"]
    if isinstance(value, dict):
        return sorted(line for key in value for line in flatten(value[key], f"{path}.{key}"))
    if isinstance(value, list) and path.endswith(("Env", "CapAdd", "CapDrop", "Ulimits")):
        return [f"{path}={json.dumps(each, sort_keys=True)}" for each in value]
    if isinstance(value, list):
        return flatten(dict(enumerate(value)), path)
    return [f"{path}={value.lower() if path.endswith('MacAddress') else value}"] if value else []


def summary(requests, has_cores):
    """Describes the first pull and the first container, from (path, headers, body) triples."""
    found = {}
    for path, headers, body in requests:
        query = dict(urllib.parse.parse_qsl(path.partition("?")[2]))
        if "/images/create" in path:
            found.setdefault("pull", {**query, **credentials(headers)})
        elif "/containers/create" in path:
            found.setdefault("create", {**query, **body})
    # nomadd sends the address a second time, for Docker 20.10.
    found.get("create", {}).pop("MacAddress", None)
    # On purpose, every container is in the cgroup of all tasks.
    if found.get("create", {}).get("HostConfig", {}).get("CgroupParent", "").startswith(("/nomad", "nomad.slice")):
        del found["create"]["HostConfig"]["CgroupParent"]
    # nomadd's default log driver differs on purpose. As a known difference, that would be listed for every case.
    log = found.get("create", {}).get("HostConfig", {}).get("LogConfig", {})
    if log.get("Type") == "local" and (log.get("Config") or {}).get("compress") == "false":
        log["Type"] = "json-file"
        del log["Config"]["compress"]
    return [re.sub(r"dispatch-\d+-\w+", "dispatch", line) for line in flatten(found)
            if (has_cores or "CpusetCpus" not in line) and "LogConfig.Config.max-" not in line]


def unpinned(match):
    """The path in the allocation's directory of the file that is mounted at a match of `PIN`."""
    for directory, _, files in os.walk(f"{match[1]}/{match[2]}"):
        for path in [directory, *(f"{directory}/{name}" for name in files)]:
            if os.path.samestat(os.lstat(path), os.stat(match[0])):
                return path
    return match[0]


class RecordedEngine:
    def __init__(self, case):
        self.requests, self.text = case.get("requests", []), (case.get("event") or {}).get("text", "")
        self.has_pulled, self.is_over = False, threading.Event()

    def __call__(self, request):
        line = route(request.line)
        if line.endswith("/containers/create"):
            # The pins go when the task fails.
            request.body = PIN.sub(unpinned, request.body.decode()).encode()
        recorded = next((each for each in self.requests if route(f"{each['method']} {each['path']}") == line), {})
        if line.startswith("GET /images/"):
            is_missing = "Failed to pull" in self.text or recorded.get("status") and not self.has_pulled
            return (404, "no such image") if is_missing else (200, '{"Id": "IMAGE_ID"}')
        if recorded.get("status", 0) >= 400:
            return recorded["status"], self.text.split("daemon: ")[-1]
        if "/images/" in line:
            self.has_pulled = True
            if line.endswith("/load"):
                # The recording lacks the answers. This is that of Docker 20.10.24.
                return 200, json.dumps({"stream": "Loaded image: loaded:1\n"})
            if "deadline" in self.text:
                self.is_over.wait()
            elif "Failed to pull" in self.text:
                return 200, json.dumps({"error": self.text.split(": ")[-1]})
        if line.endswith("/wait"):
            self.is_over.wait()
        is_played = re.search("/containers/|/images/", line)
        return (200, json.dumps({"Id": "c" * 64, "StatusCode": 0})) if is_played else None


class Player:
    def __init__(self, machine, path):
        self.machine, self.nodes = machine, {}
        self.profile = f"{machine.home}/seccomp.json"
        pathlib.Path(self.profile).write_text('{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": []}')

    def close(self):
        for node in self.nodes.values():
            node.kill()

    def play(self, case):
        key = threading.get_ident(), case["agent"]
        if key not in self.nodes:
            self.nodes[key] = Node(self.machine, PLUGINS[case["agent"]] + CONSENT)
            if case["agent"] != "default":
                self.nodes[key].oversubscribe()
        node = self.nodes[key]
        node.engine.requests, node.engine.answer = [], RecordedEngine(case)
        text = case["job"].replace("NETNAME", "testnet").replace("SECCOMP", self.profile).replace("DIGEST", "a" * 64)
        try:
            job = node.run(node.parse(text)["Job"])
        except Refusal as error:
            return differences("refusal", [case.get("server_refused", "").strip()], [error.text.strip()])
        try:
            return ["the job was accepted"] if "server_refused" in case else self.compare(case, node, job)
        finally:
            node.ask(f"job/{job}", method="DELETE")
            node.engine.answer.is_over.set()
            await_quietly(lambda: node.allocation(job).get("ClientStatus") not in ("pending", "running"), pause=0.05)

    def compare(self, case, node, job):
        wait("a decision", lambda: node.allocation(job) or node.unplaced(job), pause=0.02)
        if "not_placed" in case or not node.allocation(job):
            return differences("placed", ["not_placed" not in case], [bool(node.allocation(job))])
        wait("the start", lambda: (first := node.allocation(job))["ClientStatus"] == "failed" or any(
            event["Type"] in ("Started", "Restarting") for event in node.events(first)), pause=0.05)
        allocation = node.ask(f"allocation/{node.allocation(job)['ID']}")
        events, has_cores = node.events(allocation), bool(re.search(r"\bcores +=", case["job"]))
        recorded = json.dumps([(each["path"], each.get("headers", {}), each.get("body")) for each in case["requests"]])
        resources = allocation["AllocatedResources"]
        ports = {port["Label"]: port["Value"] for owner in [resources["Shared"], *resources["Tasks"].values()]
                 for network in owner.get("Networks") or [] for port in network.get("DynamicPorts") or []}
        recorded = re.sub(r"\bPORT_([\w.-]+)", lambda match: str(ports.get(match[1], match[0])), recorded)
        ours = json.dumps([(each.line, each.headers, "/containers/create" in each.line and json.loads(each.body))
                           for each in node.engine.requests])
        ours = ours.replace(f'"{node.name}"', '"d"' if case["agent"] == "default" else '"c"')
        lines = differences("request", summary(json.loads(recorded), has_cores),
                            summary(json.loads(node.neutral(allocation, ours)), has_cores))
        lines += differences("driver", [event["text"] for event in case.get("driver_events", [])],
                             [event["Text"] for event in events if event["Type"] == "Driver"])
        failures = [(event["Type"], EXPLANATION.sub(r"\1", REMEDY.sub("", event["Text"]))) for event in events
                    if "fail" in event["Type"].lower()][:1]
        if case["outcome"] != "failed" or case["event"]["type"] == "Terminated":
            return lines + differences("event", [], failures)
        failures = failures or [("client description of the allocation", allocation.get("ClientDescription"))]
        if "restarted" in case:
            restarts = any(event["Type"] == "Restarting" for event in events)
            lines += differences("restarted", [case["restarted"]], [restarts])
        recorded = case["event"]["type"], EXPLANATION.sub(r"\1", case["event"]["text"])
        return lines + differences("event", [recorded], failures)
