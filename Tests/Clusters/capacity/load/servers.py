"""Three secured servers of either program, and `nomad-bench` pointed at them."""
import itertools
import json
import os
import pathlib
import re
import ssl
import subprocess
import types

from harness import Agent, Authority, Cluster, Failure, eventually, expect, sandbox, wait

numbers = itertools.count(1)


def chosen_sizes(defaults, options):
    """The defaults as attributes, with the changes of --size."""
    given = dict(each.split("=", 1) for each in options.size)
    expect(sorted(given.keys() - defaults.keys()), [])
    return types.SimpleNamespace(**{key: type(value)(given.get(key, value)) for key, value in defaults.items()})


class Servers(Cluster):
    """Mutual TLS and ACLs, with the same settings for both programs. `environment` is what `nomad` would need."""

    def __init__(self, options, program, count=3, is_favoured=False):
        number = next(numbers)
        self.authority = Authority([options.cli], f"ca{number}")
        hosts = [f"127.1.{number}.{each + 1}" for each in range(count)]
        settings = [f"""
            advertise {{ http = "{host}" rpc = "{host}" serf = "{host}" }}
            acl {{ enabled = true }}
            telemetry {{ prometheus_metrics = true }}
            consul {{ server_auto_join = false auto_advertise = false }}
            server {{
              enabled = true
              bootstrap_expect = {count}
              server_join {{ retry_join = ["{hosts[0]}"] retry_interval = "1s" }}
            }}
            {self.authority.issue("server").block(verify_https_client=False)}""" for host in hosts]
        super().__init__([Agent(program, f"server{number}{letter}", host, text)
                          for letter, host, text in zip("abc", hosts, settings)])
        context = self.authority.context()
        for server in self.servers:
            server.context = context
            server.is_favoured = is_favoured
            server.start()
        self.sign_in(self.bootstrap_acls(), self.authority.file)

    def sign_in(self, token, ca):
        for server in self.servers:
            server.token = token
        self.environment = {"NOMAD_ADDR": self.agent.url, "NOMAD_TOKEN": token, "NOMAD_CACERT": ca,
                            "NOMAD_TLS_SERVER_NAME": "server.global.nomad"}
        self.agent.await_root_key()
        eventually(lambda: expect([each["Voter"] for each in self.ask("operator/raft/configuration")["Servers"]],
                                  [True] * len(self.servers)))

    @property
    def agent(self):
        return next(server for server in self.servers if server.runs)

    def leader(self):
        address = wait("a leader", lambda: self.ask("status/leader"))
        return next(server for server in self.servers if address == f"{server.address}:4647")

    def contents(self):
        return eventually(lambda: [sorted(each["Name"] for each in self.ask(f"{table}?namespace=*"))
                                   for table in ("nodes", "jobs", "namespaces", "node/pools")])


class SetUpServers(Servers):
    """As `nomadd init` and `nomadd join` leave them. They are not on loopback, so limits per address apply."""

    def __init__(self, options, settings):
        Cluster.__init__(self)
        self.config = f"{sandbox.HOME}/s1.d"
        words = ["init", "--bootstrap-expect", "3"]
        for number in (1, 2, 3):
            config = f"{sandbox.HOME}/s{number}.d"
            server = Agent([options.nomadd, "--config", config], f"s{number}", f"10.9.0.{number}", settings)
            sandbox.shell(f"ip address add {server.address}/32 dev lo")
            printed = subprocess.check_output(
                [options.nomadd, *words, "--no-start", "--name", server.name, "--bind", server.address,
                 "--config", config, "--data-dir", server.data], text=True)
            if number == 1:
                words = ["join", next(word for word in printed.split() if "nj1.s" in word).strip("'")]
            server.context = ssl.create_default_context(cafile=f"{config}/tls/ca.pem")
            server.context.check_hostname = False
            server.is_favoured = True
            self.servers.append(server.start())
        self.sign_in(pathlib.Path(self.config, "management.token").read_text().strip(), f"{self.config}/tls/ca.pem")


class Bench:
    """One command of the tool, which starts at once. `mounts` is a line of the shell that changes what it sees."""

    def __init__(self, options, words, environment=None, mounts=":"):
        self.folder = pathlib.Path(sandbox.HOME, f"bench{next(numbers)}")
        self.folder.mkdir()
        with open(self.folder / "output", "w") as output:
            self.process = subprocess.Popen(
                ["unshare", "--mount", "sh", "-ec", f'{mounts}; exec "$@"', "sh", f"{options.bin}/nomad-bench",
                 *words.split()], env={"PATH": os.environ["PATH"]} | (environment or {}), cwd=self.folder,
                stdout=output, stderr=output)

    @property
    def output(self):
        return (self.folder / "output").read_text()

    @property
    def run(self):
        """The name of its namespace and node pool."""
        return re.search(r"nomad-bench-\w{8}", self.output)[0]

    @property
    def report(self):
        return json.loads(self.file("json").read_text())

    def file(self, suffix):
        return next(self.folder.glob(f"*.{suffix}"))

    def await_measuring(self):
        wait("the measurement", lambda: self.process.poll() is not None or "measuring" in self.output, 3600)
        if "measuring" not in self.output:
            raise Failure(self.output)
        return self

    def end(self, *statuses):
        """Returns the output, in one line."""
        if self.process.wait() not in statuses:
            raise Failure(f"the tool ended with {self.process.returncode}: {self.output[-1800:]}")
        return " ".join(self.output.split())
