"""Bridge networks are repaired while their tasks run, and leave nothing behind.

Requests come from another machine, through a host that drops what it is not told to forward, as one with Docker does.
"""
import json
import os
import pathlib
import shutil
import signal
import subprocess

from harness import Failure, Steps, eventually, expect, expect_in, sandbox, shell, wait
from jobs.workloads.desk import Desk, becomes, task

from .site import QUICK, block, shows

LEASES = pathlib.Path("/run/cni/nomad")
OUTSIDE = ["nsenter", "--net=/run/netns/outside"]
# An allocation of another agent on the same host, and one that has ended.
NEIGHBOUR, ENDED = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"
SENDER = """
import socket, sys
sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sender.bind(("", 7000))
sender.settimeout(1)
sender.sendto(b"x", (sys.argv[1], 8007))
print(sender.recv(9).decode())"""
ECHO = """
import socket, sys
echo = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
echo.bind(("", int(sys.argv[1])))
while True:
    echo.sendto(sys.argv[1].encode(), echo.recvfrom(9)[1])"""

STEPS = Steps()


def web(port, word="hello"):
    network = block("network", 'mode = "bridge"', block('port "http"', f"static = {port}", "to = 8080"))
    script = f"cd $NOMAD_TASK_DIR; echo {word} >index.html; exec busybox httpd -f -p 8080"
    return QUICK + network + task(script, driver="exec", more='kill_timeout = "1s"')


def answers(port, word="hello", seconds=45):
    def ask():
        words = ["curl", "--silent", "--noproxy", "*", "--max-time", "1", f"http://{sandbox.ADDRESS}:{port}/"]
        expect(subprocess.run(OUTSIDE + words, capture_output=True, text=True).stdout, f"{word}\n")
    eventually(ask, seconds)


def rules():
    return sorted(line for line in shell("iptables-save").splitlines() if line.startswith("-A"))


def address(desk, allocation):
    return desk.ask(f"allocation/{allocation}")["NetworkStatus"]["Address"]


def traces(allocation, own_address):
    """Whatever on the host still names the allocation or its address."""
    found = [line for line in rules() if allocation in line or f"{own_address}/" in line or f"{own_address}:" in line]
    return found + [path for path in (f"{LEASES}/{own_address}", f"/run/netns/{allocation}") if os.path.exists(path)]


def restart(agent, between=lambda: None):
    agent.kill()
    between()
    agent.start()
    eventually(lambda: agent.ask("nodes"))


def attach(allocation, port):
    """Makes a network as Nomad 1.11.3 does for a group of containers: only a process holds its namespace."""
    holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec cat"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE)
    holder.stdout.readline()
    addresses = {"type": "host-local", "subnet": "172.26.64.0/20", "dataDir": "/run/cni"}
    mapping = {"portMappings": [{"hostPort": port, "containerPort": 80, "protocol": "tcp"}]}
    environment = os.environ | {"CNI_COMMAND": "ADD", "CNI_CONTAINERID": allocation, "CNI_IFNAME": "eth0",
                                "CNI_NETNS": f"/proc/{holder.pid}/ns/net", "CNI_PATH": "/usr/lib/cni"}
    result = None
    for plugin in ({"type": "bridge", "bridge": "nomad", "ipMasq": True, "isGateway": True, "ipam": addresses},
                   {"type": "firewall", "backend": "iptables", "iptablesAdminChainName": "NOMAD-ADMIN"},
                   {"type": "portmap", "runtimeConfig": mapping}):
        config = plugin | {"name": "nomad", "cniVersion": "0.4.0", "prevResult": result}
        result = json.loads(subprocess.run([f"/usr/lib/cni/{plugin['type']}"], input=json.dumps(config), text=True,
                                           env=environment, stdout=subprocess.PIPE, check=True).stdout)
    return holder, result["ips"][0]["address"].partition("/")[0]


