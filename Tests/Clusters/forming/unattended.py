"""A group that knows only the health check replaces every server twice, with a new secret in between.

The hosts have systemd and two networks, and run the README's lines. `--size clients=10` sets the number of clients.
"""
import itertools
import json
import pathlib
import ssl
import threading
import urllib.request

from harness import eventually, expect, host, marks, sandbox, wait
from harness.current import CurrentHost

NAME = "servers.example.com"
SERVER = f"nomadd --server --bootstrap-expect 3 --retry-join {NAME} --secret-file cluster.secret"
# The harness enables raw_exec in that folder.
CLIENT = f"nomadd --client --servers {NAME} --secret-file cluster.secret --config /etc/nomadd.d"
# A load balancer does not know the cluster's CA either.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                     urllib.request.HTTPSHandler(context=ssl._create_unverified_context()))


def request(machine, path, body=None, token=""):
    """Raises an OSError unless the status is 200."""
    wanted = urllib.request.Request(f"https://{machine.address}:4646{path}", body and json.dumps(body).encode(),
                                    {"X-Nomad-Token": token}, method="PUT" if body else "GET")
    with OPENER.open(wanted, timeout=10) as response:
        return json.load(response)


class Group:
    """The servers. Their name leads to their second network, while their default route leads to the first."""

    def __init__(self):
        sandbox.shell("ip link add second up type bridge && ip address add 10.8.0.254/24 dev second")
        self.hosts = pathlib.Path("/etc/hosts").read_text()
        self.servers, self.secret = [], ""

    def boot(self, name):
        machine = CurrentHost(name)
        machine.address = machine.address.replace("10.0.0.", "10.8.0.")
        sandbox.shell(f"ip link add b-{machine.label} up master second type veth peer name eth1 netns {machine.label}")
        machine.run(f"""ip link set eth1 up && ip address add {machine.address}/24 dev eth1
            ip route replace default via {sandbox.ADDRESS} dev eth0""")
        return machine

    def start(self, machine, command, secret):
        machine.run("install -m 600 /dev/stdin cluster.secret", answer=secret)
        machine.run(f"systemd-run --unit agent --same-dir -p StandardOutput=append:{machine.journal} {command}")
        return machine

    def publish(self, servers):
        self.servers = servers
        with open("/etc/hosts", "r+") as file:
            file.write(self.hosts + "".join(f"{each.address} {NAME}\n" for each in servers))
            file.truncate()

    def launch(self):
        machine = self.boot(f"server{host.Host.count + 1}")
        self.secret = self.secret or machine.run("nomadd secret")
        self.publish([*self.servers, machine])
        return self.start(machine, SERVER, self.secret)

    def refresh(self):
        for former in list(self.servers):
            sandbox.shell(f"ip link set {former.label} down && ip link set b-{former.label} down")
            former.holder.kill()
            self.publish([each for each in self.servers if each is not former])
            successor = self.launch()
            eventually(lambda: request(successor, "/v1/agent/health?autoscaling"), 180, 0.05)


def write(group, token, acknowledged, done):
    for number in itertools.count():
        servers = group.servers
        try:
            request(servers[number % len(servers)], f"/v1/var/written/{number}", {"Items": {"a": "b"}}, token)
            acknowledged.append(f"written/{number}")
        except OSError as error:
            # Only what was acknowledged is promised.
            print(f"The write {number} has failed: {error}")
        if done.wait(0.2):
            return


@marks.root
@marks.peers("current_host")
@marks.lasts(5)
def test_a_group_replaces_every_server_twice(options):
    host.prepare(options.bin)
    group = Group()
    first, *_ = [group.launch() for _ in range(3)]
    derived = first.run("nomadd secret --client --secret-file cluster.secret")
    count = int(dict(each.split("=") for each in options.size).get("clients", 2))
    clients = [group.start(group.boot(f"client{number}"), CLIENT, derived) for number in range(count)]
    first.await_cluster(group.servers, clients)
    tasks = first.run_job("sleeper", 8642, count)
    token = json.loads(first.run("nomad acl token create -type management -json"))["SecretID"]
    acknowledged, done = [], threading.Event()
    writer = threading.Thread(target=write, args=(group, token, acknowledged, done), daemon=True)
    writer.start()

    group.refresh()
    group.servers[0].run("nomadd secret > new.secret && nomadd rotate-ca --yes --secret-file new.secret")
    group.secret = group.servers[0].run("cat new.secret")
    group.refresh()

    before = len(acknowledged)
    wait("writes to the last servers", lambda: len(acknowledged) > before + 3)
    done.set()
    writer.join()
    last = group.servers[-1]
    last.run("nomad operator restart-check -wait 1m")
    stored = {each["Path"] for each in request(last, "/v1/vars?prefix=written", token=token)}
    expect(set(acknowledged) - stored, set())
    last.await_cluster(group.servers, clients)
    expect((host.sleepers(8642), last.running("sleeper")), (tasks, count))
    print(f"{len(acknowledged)} writes were acknowledged, and none is missing.")
