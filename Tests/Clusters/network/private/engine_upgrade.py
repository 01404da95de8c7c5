"""The private network between two current hosts, while Docker on the second is upgraded from 26 to 28."""
import re

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, wait
from harness.current import CurrentHost
from harness.images import Image

from .site import Site, inside, reached

STEPS = Steps()
OLD_DOCKER = "for each in dockerd docker-proxy; do mount --bind /opt/docker-26/$each /usr/sbin/$each; done"


def version(host):
    return host.run("docker version -f '{{.Server.Version}}'").partition(".")[0]


@STEPS.add
def all_reach_all(site):
    expect([version(host) for host in site.hosts], ["28", "26"])
    site.check()
    for host in site.hosts:
        expect_in(host.run("cat /proc/$(docker inspect -f {{.State.Pid}} $(docker ps -qf name=^plain-))/cgroup"),
                  "0::/nomad.slice/docker-")
    expect_in(site.server.run("nomad status"), "first and second: Containers can take the agent's memory")


@STEPS.add
def traffic_flows_again_after_the_upgrade(site):
    host = site.hosts[1]
    # The programs change first, as in a package's upgrade: a stopped Docker is started again by the agent's next call.
    host.run("umount --lazy /usr/sbin/dockerd /usr/sbin/docker-proxy; systemctl restart docker")
    expect(version(host), "28")
    site.check()


@STEPS.add
def a_network_that_carries_nothing_is_named_with_its_remedy(site):
    host = site.hosts[1]
    # As Docker 28 does for a network that it takes for a closed one.
    address = host.run(f"{inside('plain')} hostname -i").strip()
    rule = f"PREROUTING -d {address} ! -i nomad-ct -j DROP"
    host.run(f"iptables -t raw -I {rule}")
    expect(len(site.targets() - reached(site.server, site.targets())) > 0, True)
    remedy = wait("the diagnostic", lambda: re.search(r"(?s)second.*containers do not.*?'(docker rm.*?)'",
                                                      site.server.run("nomad status")), 90, 2)[1]
    host.run(f"{' '.join(remedy.split())}; iptables -t raw -D {rule}")
    site.check()
    eventually(lambda: expect("containers do not" in site.server.run("nomad status"), False), 60, 2)


class UpgradedSite(Site):
    def start_engines(self):
        image = Image("busybox:1")
        self.hosts[1].run(OLD_DOCKER)
        for host in self.hosts:
            host.run(f"ip route add default via {sandbox.ADDRESS}; systemctl start docker")
            host.run(f"tar -cC {image.root} . | docker import - busybox:1")


@marks.core
@marks.docker
@marks.peers("current_host")
@marks.lasts(4)
def test_upgrade_of_docker(package):
    in_turn(STEPS, UpgradedSite([CurrentHost("first"), CurrentHost("second")]))