@STEPS.add
@shows("group.network", "network.mode", "network.port", "port.static", "port.to")
def a_rolling_update_keeps_one_static_port(desk):
    for word in ("one", "two", "three"):
        expect_in(desk.run(web(8001, word)), "successful")
        answers(8001, word)
    expect([desk.state(one["ID"])["Restarts"] for one in desk.allocations()], [0, 0, 0])
    becomes(lambda: sum("--to-destination" in line and "8001" in line for line in rules()), 2)


@STEPS.add
def what_others_break_is_repaired(desk):
    desk.run(web(8002))
    [one] = desk.find("running")
    answers(8002)
    own = address(desk, one)
    becomes(lambda: sorted(os.listdir("/run/netns")), sorted([one, "outside"]))
    before = rules()
    flush = "iptables -F; iptables -t nat -F"
    reload = f"{flush}; iptables -X; iptables -t nat -X; echo 0 >/proc/sys/net/ipv4/ip_forward"
    change = "iptables-save | sed 's/:8080$/:9/' | iptables-restore; ip link set nomad down"
    files = f"ip netns delete {one}; rm {LEASES}/{own}; iptables -F"

    def repairs():
        return desk.clients[0].log.read_text().count(f"repaired the network of allocation {one}")

    inside = f"nsenter --net=/run/netns/{one}"
    routes = f"ip route delete 172.26.64.0/20; {inside} ip route delete default"
    for damage in (reload, change, files, routes, f"{inside} ip address flush dev eth0",
                   "echo 0 >/proc/sys/net/ipv4/conf/nomad/forwarding", f"ip link delete nomad; {flush}"):
        earlier = repairs()
        # A repair between two commands would make the second fail, as when a chain is in use again.
        desk.clients[0].process.send_signal(signal.SIGSTOP)
        shell(damage)
        desk.clients[0].process.send_signal(signal.SIGCONT)
        try:
            # The line comes when the repair has ended. The port answers sooner, and the next damage must not meet it.
            wait("the repair", lambda: repairs() > earlier, 45)
            answers(8002)
            becomes(rules, before)
            becomes(lambda: [os.path.exists(path) for path in (f"/run/netns/{one}", LEASES / own)], [True, True])
        except Failure as failure:
            raise Failure(f"after `{damage}`: {failure}") from failure
    restart(desk.clients[0], lambda: shell(f"{flush}; ip address flush dev nomad"))
    answers(8002)
    becomes(rules, before)
    expect((address(desk, one), desk.state(one)["Restarts"]), (own, 0))
    desk.nomad("job", "stop", desk.job)
    becomes(lambda: traces(one, own), [])


@STEPS.add
def the_routes_of_a_task_that_may_change_them_stay(desk):
    script = "ip route delete default; exec sleep 600"
    desk.run(QUICK + block("network", 'mode = "bridge"') + task(script, driver="raw_exec"))
    [one] = desk.find("running")
    own = address(desk, one)

    def default_routes():
        return shell(f"nsenter --net=/run/netns/{one} ip route show default").split()

    becomes(default_routes, [])
    # The lease is looked at after the routes, so its return shows that they have been compared.
    (LEASES / own).unlink()
    wait("the lease", (LEASES / own).exists, 45)
    expect(default_routes(), [])


@STEPS.add
def a_udp_sender_that_keeps_its_port_follows_the_rules(desk):
    def answer():
        words = [*OUTSIDE, "python3", "-c", SENDER, sandbox.ADDRESS]
        return subprocess.run(words, capture_output=True, text=True).stdout

    desk.run(web(8007))
    [one] = desk.find("running")
    answers(8007)
    echoes = [subprocess.Popen([*place, "python3", "-c", ECHO, port])
              for place, port in (([], "8007"), (["nsenter", f"--net=/run/netns/{one}"], "8080"))]
    try:
        desk.clients[0].process.send_signal(signal.SIGSTOP)
        try:
            shell("iptables -t nat -F")
            eventually(lambda: expect(answer(), "8007\n"))
        finally:
            desk.clients[0].process.send_signal(signal.SIGCONT)
        eventually(lambda: expect(answer(), "8080\n"), 45)
        desk.nomad("job", "stop", desk.job)
        eventually(lambda: expect(answer(), "8007\n"), 45)
    finally:
        for echo in echoes:
            echo.kill()
            echo.wait()


