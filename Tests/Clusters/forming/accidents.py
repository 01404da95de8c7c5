"""Ordinary accidents with addresses, names and links, with real agents. `make sim SCENARIO=accidents` combines them."""
import pathlib
import socket
import ssl
import subprocess
import time

from harness import Agent, eventually, expect, expect_in, marks, sandbox, wait

ADDRESSES = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]

pytestmark = [marks.core, marks.root]


def server(options, number, join=(), expected=3, key="retry_join", region="global", program=None, **limits):
    address = f"127.0.0.{10 + number}"
    settings = {"region": region, "advertise": dict.fromkeys(("http", "rpc", "serf"), address),
                "consul": {"auto_advertise": False, "server_auto_join": False},
                "server": {"enabled": True, "bootstrap_expect": expected, "server_join": {key: list(join), **limits}}}
    return Agent(program or [options.nomadd], f"s{number}", address, settings)


def start(agents, pause=0):
    """The pause is part of the accident: each server is alone with those before it for that long."""
    for agent in agents:
        agent.start()
        time.sleep(pause)


def check_voters(agents, count=3):
    """Each agent knows the leader, all votes are kept, and Raft has the present addresses."""
    for agent in agents:
        peers = agent.ask("operator/raft/configuration")["Servers"]
        expect([peer["Voter"] for peer in peers], [True] * count)
        expect_in([(peer["Node"].split(".")[0], peer["Address"]) for peer in peers],
                  *[(each.name, f"{each.address}:4647") for each in agents])


def swap(one, other):
    one.address, other.address = other.address, one.address
    for agent in (one, other):
        agent.settings["advertise"] = dict.fromkeys(("http", "rpc", "serf"), agent.address)


def replace_file(path, text):
    """Only in this sandbox. Returns the file, whose later content the agents see too."""
    file = pathlib.Path(sandbox.HOME, path.replace("/", "-"))
    file.write_text(text)
    sandbox.shell(f"mount --bind {file} {path}")
    return file


def test_retry_max_ends_only_a_stray_server(options):
    limits = {"retry_max": 2, "retry_interval": "1s"}
    leader = server(options, 1, ["127.0.0.11", "127.0.0.19"], expected=1, **limits).start()
    eventually(lambda: check_voters([leader], 1))
    stray = server(options, 2, ["127.0.0.19"], **limits).start()
    expect(stray.process.wait(60), 1)
    expect_in(stray.log.read_text(), "max join retry exhausted")
    # Its limit has passed before that of the stray one.
    check_voters([leader], 1)
    expect(leader.log.read_text().count("join failed"), 1)


def test_start_join_with_all_addresses(options):
    servers = [server(options, number, ADDRESSES, key="start_join") for number in (1, 2, 3)]
    start(servers, pause=2)
    eventually(lambda: check_voters(servers))


@marks.peers("nomad")
@marks.each("third", ["nomadd", "nomad"])
def test_swapped_addresses(options, third):
    """The third server is off meanwhile, and keeps its vote."""
    programs = [None, None, [options.nomad, "agent"] if third == "nomad" else None]
    servers = [server(options, number, ADDRESSES, program=program) for number, program in enumerate(programs, 1)]
    start(servers)
    eventually(lambda: check_voters(servers))
    for agent in servers:
        agent.kill()
    swap(*servers[:2])
    start(servers[:2])
    eventually(lambda: check_voters(servers[:2]))
    servers[2].start()
    eventually(lambda: check_voters(servers))


def test_swapped_addresses_after_init(options):
    """Every address that the two know of each other is now their own."""
    hosts = [Host(options, number) for number in (1, 2, 3)]
    hosts[0].set_up("init", "--bootstrap-expect", "3")
    token = hosts[0].nomadd("join-token", "server", "--uses", "2").split()[0]
    secret = (hosts[0].config / "management.token").read_text().strip()
    for host in hosts:
        host.token = secret
    for host in hosts[1:]:
        host.set_up("join", token)
    eventually(lambda: check_voters(hosts))
    for host in hosts:
        host.kill()
    hosts[0].move("10.0.0.2")
    hosts[1].move("10.0.0.1")
    sandbox.shell("ip neighbour flush all")
    start(hosts[:2])
    eventually(lambda: check_voters(hosts[:2]))


class Host(Agent):
    """A machine of its own, whose server `nomadd init` or `nomadd join` sets up, and which finds its address itself."""

    def __init__(self, options, number):
        name, address = f"host{number}", f"10.0.0.{number}"
        super().__init__([*sandbox.add_machine(name, address), options.nomadd], name, address)
        self.config = self.log.with_suffix(".d")

    def write_settings(self):
        return self.config

    def nomadd(self, *words):
        return subprocess.check_output([*self.program, *words, "--config", self.config], text=True, timeout=90)

    def set_up(self, *words):
        self.nomadd(*words, "--no-start", "--data-dir", self.data, "--name", self.name)
        self.context = ssl.create_default_context(cafile=self.config / "tls/ca.pem")
        # After a move, the certificate names the former address until it is renewed.
        self.context.check_hostname = False
        self.start()

    def move(self, address):
        sandbox.shell(f"ip -n {self.name} address flush eth0 && ip -n {self.name} address add {address}/24 dev eth0")
        self.address = address


