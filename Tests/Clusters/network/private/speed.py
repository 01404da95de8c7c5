"""What the private network costs. Run it with -s on an idle machine, to see the figures."""
import json
import statistics
import time

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait

from .site import Site, inside, routed

STEPS = Steps()


def beside(task):
    """The words that run a program of the host in the network of this task's container."""
    return f"nsenter -n -t $(docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -qf name=^{task}-))"


def container_address(host):
    return host.run(f"{inside('plain')} hostname -i").strip()


@STEPS.add
def containers_get_nine_tenths_of_a_tunnel_by_hand(site):
    """That tunnel has WireGuard's own MTU, and joins two networks of Docker.

    Two more rates are only shown: that of the hosts, and that of the same containers with packets of our size.
    """
    first, second = site.hosts
    keys = [host.run("umask 077; wg genkey | tee key | wg pubkey").strip() for host in site.hosts]
    for own, host in enumerate(site.hosts):
        host.run(f"""ip link add hand type wireguard || setsid --wait wireguard-go hand </dev/null >/dev/null 2>&1
            wg set hand private-key key listen-port 51820 peer {keys[1 - own]} allowed-ips 10.9.0.0/16 \
              endpoint {site.hosts[1 - own].address}:51820
            ip address add 10.9.0.{own + 1}/16 dev hand && ip link set hand up
            docker network create --subnet 10.9.{own + 1}.0/24 -o com.docker.network.driver.mtu=1420 hand
            docker run -d --name hand-made --network hand busybox:1 sleep 1000
            iptables -I FORWARD -i hand -j ACCEPT""")
    second.run(f"iperf3 -sD && {beside('plain')} iperf3 -sD && {beside('hand')} iperf3 -sD")

    def rate(place, address):
        report = eventually(lambda: json.loads(first.run(f"{place} iperf3 -Jt 1 -c {address}"))["end"]["sum_received"])
        return round(report["bits_per_second"] / 1e6)

    address = container_address(second)
    paths = [(beside("plain"), address), (beside("hand"), "10.9.2.2"), ("", "10.9.0.2"),
             (beside("hand"), "10.9.2.2 --set-mss 1240")]
    rates = [[rate(*path) for path in paths] for _ in range(7)]
    ratios = [round(statistics.median(each[0] / each[other] for each in rates), 2) for other in (1, 2, 3)]
    print(f"Mbit/s of tasks, of containers by hand, of hosts, and by hand at 1280: {rates}; median ratios {ratios}")
    expect(ratios[0] >= 0.9, True)


@STEPS.add
def no_packet_is_lost_while_the_agents_restart(site):
    first, second = site.hosts
    first.run(f"{beside('plain')} busybox ping -i 0.02 -c 1000 {container_address(second)} >pings 2>&1 &")
    pings = first.root / "pings"
    wait("the first reply", lambda: "seq=" in pings.read_text())
    for host in site.hosts:
        host.run("systemctl restart nomadd")
    expect("transmitted" in pings.read_text(), False)
    wait("the last reply", lambda: "transmitted" in pings.read_text(), pause=1)
    expect_in(pings.read_text()[-200:], "1000 packets received")


@STEPS.add
def a_new_node_answers_two_seconds_after_join(site):
    delays = []
    for number in range(2, 7):
        host, = routed(f"new{number}")
        token = site.server.token("client")
        start = time.monotonic()
        host.join(token)
        joined = time.monotonic()
        eventually(lambda: site.hosts[1].run(f"timeout 0.2 busybox ping -c 1 10.92.{2 * number}.1"), pause=0.05)
        delays.append(time.monotonic() - joined)
        print(f"join took {joined - start:.2f} s, and the node answered {delays[-1]:.2f} s later")
    expect(statistics.median(delays) <= 2, True)


@marks.docker
@marks.manual
def test_speed(package):
    site = Site(routed("first", "second"))
    site.check()
    in_turn(STEPS, site)