@STEPS.add
def saved_rules_do_not_keep_a_port(desk):
    desk.run(web(8003, "old"))
    [old] = desk.find("running")
    own, saved = address(desk, old), pathlib.Path(sandbox.HOME, "saved")
    saved.write_text(shell("iptables-save"))
    desk.nomad("job", "stop", desk.job)
    becomes(lambda: traces(old, own), [])
    restart(desk.clients[0], lambda: shell(f"iptables-restore {saved}"))
    becomes(lambda: traces(old, own), [])
    # The port must be right from the first moment, not from the next comparison.
    shell(f"iptables-restore {saved}")
    desk.run(web(8003, "new"))
    expect([line for line in rules() if old in line], [])
    answers(8003, "new")


@STEPS.add
def only_what_nobody_uses_is_removed(desk):
    shell("iptables -A NOMAD-ADMIN -s 192.0.2.1 -j DROP; iptables -A CNI-FORWARD -s 10.88.0.2/32 -j ACCEPT")
    (neighbour, its_address), (ended, ended_address) = attach(NEIGHBOUR, 8004), attach(ENDED, 8005)
    kept = traces(NEIGHBOUR, its_address)
    for leased in (its_address, ended_address):
        os.utime(LEASES / leased, (0, 0))
    ended.communicate()
    becomes(lambda: traces(ENDED, ended_address), [])
    expect(traces(NEIGHBOUR, its_address), kept)
    expect_in("\n".join(rules()), "-s 192.0.2.1/32 -j DROP", "-s 10.88.0.2/32 -j ACCEPT")
    neighbour.communicate()


@STEPS.add
def a_repair_that_has_failed_is_tried_again(desk):
    desk.run(web(8010))
    [one] = desk.find("running")
    answers(8010)
    shell("mount --bind /bin/false /usr/lib/cni/portmap; ip link delete nomad")
    try:
        wait("the failure", lambda: f"cannot repair the network of allocation {one}" in desk.clients[0].log.read_text())
    finally:
        shell("umount --lazy /usr/lib/cni/portmap")
    answers(8010, seconds=90)


@STEPS.add
def a_network_moves_once_into_another_subnet(desk):
    desk.run(web(8008))
    [old], agent = desk.find("running"), desk.clients[0]
    answers(8008)
    agent.settings = agent.settings.replace("client {", 'client {\nbridge_network_subnet = "172.29.0.0/24"')
    restart(agent)
    other = Desk(desk.command, desk.servers, desk.clients, "newcomer")
    other.run(web(8009))
    [new] = other.find("running")
    becomes(lambda: address(desk, old).startswith("172.29.0."), True)
    # The return of a lease shows that the networks have been compared once more.
    lease = LEASES / address(desk, new)
    lease.unlink()
    wait("the lease", lease.exists, 45)
    for port in (8008, 8009):
        answers(port)
    expect(agent.log.read_text().count("the bridge had lost its address 172.29."), 0)
    expect([len(desk.events(old, "Network Changed")), desk.state(old)["Restarts"]], [1, 0])
    other.nomad("job", "stop", other.job)
    other.find("complete")


@STEPS.add
def networks_go_with_a_lost_data_directory(desk):
    desk.run(web(8006))
    [one] = desk.find("running")
    own, agent = address(desk, one), desk.clients[0]

    def wipe():
        shell(f"ip netns pids {one} | xargs kill -9; umount {agent.data}/alloc/*/*/secrets")
        shell(f"umount --recursive {agent.data}/alloc/.mounts.*/*")
        eventually(lambda: shutil.rmtree(agent.data))

    restart(agent, wipe)
    becomes(lambda: traces(one, own), [])


def run(site):
    sandbox.add_machine("outside", "10.0.0.1")
    shell("iptables -P FORWARD DROP")
    site.add_agent()
    return site.play(STEPS)
