"""The Docker tasks of the public job files. A file agrees if all of them start on the real engine.

Their images and hosts are not available. So each runs `sleep` once, without constraints, volumes, artifacts, devices
and privileges. Variables, a stand-in for Consul, and Vault if it is installed, have the data that templates.jsonl
gives for these files.
"""
import base64
import http.server
import itertools
import json
import re
import shutil
import urllib.parse

from harness import Refusal, wait
from harness.vault import Vault

from . import node
from .engine import spawn

AT_ONCE = 4
STATIC_PORTS = itertools.count(10000)


def cases(path):
    found = []
    for file in sorted(path.glob("*.canonical.json")):
        job = json.loads(file.read_text())
        job = job.get("Job", job)
        for group in job.get("TaskGroups") or []:
            group["Tasks"] = [task for task in group["Tasks"] or [] if task["Driver"] == "docker"]
        job["TaskGroups"] = [group for group in job.get("TaskGroups") or [] if group["Tasks"]]
        if job["TaskGroups"]:
            found.append({"name": file.name[:4], "job": job})
    return found


def shrink(job, name):
    job.update(ID=name, Region="global", Namespace="default", NodePool="default", Datacenters=["*"], Constraints=None,
               Periodic=None)
    for group in job["TaskGroups"]:
        group.update(Count=1, Constraints=None, Volumes=None, Scaling=None, ShutdownDelay=0)
        for network in group["Networks"] or []:
            for port in (network["DynamicPorts"] or []) + (network["ReservedPorts"] or []):
                port["HostNetwork"] = "default"
                # All groups share one node, on which a job that has just been stopped may still hold its port.
                if port["Value"]:
                    port["Value"] = next(STATIC_PORTS)
        for task in group["Tasks"]:
            task.update(Constraints=None, VolumeMounts=None, Artifacts=None, KillTimeout=10**8, ShutdownDelay=0,
                        Lifecycle=None)
            task["Resources"].update(CPU=20, Cores=0, MemoryMB=32, Devices=None)
    return job


class Consul(http.server.BaseHTTPRequestHandler):
    """Has keys and one node. Its services have no instances."""
    keys = {}
    NODE = {"Node": "c", "Address": "127.0.0.1"}
    ANSWERS = {"agent/services": {}, "catalog/services": {}, "catalog/nodes": [NODE], "catalog/node/c": {"Node": NODE},
               "agent/self": {"Config": {"Version": "1.20.0", "Datacenter": "dc1", "NodeName": "c"}}}

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path, _, query = urllib.parse.unquote(self.path).removeprefix("/v1/").partition("?")
        answer = self.ANSWERS.get(path, [])
        if path.startswith("kv/"):
            answer = [{"Key": key, "Value": base64.b64encode(value.encode()).decode()}
                      for key, value in self.keys.items()
                      if key == path[3:] or "recurse" in query and key.startswith(path[3:])]
        self.send_response(404 if path.startswith("kv/") and not answer else 200)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_PUT = do_GET

    def log_message(self, *arguments):
        pass


class Player:
    def __init__(self, machine, path):
        consul = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Consul)
        spawn(consul.serve_forever)
        self.vault = Vault(program) if (program := shutil.which("vault")) else None
        vault = self.vault.settings(uses_tls=False) if self.vault else ""
        self.node = node.Node(machine, 'volumes { enabled = true }\nallow_privileged = true\nallow_caps = ["all"]',
                              top=f'consul {{ address = "127.0.0.1:{consul.server_port}" }}\n{vault}')
        if self.vault:
            self.vault.trust(self.node)
            self.vault.seed(node.cases(path.parent / "templates.jsonl"))
        self.node.engine.answer, self.close, variables = self.stand_in, self.node.kill, {}
        for case in node.cases(path.parent / "templates.jsonl"):
            given = case.get("given", {}) if "source" in case else {}
            Consul.keys |= given.get("consul", {}).get("kv", {})
            for name, items in given.get("variables", {}).items():
                variables.setdefault(name, {}).update(items)
        for name, items in variables.items():
            self.node.ask(f"var/{name}", {"Items": items}, "PUT")

    def stand_in(self, request):
        if "/images/" in request.line and "fromSrc" not in request.line:
            return 200, '{"Id": "IMAGE_ID"}'
        if "/containers/create" in request.line and "nomad_init" not in request.line:
            body, home = json.loads(request.body), self.node.machine.home
            body.update(Image="busybox:1", Entrypoint=["/bin/sleep", "600"], Cmd=[], StopSignal="SIGKILL")
            if not body.get("User", "0")[0].isdigit():
                body["User"] = "1"
            host = body["HostConfig"]
            for key in "Privileged Devices PidMode CapAdd Runtime GroupAdd LogConfig VolumeDriver Ulimits".split():
                host.pop(key, None)
            host["Binds"] = [bind for bind in host["Binds"] if bind.startswith(home)]
            host["Mounts"] = [mount for mount in host.get("Mounts", []) if mount.get("Source", home).startswith(home)]
            if not re.match("default|host|bridge|none|container", host["NetworkMode"]):
                host["NetworkMode"], body["NetworkingConfig"] = "none", None
            request.body = json.dumps(body).encode()
        return None

    def play(self, case):
        tasks = [task for group in case["job"]["TaskGroups"] for task in group["Tasks"]]
        for block in filter(None, (task.get("Vault") for task in tasks)):
            if not self.vault:
                return ["has a vault block"]
            self.vault.role(block["Role"] or "usual")
        try:
            job = self.node.run(shrink(case["job"], case["name"]))
        except Refusal as error:
            return [error.text]
        try:
            outcome = wait("the tasks", lambda: self.outcome(job, len(tasks)), 120, 0.3)
            return [] if outcome == "started" else [outcome]
        finally:
            self.node.stop(job)

    def outcome(self, job, count):
        events = [event for each in self.node.ask(f"job/{job}/allocations") for event in self.node.events(each)]
        for event in events:
            if re.search("Fail|Killing|Template", event["Type"]) and not re.search("sibling|Sent int", event["Text"]):
                return event["Text"]
        if sum(event["Type"] == "Started" for event in events) >= count:
            return "started"
        return ", ".join(reason for each in self.node.unplaced(job) for reason in each.get("ConstraintFiltered") or {})
