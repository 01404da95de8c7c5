"""A server and a client, each of either program, and the tasks that run there."""
import json

from harness import Agent, Cluster, Failure, eventually, wait

# Tasks inherit the agent's environment.
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}


class Region(Cluster):
    def __init__(self, server, client, vault, is_secure):
        self.vault = vault
        common = f"acl {{ enabled = {json.dumps(is_secure)} }}\n{vault.settings(uses_tls=is_secure)}\n"
        self.server = Agent(server, "server", "127.0.0.2", common + """
            advertise { http = "127.0.0.2"  rpc = "127.0.0.2"  serf = "127.0.0.2" }
            server { enabled = true  bootstrap_expect = 1 }
            consul { address = "127.0.0.1:1" }""").start(ENVIRONMENT)
        self.client = Agent(client, "client", "127.0.0.3", common + """
            advertise { http = "127.0.0.3"  rpc = "127.0.0.3"  serf = "127.0.0.3" }
            client {
              enabled = true
              servers = ["127.0.0.2:4647"]
              network_interface = "lo"
              cpu_total_compute = 100000
              memory_total_mb = 100000
              gc_max_allocs = 1000
              gc_disk_usage_threshold = 100
            }
            consul { client_auto_join = false  auto_advertise = false }
            plugin "raw_exec" { config { enabled = true } }""")
        super().__init__([self.server], [self.client])
        if is_secure:
            self.server.token = self.bootstrap_acls()
        eventually(lambda: self.server.ask("var/first", {"Items": {"a": "b"}}, "PUT"))
        self.client.start(ENVIRONMENT)
        vault.trust(self.server)
        vault.mount("secret", version="2")
        vault.mount("one", version="1")
        vault.mount("pki", "pki")
        vault.ask("pki/root/generate/internal", {"common_name": "ca", "key_type": "ec", "ttl": "24h"})
        vault.ask("pki/roles/any", {"allow_any_name": True, "key_type": "ec"})
        eventually(lambda: vault.ask("secret/data/first", {"data": {}}))
        eventually(self.check_node)

    def check_node(self):
        for node in self.server.ask("nodes"):
            attributes = self.server.ask(f"node/{node['ID']}")["Attributes"]
            if node["Status"] == "ready" and {"vault.cluster_id", "driver.raw_exec"} <= attributes.keys():
                return
        raise Failure("no node has found Vault")

    def parse(self, name, blocks, script="true", count=1, group="", argument=""):
        """A job whose task `t` has these blocks, and runs a script in its directory and then waits."""
        script = json.dumps(f"{script}\nwhile :; do sleep 100 & wait; done")
        return self.server.ask("jobs/parse", {"Canonicalize": True, "JobHCL": f"""job "{name}" {{
            group "g" {{
              count = {count}
              ephemeral_disk {{ size = 10 }}
              reschedule {{
                attempts = 0
                unlimited = false
              }}
              {group}
              task "t" {{
                driver = "raw_exec"
                config {{
                  command = "/bin/sh"
                  args = ["-c", {script}, "sh", "{argument}"]
                }}
                resources {{
                  cpu = 10
                  memory = 64
                }}
                logs {{
                  max_files = 1
                  max_file_size = 1
                }}
                {blocks}
              }}
            }}
          }}"""})

    def run(self, name, blocks, script="true", **options):
        # The log of a task that Nomad 1.11.3 had restarted was once seen to lack the new output.
        script = "exec >>../alloc/printed\n" + script
        self.server.ask("jobs", {"Job": self.parse(name, blocks, script, **options)})
        return Task(self, name)


class Task:
    """The task of a job's first allocation."""

    def __init__(self, region, job):
        self.region, self.job = region, job
        self.id = wait(f"an allocation of {job}", self.allocations)[0]["ID"]
        self.folder = region.client.data / "alloc" / self.id

    def allocations(self):
        return self.region.server.ask(f"job/{self.job}/allocations")

    @property
    def state(self):
        return (self.region.server.ask(f"allocation/{self.id}").get("TaskStates") or {}).get("t") or {}

    @property
    def events(self):
        return "\n".join(event["DisplayMessage"] for event in self.state.get("Events") or [])

    def await_event(self, text):
        def find():
            if text not in (events := self.events):
                raise Failure(f"{self.job} has no event {text!r}, but {events!r}")
        eventually(find, 60)

    def await_output(self, condition=bool):
        """Returns what the task has printed, once that satisfies the condition."""
        def read():
            log = self.folder / "alloc/printed"
            if not condition(text := log.read_text() if log.exists() else ""):
                raise Failure(f"{self.job} has printed {text!r}, and has the events {self.events!r}")
            return text
        return eventually(read, 60)

    def lines(self, count):
        """The task's whole lines, once there are at least this many."""
        return self.await_output(lambda text: text.count("\n") >= count).split("\n")[:-1]

    def read(self, path):
        return (self.folder / "t" / path).read_text()

    def restart(self):
        # A task prints a moment before its client counts it as running.
        wait(f"the start of {self.job}", lambda: self.state.get("State") == "running")
        self.region.server.ask(f"client/allocation/{self.id}/restart", {})

    def stop(self):
        self.region.server.ask(f"job/{self.job}", method="DELETE")
