"""The work of a round. Every name is new, so that a table which is never pruned grows."""
import collections
import contextlib
import http.client
import json
import socket
import time
import uuid

from harness import Failure, Refusal, eventually, expect, expect_in, sandbox, wait
from harness.websocket import WebSocket

SERVICE = """job "NAME" {
  meta { version = "VERSION" }
  update { min_healthy_time = "100ms" }
  group "NAME" {
    network {
      port "http" {}
    }
    service {
      name = "NAME"
      provider = "nomad"
      port = "http"
      check {
        type = "tcp"
        interval = "1s"
        timeout = "1s"
      }
    }
    task "NAME" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", "echo hello; exec busybox httpd -f -p $NOMAD_PORT_http"]
      }
      template {
        destination = "local/value"
        data = "{{ with nomadVar `nomad/jobs/NAME` }}{{ .value }}{{ end }}"
      }
    }
  }
}
"""


def job(name, script="true", **fields):
    task = {"Name": name, "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
            "Resources": {"CPU": 10, "MemoryMB": 16}}
    group = {"Name": name, "Tasks": [task], "RestartPolicy": {"Attempts": 0, "Mode": "fail"}}
    return {"Job": {"ID": name, "Type": "batch", "TaskGroups": [group]} | fields}


class Load:
    """Each round goes through the next agent, in a namespace of its own. A step that fails is counted and logged."""

    def __init__(self, agents):
        self.agents = agents
        self.round = 0
        self.operations = 0
        self.tried = collections.Counter()
        self.failed = collections.Counter()
        # These two stay for the whole run, so that whatever piles up under one job shows too.
        for body in (job("parent", ParameterizedJob={"Payload": "optional"}),
                     job("clock", Periodic={"Enabled": True, "SpecType": "cron", "Spec": "* * * * *"})):
            eventually(lambda: agents[0].ask("jobs", body))

    def play_round(self):
        self.round += 1
        self.name = f"soak-{uuid.uuid4().hex}"
        self.agent = self.agents[self.round % len(self.agents)]
        self.secret = self.agent.token
        steps = [self.access, self.watch, self.variables, self.batch, self.service, self.refusals, self.reads]
        steps += [self.upkeep] if self.round % 15 == 1 else []
        with contextlib.ExitStack() as self.opened:
            self.connection = self.connect()
            for step in (*steps, self.sweep):
                self.tried[step.__name__] += 1
                try:
                    step()
                except (Failure, OSError, LookupError, TypeError, ValueError, http.client.HTTPException) as error:
                    self.failed[step.__name__] += 1
                    with open(f"{sandbox.HOME}/failures.log", "a") as log:
                        print(time.strftime("%T"), self.agent.name, step.__name__, repr(error), file=log)

    def until_round_ends(self, connection):
        self.operations += 1
        return self.opened.enter_context(contextlib.closing(connection))

    def connect(self):
        return self.until_round_ends(
            http.client.HTTPSConnection(self.agent.address, 4646, timeout=20, context=self.agent.context))

    def target(self, path, namespace=None):
        return f"/v1/{path}{'&' if '?' in path else '?'}namespace={namespace or self.name}"

    def ask(self, path, body=None, method=None, namespace=None, token=None, status=200):
        """As `Agent.ask`, but on the round's connection, because handshakes would use up the processor time."""
        try:
            self.connection.request(method or ("GET" if body is None else "PUT"), self.target(path, namespace),
                                    None if body is None else json.dumps(body),
                                    {"X-Nomad-Token": token or self.agent.token})
            answer = self.connection.getresponse()
            data = answer.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            raise
        if (200 if answer.status == 204 else answer.status) != status:
            raise Refusal(path, answer.status, data[:300])
        self.operations += 1
        return json.loads(data) if data[:1] in (b"{", b"[") else data

    def hold(self, path):
        """Leaves a request open until the round drops its connection."""
        connection = self.connect()
        connection.request("GET", self.target(path), headers={"X-Nomad-Token": self.secret})
        return connection

    def view(self, path):
        viewer = self.until_round_ends(WebSocket(self.agent.address, self.target(path), context=self.agent.context))
        viewer.send({"version": 1, "auth_token": self.secret})
        viewer.receive()

    def access(self):
        name = self.name
        self.ask(f"namespace/{name}", {"Name": name})
        self.ask(f"node/pool/{name}", {"Name": name})
        rules = f'namespace "{name}" {{ policy = "write" }}\nagent {{ policy = "read" }}\nnode {{ policy = "read" }}'
        self.ask(f"acl/policy/{name}", {"Name": name, "Rules": rules})
        role = self.ask("acl/role", {"Name": name, "Policies": [{"Name": name}]})
        self.ask("acl/token", {"Name": "expires", "Type": "client", "Policies": [name], "ExpirationTTL": "2m"})
        self.secret = self.ask("acl/token", {"Name": name, "Type": "client", "Roles": [{"ID": role["ID"]}]})["SecretID"]
        once = self.ask("acl/token/onetime", {}, token=self.secret)["OneTimeToken"]
        self.ask("acl/token/onetime/exchange", {"OneTimeSecretID": once["OneTimeSecretID"]})

    def watch(self):
        self.hold(f"job/{self.name}-absent?index={1 << 40}")
        self.hold(f"allocations?index={1 << 40}&wait=1s")
        expect(self.hold(f"event/stream?topic=Job:{self.name}&topic=Allocation").getresponse().status, 200)
        self.hold("agent/monitor")
        self.view("overview/live")

    def variables(self):
        for number in range(3):
            self.ask(f"var/{self.name}/{number}", {"Items": {self.name: "x" * 500}})
            self.ask(f"var/{self.name}/{number}")
        path = f"var/{self.name}/lock"
        lock = self.ask(f"{path}?lock-acquire", {"Lock": {"TTL": "10s", "LockDelay": "1s"}})["Lock"]
        self.ask(f"{path}?lock-renew", {"Lock": {"ID": lock["ID"]}})
        # Every fifth lock is left to expire.
        if self.round % 5:
            self.ask(f"{path}?lock-release", {"Lock": {"ID": lock["ID"]}})

    def batch(self):
        self.ask(f"job/parent/dispatch?idempotency_token={self.name}", {"Payload": "aGk="}, namespace="default")
        periodic = {"Enabled": True, "SpecType": "cron", "Spec": f"{self.round % 60} {self.round % 23} 1 1 *"}
        self.ask("jobs", job(f"{self.name}-fails", "false", Periodic=periodic))
        self.ask(f"job/{self.name}-fails/periodic/force", {})
        nowhere = [{"LTarget": "${node.unique.name}", "Operand": "regexp", "RTarget": self.name}]
        self.ask("jobs", job(f"{self.name}-blocked", Constraints=nowhere))

    def service(self):
        name = self.name
        self.ask(f"var/nomad/jobs/{name}", {"Items": {"value": name}})
        for version in range(2):
            text = SERVICE.replace("NAME", name).replace("VERSION", str(version))
            parsed = self.ask("jobs/parse", {"JobHCL": text})
            self.ask(f"job/{name}/plan", {"Job": parsed, "Diff": True})
            self.ask("jobs", {"Job": parsed, "Submission": {"Source": text, "Format": "hcl2"}}, token=self.secret)
            wait("the deployment", lambda: (version, "successful") in [
                (each["JobVersion"], each["Status"]) for each in self.ask(f"job/{name}/deployments")], 30, 0.7)
        allocation = max(self.ask(f"job/{name}/allocations"), key=lambda each: each["CreateIndex"])["ID"]
        logs = self.hold(f"client/fs/logs/{allocation}?task={name}&type=stdout&follow=true&plain=true")
        expect(logs.getresponse().read(5), b"hello")
        self.view(f"logs/{name}")
        path = self.target(f"client/allocation/{allocation}/exec?task={name}&command=[%22uname%22]")
        expect_in(self.agent.converse(path, [], {"X-Nomad-Token": self.agent.token}), "Linux")
        for path in ("client/allocation/{}/stats", "client/fs/ls/{}", "allocation/{}/checks", "allocation/{}"):
            self.ask(path.format(allocation))
        self.ask(f"service/{name}")

    def refusals(self):
        self.ask("jobs", job(self.name), token=str(uuid.uuid4()), status=403)
        self.ask("acl/tokens", token=self.secret, status=403)
        self.ask(f"job/{self.name}-absent", status=404)
        self.ask(self.name, status=404)
        self.ask("jobs/parse", {"JobHCL": self.name}, status=400)
        self.ask(f"jobs?region={self.name}", status=500)
        for port in (4646, 4647, 4648):
            stranger = socket.create_connection((self.agents[self.round % 3].address, port), timeout=20)
            self.until_round_ends(stranger).sendall(self.name.encode())

    def reads(self):
        for path in ("overview", "jobs/statuses", "nodes", "services", "deployments?stale", "agent/health", "metrics",
                     "metrics?format=prometheus", f"evaluations?filter=JobID+matches+%22{self.name}%22"):
            self.ask(path, token=self.secret)
        self.ask("search/fuzzy", {"Text": self.name, "Context": "all"})
        expect(self.agent.request("/ui/")[0], 200)

    def upkeep(self):
        self.ask("operator/snapshot")
        self.ask("system/gc", {})

    def sweep(self):
        """Deletes what the lists show, so that what a failed round has left does not pass for a leak."""
        for each in self.ask("jobs?prefix=soak-", namespace="*"):
            # The jobs of every third round are only stopped, and left to the garbage collector.
            if not each["Stop"]:
                purge = "true" if self.round % 3 else "false"
                self.ask(f"job/{each['ID']}?purge={purge}", method="DELETE", namespace=each["Namespace"])
        used = {self.name} | {each["Namespace"] for each in self.ask("jobs", namespace="*")}
        for each in self.ask("vars", namespace="*"):
            if each.get("Lock"):
                used.add(each["Namespace"])
            else:
                self.ask(f"var/{each['Path']}", method="DELETE", namespace=each["Namespace"])
        for plural, singular, key in (("acl/tokens", "acl/token", "AccessorID"), ("acl/roles", "acl/role", "ID"),
                                      ("acl/policies", "acl/policy", "Name"), ("node/pools", "node/pool", "Name"),
                                      ("namespaces", "namespace", "Name")):
            for each in self.ask(plural):
                if each["Name"].startswith("soak-") and each["Name"] not in used:
                    self.ask(f"{singular}/{each[key]}", method="DELETE")
