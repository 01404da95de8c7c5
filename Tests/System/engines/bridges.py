"""Somebody changes the engine's own bridge or the host's forwarding. Each repair takes up to ten seconds."""
import contextlib
import pathlib
import socket

from harness import eventually, expect, expect_in, fetch, shell, wait

from .site import HOLD


def serving(site, **more):
    return site.start(f"echo hello >/tmp/index.html; httpd -p 80 -h /tmp; {HOLD}", **more).reach().await_start()


def network_of(job):
    [network] = job.inspect()["NetworkSettings"]["Networks"].values()
    return network


def answers(job):
    eventually(lambda: expect(fetch(f"http://{network_of(job)['IPAddress']}/", timeout=1), "hello\n"))


def bridge_of(job):
    """Returns the name of the bridge, once the agent has recorded it."""
    index, name = shell(f"ip -o address show to {network_of(job)['Gateway']}").replace(":", "").split()[:2]
    eventually(lambda: expect_in((job.agent.data / "client/tasks/engine-bridges").read_text(), f"\n{index} {name} "))
    return name


def the_engines_bridge_and_forwarding_are_restored(site):
    job = serving(site, kind="service")
    bridge = bridge_of(job)
    forwarding = pathlib.Path("/proc/sys/net/ipv4/ip_forward")
    job.agent.kill()
    shell(f"ip address flush dev {bridge}; ip link set {bridge} down")
    forwarding.write_text("0")
    job.agent.start()
    site.await_driver(job.agent)
    answers(job)
    eventually(lambda: expect(forwarding.read_text(), "1\n"))
    expect([job.events().count("Task started"), "cut off" in job.events()], [1, False])
    job.collect()


def a_bridge_is_repaired_under_a_running_agent(site):
    job = serving(site)
    bridge = bridge_of(job)
    for part in ("address", "route"):
        shell(f"ip {part} flush dev {bridge}")
        answers(job)
    job.finish()
    # Docker 20.10.24 starts a container on a bridge without an address. Podman 5.8.2 has removed its bridge by now.
    if not site.engine.is_podman:
        shell(f"ip address flush dev {bridge}")
        late = serving(site)
        answers(late)
        late.finish()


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


def a_deleted_bridge_is_made_again_or_named(site):
    job = serving(site, kind="service")
    shell(f"ip link delete {bridge_of(job)}")
    if site.engine.is_podman:
        answers(job)
        return job.collect()
    eventually(lambda: expect_in(job.events(), "the bridge docker0 was deleted. Restart Docker"))
    job.collect()
    site.engine.kill()
    site.engine.start()
    for agent in site.agents.values():
        site.await_driver(agent)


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


def an_early_udp_sender_does_not_stay_with_dockers_proxy(site):
    if site.engine.is_podman:
        return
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


ALONE = [the_engines_bridge_and_forwarding_are_restored]
LONG_ALONE = [a_udp_sender_that_began_first_reaches_a_new_container, a_bridge_is_repaired_under_a_running_agent,
              a_container_that_has_left_its_bridge_is_replaced, a_deleted_bridge_is_made_again_or_named,
              an_early_udp_sender_does_not_stay_with_dockers_proxy]
