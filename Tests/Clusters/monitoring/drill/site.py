"""A small production with ACLs: three servers, two nodes for the shop, one for its data, and Traefik in front."""
import contextlib
import os
import pathlib
import subprocess
import sys

from harness import Agent, eventually, expect, fetch, sandbox, wait
from harness.engines import Engine
from harness.traffic import route, start_traefik
from monitoring.page.cluster import job_file, run, running

CHECK_INTERVAL = 2
SERVERS = [f"10.0.0.{number}" for number in (1, 2, 3)]
GROUP = """constraint {
  attribute = "${node.class}"
  value = "%(place)s"
}
constraint { distinct_hosts = true }
migrate { min_healthy_time = "1s" }
restart {
  attempts = 100
  interval = "30m"
  delay = "2s"
  mode = "delay"
}
network {
  port "http" { static = %(port)d }
}
service {
  name = "%(name)s"
  provider = "nomad"
  port = "http"
  task = "main"
  %(tags)s
  check {
    name = "up"
    interval = "%(interval)ds"
    timeout = "2s"
    %(check)s
  }
}"""
SECRET = r"""template {
  data = "PASSWORD={{ with nomadVar \"shop/db\" }}{{ .password }}{{ end }}"
  destination = "secrets/env"
  env = true
  splay = "0s"
}
"""
POLICY = {
    "Name": "shop", "JobACL": {"Namespace": "default", "JobID": "web"},
    "Rules": 'namespace "default" { variables { path "shop/db" { capabilities = ["read"] } } }',
}
# PostgreSQL refuses to run as root.
NOT_ROOT = "unshare --map-user=65534 --map-group=65534"


def service(name, port, script, check='type = "tcp"'):
    is_shop = name == "web"
    group = GROUP % {"place": "shop" if is_shop else "data", "port": port, "name": name, "check": check,
                     "tags": route(name) if is_shop else "", "interval": CHECK_INTERVAL}
    return job_file(name, f"echo $$ > local/pid; {script}", 2 if is_shop else 1, group=group)


