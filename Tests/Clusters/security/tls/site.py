"""Agents on machines of their own, with certificates."""
import contextlib
import json
import signal

from harness import Agent, Authority, Failure, eventually, expect, expect_in, sandbox


class Host(Agent):
    is_favoured = True

    def __init__(self, site, name, role, program, region):
        site.count += 1
        address = f"10.0.0.{site.count}"
        super().__init__([*sandbox.add_machine(name, address), *program], name, address)
        self.site, self.region = site, region
        self.role = f'region = "{region}"\n{role}\n'
        self.settings = self.role

    def secure(self, certificate, **changes):
        """Sets the `tls` block, for the next start or reload."""
        self.settings = self.role + certificate.block(**changes)
        self.context = self.site.user.context() if changes.get("http", True) else None
        return self

    def reload(self, sentence="using a TLS certificate"):
        """Sends SIGHUP, and waits for one more such line."""
        before = self.log.read_text().count(sentence)
        self.write_settings()
        self.process.send_signal(signal.SIGHUP)
        eventually(lambda: expect(self.log.read_text().count(sentence), before + 1), 20, 0.05)

    def logs(self, *parts):
        """Waits for a line with all these parts."""
        def attempt():
            lines = [line for line in self.log.read_text().splitlines() if parts[0] in line]
            if not any(all(part in line for part in parts) for line in lines):
                raise Failure(f"{self.name} has no line with {parts}, but {lines[-3:]}")

        eventually(attempt, 30)

    def raft(self):
        return self.ask("agent/self")["stats"]["raft"]


class Site:
    def __init__(self, part, programs, nomad):
        self.part, self.programs, self.nomad, self.count = part, programs, nomad, 0
        self.ours, self.theirs, self.command = [f"{programs}/nomadd"], [nomad, "agent"], f"{programs}/nomad"

    def make_authority(self, command=None):
        self.authority = Authority([command or self.command], "authority")
        self.user = self.authority.issue("cli")
        return self.authority

    def server(self, name, expect=1, program=None, region="global"):
        role = f"""server {{
          enabled = true
          bootstrap_expect = {expect}
          server_join {{
            retry_join = ["10.0.0.1"]
            retry_interval = "1s"
          }}
        }}"""
        return Host(self, name, role, program or self.ours, region)

    def client(self, name, server, program=None):
        role = f"""client {{
          enabled = true
          servers = {json.dumps([server.address])}
          network_interface = "eth0"
          cpu_total_compute = 1000
          options = {{ "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }}
        }}
        plugin "raw_exec" {{
          config {{ enabled = true }}
        }}"""
        return Host(self, name, role, program or self.ours, "global")

    def formed(self, servers, clients=()):
        """Waits for the voters and the nodes, and returns the leader."""
        def attempt():
            for server in servers:
                members = server.ask("operator/raft/configuration")["Servers"]
                expect([member["Voter"] for member in members], [True] * len(servers))
            expect([node["Status"] for node in servers[0].ask("nodes")], ["ready"] * len(clients))
            leader = servers[0].ask("status/leader")
            by_address = {f"{server.address}:4647": server for server in servers}
            expect_in(list(by_address), leader)
            return by_address[leader]

        return eventually(attempt)

    @contextlib.contextmanager
    def check(self, what):
        yield
        print(f"{self.part}: {what}", flush=True)
