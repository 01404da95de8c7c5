"""Who gets the traffic of a mapped port, and what a task on the bridge reaches, on a client with two addresses."""
import subprocess

from harness import Agent, Steps, eventually, expect, expect_in, sandbox, shell, wait

from .jobs import SingleAgent, prepare_host

CONFIGURATION = """
trusted_networks = ["10.0.0.0/24"]
server {
  enabled = true
  bootstrap_expect = 1
}
client {
  enabled = true
  network_interface = "eth0"
}
"""
ADDRESSES = ("10.0.0.3", "10.0.0.4")

STEPS = Steps()
HARDENED = Steps()


class Multihomed(SingleAgent):
    def __init__(self, options):
        prepare_host()
        self.inside = sandbox.add_machine("multihomed", ADDRESSES[0])
        shell(f"ip -n multihomed address add {ADDRESSES[1]}/24 dev eth0")
        self.agent = Agent([*self.inside, f"{options.bin}/nomadd"], "multihomed", ADDRESSES[0], CONFIGURATION)
        self.agent.start()
        self.await_driver("exec")


def network(port, mode="bridge"):
    return {"Mode": mode, "ReservedPorts": [{"Label": "web", "Value": port, "To": 8080 if mode == "bridge" else 0}]}


def web(name, port, word):
    script = f"cd /local; echo {word} >index.html; exec busybox httpd -f -p 8080"
    # With `cap_add`, the agent does not undo what a check changes inside the namespace.
    config = {"command": "/bin/sh", "args": ["-c", script], "cap_add": ["net_bind_service"]}
    task = {"Name": "t", "Driver": "exec", "KillTimeout": 10**9, "Config": config}
    return {"Job": {"ID": name, "TaskGroups": [{"Name": "g", "Tasks": [task], "Networks": [network(port)]}]}}


def fetch(address, port, place=()):
    words = ["curl", "--silent", "--noproxy", "*", "--max-time", "2", f"http://{address}:{port}/"]
    return subprocess.run([*place, *words], capture_output=True, text=True).stdout.strip()


def stop(cluster, name):
    cluster.agent.ask(f"job/{name}", method="DELETE")
    wait("its end", lambda: {each["ClientStatus"] for each in cluster.agent.ask(f"job/{name}/allocations")} == {
        "complete"})


@STEPS.add
def a_job_takes_no_port_from_another_allocation(cluster):
    def answers(word):
        eventually(lambda: expect([fetch(address, 8001) for address in ADDRESSES], [word, word]), 90)

    cluster.agent.ask("jobs", web("first", 8001, "one"))
    answers("one")
    expect(list(cluster.agent.ask("job/second/plan", web("second", 8001, "other"))["FailedTGAllocs"] or {}), ["g"])
    # The scheduler gives the other address to a group in the host's network, so here the client has to refuse.
    group = {"Networks": [network(8001, "host")]}
    expect_in(cluster.run("true", group=group), "failed: ", "port 8001 is held by another allocation")
    cluster.agent.kill()
    cluster.agent.start()
    eventually(lambda: cluster.await_driver("exec"), 60)
    expect_in(cluster.run("true", group=group), "failed: ", "port 8001 is held by another allocation")
    answers("one")
    cluster.agent.ask("jobs", web("first", 8001, "two"))
    answers("two")
    stop(cluster, "first")


@STEPS.add
def a_task_on_the_bridge_does_not_reach_the_hosts_loopback(cluster):
    cluster.agent.ask("jobs", web("inner", 8002, "mapped"))
    eventually(lambda: expect(fetch("127.0.0.1", 8002, cluster.inside), "mapped"), 90)
    task = ["nsenter", f"--net=/run/netns/{cluster.agent.ask('job/inner/allocations')[0]['ID']}"]
    shell(f"mkdir -p {sandbox.HOME}/host && echo host >{sandbox.HOME}/host/index.html")
    server = subprocess.Popen([*cluster.inside, "busybox", "httpd", "-f", "-p", "8003", "-h", f"{sandbox.HOME}/host"])
    host = " ".join(cluster.inside)
    try:
        # The namespace now sends to its gateway what is addressed to loopback.
        shell(f"{' '.join(task)} sh -c 'ip address flush dev lo; echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet'")
        eventually(lambda: expect(fetch("172.26.64.1", 8003, task), "host"))
        expect(fetch("127.0.0.1", 8003, task), "")
        cluster.agent.kill()
        shell(f"{host} iptables -t mangle -F")
        expect(fetch("127.0.0.1", 8003, task), "host")
        cluster.agent.start()
        wait("the repair", lambda: shell(f"{host} iptables-save").count("keeps tasks from loopback") == 2, 60)
        expect((fetch("127.0.0.1", 8003, task), fetch("127.0.0.1", 8002, cluster.inside)), ("", "mapped"))
    finally:
        server.kill()
        server.wait()
    eventually(lambda: cluster.await_driver("exec"), 60)
    stop(cluster, "inner")


@HARDENED.add
def one_rule_keeps_a_neighbour_on_the_public_link_from_private_ports(cluster):
    """Runs the remedy of docs/security/hardening.md on `jobs.Hardened`, which maps each port on its own address."""
    neighbour = ["nsenter", "--net=/run/netns/neighbour"]
    shell("""ip netns add neighbour
        ip -n hardened link add uplink up master public type veth peer name eth0 netns neighbour
        ip -n hardened route add 198.51.100.2 dev public
        ip -n neighbour link set eth0 up
        ip -n neighbour address add 198.51.100.2/24 dev eth0
        ip -n neighbour route add default via 198.51.100.1""")
    cluster.agent.ask("jobs", web("private", 8004, "private"))
    eventually(lambda: expect(fetch("10.0.0.2", 8004), "private"), 90)
    allocation = cluster.agent.ask("job/private/allocations")[0]["ID"]
    own = wait("its address", lambda: (cluster.agent.ask(f"allocation/{allocation}")["NetworkStatus"] or {}).get(
        "Address"))

    def reached():
        return [fetch("10.0.0.2", 8004, neighbour), fetch(own, 8080, neighbour), fetch("10.0.0.2", 8004)]

    eventually(lambda: expect(reached(), ["private"] * 3))
    remedy = "iptables -t raw -A PREROUTING -i public -d 10.0.0.2,172.26.64.0/20 -j DROP"
    shell(f"nsenter --net=/run/netns/hardened {remedy}")
    expect(reached(), ["", "", "private"])
    stop(cluster, "private")
