"""Agents of both programs on virtual hosts, and the results of the checks."""
import json
import pathlib
import re
import subprocess

from harness import Agent, Failure, sandbox, steps

SHORT_LOG = 'raft_snapshot_threshold = 8\nraft_snapshot_interval = "1s"\nraft_trailing_logs = 8'


class Site:
    def __init__(self, part, nomad, nomadd):
        self.part, self.home, self.nomad, self.nomadd = part, pathlib.Path(sandbox.HOME), nomad, nomadd
        self.results, self.has_short_logs = [], False
        # Settings of every agent, and the token for all requests.
        self.common, self.token = "", None
        found = re.search(r"Nomad v(\d+)\.(\d+)\.\d+", subprocess.check_output([nomad, "version"], text=True))
        self.version_text, self.version = found[0], (int(found[1]), int(found[2]))
        self.has_variables = self.version >= (1, 4)
        # For TLS on RPC, and what to do with the first server before it can be asked anything.
        self.authority, self.prepare = None, None

    def tls(self, role, region="global"):
        if not self.authority:
            return ""
        return self.authority.issue(role, region).block(http=False, verify_https_client=False)

    def check(self, title, step, *arguments, since=(1, 1)):
        """Runs one check, prints its line, and returns whether it passed."""
        if self.version < since:
            steps.record(title, "skipped", "it is not in this version of Nomad")
            return True
        try:
            with steps.reported(title):
                step(*arguments)
            self.results.append(True)
        except Failure:
            self.results.append(False)
        return self.results[-1]

    def server(self, number, is_nomad, known, count=3, region="global", more=""):
        has_short_log = self.has_short_logs and (not is_nomad or self.version >= (1, 5))
        return Host(self, number, is_nomad, f"""
            region = "{region}"
            leave_on_terminate = true
            server {{
              enabled = true
              bootstrap_expect = {count}
              {more}
              {SHORT_LOG if has_short_log else ""}
              server_join {{
                retry_join = {json.dumps([f"10.0.0.{each}" for each in known])}
                retry_interval = "1s"
              }}
            }}""", self.tls("server", region))

    def client(self, number, is_nomad, servers):
        return Host(self, number, is_nomad, client_role(number, servers), self.tls("client"))


def client_role(number, servers, more=""):
    # The command would ask the client directly for logs and files. With a closed port it has to ask a server.
    # Nomad 1.11 measures its tasks only if it publishes their metrics.
    return f"""
        advertise {{ http = "10.0.0.{number}:1" }}
        telemetry {{ publish_allocation_metrics = true }}
        client {{
          enabled = true
          servers = {json.dumps([each.address for each in servers])}
          network_interface = "eth0"
          gc_disk_usage_threshold = 100
          {more}
          options {{
            "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
            "driver.allowlist" = "raw_exec"
          }}
        }}
        plugin "raw_exec" {{
          config {{ enabled = true }}
        }}"""


class Host(Agent):
    """A running agent of either program, on a machine of its own."""
    is_favoured = True

    def __init__(self, site, number, is_nomad, role, tls=""):
        self.site, self.number, self.is_nomad, self.role = site, number, is_nomad, role
        name, address = f"{'nomad' if is_nomad else 'nomadd'}-{number}", f"10.0.0.{number}"
        program = [site.nomad, "agent"] if is_nomad else [site.nomadd]
        super().__init__([*sandbox.add_machine(name, address), *program], name, address)
        self.token, self.tls = site.token, tls
        self.start()

    def start(self):
        alone = "consul {\nauto_advertise = false\nserver_auto_join = false\nclient_auto_join = false\n}"
        self.settings = (alone if self.is_nomad else f'trusted_networks = ["{sandbox.ADDRESS}/32"]') + "\n" + self.role
        self.settings += f"\n{self.site.common}\n{self.tls}"
        super().start()

    def follow(self, line, output):
        """Starts HashiCorp's command against this agent."""
        return self.begin(self.site.nomad, line.split(), output, {"NOMAD_REGION": "global"})

    def command(self, line, text="", status=0):
        return self.run(self.site.nomad, line.split(), text, status, {"NOMAD_REGION": "global"})
