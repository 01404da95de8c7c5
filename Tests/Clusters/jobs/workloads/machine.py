"""A sandbox with a container engine, and agents that share its network."""
import json
import re

from harness import Agent, sandbox, shell, wait
from harness.engines import Engine

UNIT = sandbox.ROOT / "deploy/nomadd.service"


class Machine:
    """`engine` is the program dockerd or podman, and `zone` its time zone."""

    def __init__(self, program, has_engine=True, engine="dockerd", zone="UTC"):
        self.home, self.program = sandbox.HOME, program
        if has_engine:
            self.engine = Engine(engine, zone)
        else:
            sandbox.make_image()

    @staticmethod
    def unit_rights():
        """The words that run a program with no more privileges than the client's systemd unit gives it."""
        rights = "".join(",+" + name.lower() for name in re.findall(r"CAP_(\w+)", UNIT.read_text()))
        return ["setpriv", "--bounding-set", "-all" + rights]

    def cluster(self, server_count, client_count, extra=""):
        known = json.dumps([f"10.77.0.{number + 1}" for number in range(server_count)])
        servers = [Host(self, f"server{number}", number, f"""
            server {{
              enabled = true
              bootstrap_expect = {server_count}
              server_join {{ retry_join = {known} }}
            }}""") for number in range(1, server_count + 1)]
        clients = [Host(self, f"client{number}", 10 + number, f"""
            client {{
              enabled = true
              servers = {known}
              network_interface = "client{number}"
              options {{ "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }}
            }}
            plugin "raw_exec" {{
              config {{ enabled = true }}
            }}
            {extra}""", self.unit_rights()) for number in range(1, client_count + 1)]
        wait("the clients", lambda: client_count == sum(
            node["Status"] == "ready" and (node["Drivers"] or {}).get("docker", {}).get("Healthy", False)
            for node in servers[0].ask("nodes")))
        return servers, clients


class Host(Agent):
    """A running agent with an interface of its own."""

    def __init__(self, machine, name, number, role, wrapper=(), program=None):
        super().__init__([*wrapper, *(program or machine.program)], name, f"10.77.0.{number}", role)
        self.machine = machine
        self.is_favoured = name.startswith("server")
        shell(f"ip link add {name} up type bridge && ip address add {self.address}/32 dev {name}")
        self.start()

    def parse(self, text):
        return {"Job": self.ask("jobs/parse", {"JobHCL": text, "Canonicalize": True})}

    def running(self, job):
        return [each for each in self.ask(f"job/{job}/allocations") if each["ClientStatus"] == "running"]

    def stop(self, job):
        self.ask(f"job/{job}", method="DELETE")
        wait(f"the end of {job}", lambda: not self.running(job), 300)