class Site:
    """Without `has_engine`, the assets are served by a plain process."""

    def __init__(self, options, has_engine):
        self.options = options
        self.postgres = os.path.dirname(options.postgres)
        server = {"server": {"enabled": True, "bootstrap_expect": 3, "retry_join": SERVERS}}
        self.servers = [self.agent(f"server{address[-1]}", address, server) for address in SERVERS]
        self.engine = Engine() if has_engine else None
        # Docker makes the host drop what it would forward, and so what the machines send to each other.
        if has_engine:
            sandbox.shell("iptables -P FORWARD ACCEPT")
        self.nodes = {name: self.node(name, address)
                      for name, address in (("ash", "10.0.0.11"), ("birch", "10.0.0.12"), ("cedar", sandbox.ADDRESS))}
        # The operator and the proxy ask the node that has the data, whose agent no round breaks.
        self.desk = self.nodes["cedar"]
        self.ask = self.desk.ask
        self.files = self.job_files()

    def agent(self, name, address, settings):
        words = [] if address == sandbox.ADDRESS else sandbox.add_machine(name, address)
        program = [*words, os.path.abspath(f"{self.options.bin}/nomadd")]
        agent = Agent(program, name, address, settings | {"acl": {"enabled": True}})
        agent.is_favoured = "server" in settings
        return agent

    def node(self, name, address):
        has_data = address == sandbox.ADDRESS
        client = {"enabled": True, "servers": SERVERS, "node_class": "data" if has_data else "shop",
                  "network_interface": "switch" if has_data else "eth0", "cpu_total_compute": 8000,
                  "memory_total_mb": 8192}
        node = self.agent(name, address, {"client": client, "plugin": {"raw_exec": {"config": {"enabled": True}}}})
        sandbox.shell(f"mkdir -p {node.data}/alloc && mount -t tmpfs -o size=4g alloc {node.data}/alloc")
        return node

    def job_files(self):
        shop = f"exec {sys.executable} -I {pathlib.Path(__file__).with_name('shop.py')} {sandbox.ADDRESS}"
        database = f"exec {NOT_ROOT} {self.options.postgres} -D {sandbox.HOME}/pgdata -h '*' -k /run -F"
        assets = service("assets", 8000, "trap 'kill $!' INT TERM; busybox httpd -f -p 8000 -h /bin & wait")
        if self.engine:
            config = 'network_mode = "host"\nimage = "busybox:1"\ncommand ='
            assets = assets.replace('"raw_exec"', '"docker"').replace("command =", config)
        web = service("web", 8080, shop, 'type = "http"\npath = "/health"')
        return {
            "db": service("db", 5432, database), "assets": assets,
            "cache": service("cache", 6379, f"exec {self.options.redis} --save '' --protected-mode no"),
            "web": web.replace("resources {", SECRET + "resources {"),
        }

    def start(self):
        agents = [*self.servers, *self.nodes.values()]
        for agent in agents:
            agent.start()
        sandbox.shell(f"""{NOT_ROOT} {self.postgres}/initdb -N -A trust -U admin {sandbox.HOME}/pgdata
            echo host all all all password >> {sandbox.HOME}/pgdata/pg_hba.conf""")
        wait("a leader", lambda: self.ask("status/leader"))
        token = eventually(lambda: self.ask("acl/bootstrap", {}))["SecretID"]
        for agent in agents:
            agent.token = token
        wait("the nodes", lambda: [node["Status"] for node in self.ask("nodes")] == ["ready"] * 3)
        self.desk.await_root_key()
        self.ask("acl/policy/shop", POLICY)
        self.set_secret(password="right")
        self.url = start_traefik(self.options.traefik, self.desk, 80) + "/web"
        for name in self.files:
            self.run(name)
        eventually(lambda: self.sql("create user shop password 'right'; create table orders (n int); "
                                    "grant all on orders to shop"))
        eventually(self.expect_calm, 180)

    def run(self, name, old="", new=""):
        """Runs a job's file, with one text replaced."""
        run(self.desk, self.files[name].replace(old, new))

    def sql(self, statements):
        words = [f"{self.postgres}/psql", "-h", "/run", "-U", "admin", "postgres", "-c", statements]
        expect(subprocess.run(words, capture_output=True, text=True).stderr, "")

    def set_secret(self, **items):
        self.ask("var/shop/db", {"Items": items}, "PUT")

    def folders(self, job):
        return [self.nodes[each["NodeName"]].data / "alloc" / each["ID"] / "main/local"
                for each in sorted(running(self.desk, job), key=lambda each: each["NodeName"])]

    def signal(self, job, number):
        for folder in self.folders(job):
            os.kill(int((folder / "pid").read_text()), number)

    def replace(self, job):
        """Returns once the scheduler has acted, so that nobody takes the old allocations for the new ones."""
        old = {each["ID"] for each in running(self.desk, job)}
        for identifier in old:
            self.ask(f"allocation/{identifier}/stop", {})
        wait("the old allocations to stop", lambda: not old & {each["ID"] for each in running(self.desk, job)})

    def node_id(self, name):
        return next(node["ID"] for node in self.ask("nodes") if node["Name"] == name)

    def servers_by_rank(self):
        """The leader is the first."""
        leader = self.ask("status/leader")
        return sorted(self.servers, key=lambda server: f"{server.address}:4647" != leader)

    @contextlib.contextmanager
    def firewall(self, agent, rule):
        nft = " ".join([*agent.program[:-1], "nft"])
        chain = "chain input { type filter hook input priority 0; %s; }" % rule
        sandbox.shell(f"{nft} 'table inet drill {{ {chain}; }}'")
        yield
        sandbox.shell(f"{nft} delete table inet drill")

    def said(self):
        """The memory of the nodes is that of the test's host, which other programs may fill."""
        return [" ".join([f"{each['Subject']}: {each['Summary']}", each["Cause"], *each["Lines"]])
                for each in self.ask("overview")["Verdicts"] if each["Kind"] != "node-memory-full"]

    def expect_calm(self):
        expect(self.said(), [])
        for name in self.files:
            health = [(each["DeploymentStatus"] or {}).get("Healthy") for each in running(self.desk, name)]
            expect((name, health), (name, [True] * (2 if name == "web" else 1)))
        for _ in range(4):
            fetch(self.url)
