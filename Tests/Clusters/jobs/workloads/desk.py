"""An operator's view of a cluster: job files, the `nomad` command, and what it prints."""
import json

from harness import eventually, expect

FOREVER = "trap 'exit 0' INT TERM; while :; do sleep 0.5; done"
NO_RESTART = 'restart {\nattempts = 0\nmode = "fail"\n}\n'


def task(script, name="main", driver="raw_exec", more="", config="", memory=32):
    image = 'image = "busybox:1"' if driver == "docker" else ""
    return f"""
      task "{name}" {{
        driver = "{driver}"
        config {{
          {image}
          command = "/bin/sh"
          args = ["-c", {json.dumps(script)}]
          {config}
        }}
        resources {{
          cpu = 20
          memory = {memory}
        }}
        {more}
      }}\n"""


def template(text, destination, more=""):
    return f'template {{\ndata = {json.dumps(text)}\ndestination = "{destination}"\nsplay = "0s"\n{more}\n}}\n'


def becomes(look, wanted):
    """Waits until `look` returns `wanted`."""
    eventually(lambda: expect(look(), wanted))


class Desk:
    """Works on one job, whose name is that of the scenario."""

    def __init__(self, command, servers, clients, job):
        self.command, self.servers, self.clients, self.job = command, servers, clients, job

    def ask(self, *arguments):
        return self.servers[0].ask(*arguments)

    def nomad(self, *words, text="", status=0):
        return self.servers[0].run(self.command, words, text, status)

    def run(self, group, kind="service", more="", options=(), status=0):
        file = f'job "{self.job}" {{\ntype = "{kind}"\n{more}\ngroup "group" {{\n{group}\n}}\n}}\n'
        return self.nomad("job", "run", *options, "-", text=file, status=status)

    def allocations(self, status=None, job=None):
        found = sorted(self.ask(f"job/{job or self.job}/allocations"), key=lambda one: one["CreateIndex"])
        return [one for one in found if status in (None, one["ClientStatus"])]

    def find(self, status, count=1, job=None):
        """The IDs of the allocations with this status, oldest first, once there are `count` of them."""
        def attempt():
            found = self.allocations(status, job)
            expect(len(found), count)
            return [one["ID"] for one in found]

        return eventually(attempt)

    def versions(self):
        return sorted(one["JobVersion"] for one in self.allocations("running"))

    def client_of(self, allocation):
        name = self.ask(f"allocation/{allocation}")["NodeName"]
        return next(client for client in self.clients if client.name == name)

    def logs(self, allocation, *options, name="main"):
        return self.nomad("alloc", "logs", *options, allocation, name)

    def state(self, allocation, name="main"):
        return (self.ask(f"allocation/{allocation}").get("TaskStates") or {}).get(name) or {"Events": [], "Restarts": 0}

    def events(self, allocation, kind, name="main"):
        return [event for event in self.state(allocation, name)["Events"] if event["Type"] == kind]

    def exit_codes(self, allocation, name="main"):
        return [int(event["Details"]["exit_code"]) for event in self.events(allocation, "Terminated", name)]