@marks.peers("haproxy")
def test_balancer(options):
    """It sends each server to itself first. The replacement expects to be alone, and must not found a cluster."""
    settings = pathlib.Path(sandbox.HOME, "haproxy.cfg")
    settings.write_text("listen gossip\n bind 127.0.0.9:4648\n mode tcp\n balance roundrobin\n option redispatch 1\n"
                        + "".join(f" timeout {kind} 10s\n" for kind in ("connect", "client", "server"))
                        + "".join(f" server {address} {address}:4648\n" for address in ADDRESSES))
    subprocess.Popen([f"{options.haproxy}/usr/sbin/haproxy", "-f", settings], **sandbox.log("haproxy"),
                     env={"LD_LIBRARY_PATH": ":".join(map(str, pathlib.Path(options.haproxy).glob("usr/lib/*")))})
    servers = [server(options, number, ["127.0.0.9"]) for number in (1, 2, 3)]
    start(servers, pause=2)
    eventually(lambda: check_voters(servers))
    servers[2].kill()
    sandbox.shell(f"rm -r {servers[2].data}")
    servers[2] = server(options, 3, ["127.0.0.9"], expected=1).start()
    eventually(lambda: check_voters(servers))


@marks.lasts(2)
def test_regions_restart_while_apart(options):
    east, west = (server(options, number, expected=1, region=name) for number, name in enumerate(("east", "west"), 1))
    start([east, west])
    east.run(options.cli, ["server", "join", west.address])
    sandbox.shell("""nft add table ip cut && nft add chain ip cut input '{ type filter hook input priority 0; }'
        nft add rule ip cut input ip saddr 127.0.0.11 ip daddr 127.0.0.12 drop
        nft add rule ip cut input ip saddr 127.0.0.12 ip daddr 127.0.0.11 drop""")
    for agent in (east, west):
        wait("the failure", lambda: "failed" in [each["Status"] for each in agent.ask("agent/members")["Members"]], 300)
    for agent in (east, west):
        # The file is written on another thread.
        wait("the snapshot", lambda: "not-alive" in (agent.data / "server/serf/snapshot").read_text())
        agent.kill()
    start([east, west])
    eventually(lambda: expect_in(east.begin(options.cli, ["status"]).communicate()[0], "region west"))
    sandbox.shell("nft flush ruleset")
    for agent in (east, west):
        eventually(lambda: expect(agent.ask("regions"), ["east", "west"]))


def test_client_follows_its_name(options):
    """Only the client without a task moves to the rebuilt server, which names the other."""
    hosts = replace_file("/etc/hosts", "127.0.0.11 servers.test\n")
    old = server(options, 1, expected=1).start()
    role = {"enabled": True, "server_join": {"retry_join": ["servers.test"]}}
    plugin = {"raw_exec": {"config": {"enabled": True}}}
    idle = Agent([options.nomadd], "idle", "127.0.0.21", {"client": role}).start()
    Agent([options.nomadd], "busy", "127.0.0.22", {"client": role, "plugin": plugin}).start()
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["987"]}}
    eventually(lambda: old.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}))
    wait("the task", lambda: "/bin/sleep 987 " in sandbox.processes().values())
    eventually(lambda: expect(len(old.ask("nodes")), 2))
    expect_in(idle.run(options.cli, ["node", "config", "-update-servers", "127.0.0.19"], status=1), "refused")
    old.kill()
    new = server(options, 2, expected=1).start()
    hosts.write_text("127.0.0.12 servers.test\n")
    eventually(lambda: expect([(node["Name"], node["Status"]) for node in new.ask("nodes")], [("idle", "ready")]))
    eventually(lambda: expect_in(new.begin(options.cli, ["status"]).communicate()[0], "turns away 127.0.0.22.",
                                 "nomadd rebuild"))
    expect_in(sandbox.processes().values(), "/bin/sleep 987 ")


def test_regions_differ(options):
    servers = [server(options, number, ADDRESSES, region=f"r{number}") for number in (1, 2, 3)]
    start(servers)
    for words in (["operator", "quorum"], ["status"]):
        eventually(lambda: expect_in(" ".join(servers[0].begin(options.cli, words).communicate()[0].split()),
                                     '127.0.0.12 in region "r2"', '127.0.0.13 in region "r3"', "the same region"))


@marks.each("place", ["list", "file"])
def test_unusable_entries(options, place):
    """The name server never answers, and a lookup takes longer than this test waits."""
    resolver = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    resolver.bind(("127.0.0.53", 53))
    replace_file("/etc/resolv.conf", "nameserver 127.0.0.53\noptions timeout:30 attempts:5\n")
    entries = ["servers.test", *ADDRESSES]
    if place == "file":
        pathlib.Path(sandbox.HOME, "servers").write_text("\n".join(entries))
        entries = [f"file={sandbox.HOME}/servers"]
    servers = [server(options, number, ["provider=k8s", *entries]) for number in (1, 2, 3)]
    start(servers)
    eventually(lambda: check_voters(servers))
    expect(servers[0].log.read_text().count("the cloud provider k8s is not supported"), 1)
