"""Somebody changes the engine's own bridge or the host's forwarding. The agent takes up to 20 seconds to say so."""
import contextlib
import pathlib
import socket

from harness import Steps, eventually, expect, expect_in, fetch, shell, wait

from .site import HOLD

ALONE = Steps()
LONG_ALONE = Steps()


def serving(site, **more):
    return site.start(f"echo hello >/tmp/index.html; httpd -p 80 -h /tmp; {HOLD}", **more).reach().await_start()


def network_of(job):
    [network] = job.inspect()["NetworkSettings"]["Networks"].values()
    return network


def answers(job):
    eventually(lambda: expect(fetch(f"http://{network_of(job)['IPAddress']}/", timeout=1), "hello\n"))


def await_first_look(job):
    [record] = job.agent.data.rglob(f"{job.id}.t.0")
    wait("the agent's first look at the rules", lambda: b"\nmapped\n" in record.read_bytes())


def bridge_of(job):
    return shell(f"ip -o address show to {network_of(job)['Gateway']}").split()[1]


def restart_engine(site):
    site.engine.kill()
    site.engine.start()
    for agent in site.agents.values():
        site.await_driver(agent)


def expect_fault(site, job, problem):
    remedy = 'Run "podman network reload --all"' if site.engine.is_podman else "Restart Docker"
    eventually(lambda: expect_in(job.events(), f"cut off from its network: {problem}. {remedy}"))


@ALONE.add
def a_bridge_that_has_lost_its_address_is_reported_and_left_alone(site):
    job = serving(site, kind="service")
    await_first_look(job)
    bridge, gateway = bridge_of(job), network_of(job)["Gateway"]
    address = shell(f"ip -o address show to {gateway}").split()[3]
    expect("cut off" in job.events(), False)
    job.agent.kill()
    shell(f"ip address flush dev {bridge}")
    job.agent.start()
    site.await_driver(job.agent)
    expect_fault(site, job, f"no bridge has the address {gateway}")
    expect([shell(f"ip -o address show to {gateway}").strip(), job.events().count("Task started")], ["", 1])
    shell(f"ip address add {address} dev {bridge}")
    answers(job)
    job.collect()


@LONG_ALONE.add
def a_udp_sender_that_began_first_reaches_a_new_container(site):
    target = (site.agent().address, 8104)
    # The kernel tracks flows only while the firewall has a use for them.
    tracking = "OUTPUT -m conntrack --ctstate NEW -p udp --dport 8104"
    shell(f"iptables -A {tracking}")
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.sendto(b"early", target)
        group = {"Networks": [{"ReservedPorts": [{"Label": "udp", "Value": target[1], "To": 53}]}]}
        # Nothing listens in the container, whose kernel counts such datagrams in this column.
        job = site.start("until awk '/^Udp: [0-9]/ { exit $3 == 0 }' /proc/net/snmp; do sleep 0.2; done",
                         group=group, ports=["udp"])

        def has_arrived():
            # Podman 5.8.2 removes its bridge when the container has ended, and the flow then has no route.
            with contextlib.suppress(OSError):
                sender.sendto(b"again", target)
            return job.allocation()["ClientStatus"] == "complete"
        wait("a datagram in the container", has_arrived, 120, 0.5)
    shell(f"iptables -D {tracking}")


@LONG_ALONE.add
def each_fault_of_a_bridge_is_named(site):
    job = serving(site)
    await_first_look(job)
    bridge = bridge_of(job)
    shell(f"ip route flush dev {bridge}")
    expect_fault(site, job, f"the host has no route to the bridge {bridge}")
    shell(f"ip link set {bridge} down")
    expect_fault(site, job, f"the bridge {bridge} is down")
    shell(f"ip link set {bridge} up")
    forwarding = pathlib.Path("/proc/sys/net/ipv4/ip_forward")
    forwarding.write_text("0")
    expect_fault(site, job, "net.ipv4.ip_forward is 0")
    forwarding.write_text("1")
    answers(job)
    expect(job.finish().events().count("cut off"), 3)


@LONG_ALONE.add
def a_container_that_has_left_its_bridge_is_replaced(site):
    service, batch = serving(site, kind="service"), serving(site)
    for restarts, change in enumerate(("nomaster", "down"), 1):
        for line in shell(f"ip -brief link show master {bridge_of(service)}").splitlines():
            shell(f"ip link set {line.split('@')[0]} {change}")
        eventually(lambda: expect(service.allocation()["TaskStates"]["t"]["Restarts"], restarts))
        answers(service)
    expect(batch.events().count("has left its bridge. Restart the task"), 1)
    batch.finish()
    service.collect()


@LONG_ALONE.add
def a_deleted_bridge_is_made_again_or_named(site):
    job = serving(site, kind="service")
    await_first_look(job)
    gateway = network_of(job)["Gateway"]
    shell(f"ip link delete {bridge_of(job)}")
    if site.engine.is_podman:
        answers(job)
        return job.collect()
    expect_fault(site, job, f"no bridge has the address {gateway}")
    job.collect()
    restart_engine(site)


@LONG_ALONE.add
def an_early_udp_sender_does_not_stay_with_dockers_proxy(site):
    site.needs_docker()
    target = (site.agent().address, 8114)
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.sendto(b"early", target)
        group = {"Networks": [{"ReservedPorts": [{"Label": "udp", "Value": target[1], "To": 53}]}]}
        job = site.start(HOLD, group=group, ports=["udp"]).reach().await_start()

        def is_translated():
            sender.sendto(b"again", target)
            rules = shell("iptables -t nat -nvxL DOCKER").splitlines()
            return any(int(rule.split()[0]) for rule in rules if f"udp dpt:{target[1]}" in rule)
        wait("a datagram that takes the port's rule", is_translated, 60, 0.5)
    job.finish()
