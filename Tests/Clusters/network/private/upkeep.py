"""The private network on the other engines, and through what operators do to a host. That host is the second."""
import os
import pathlib
import signal

from harness import Steps, eventually, expect, expect_in, in_turn, marks, peers, sandbox, wait
from harness.engines import configure_podman
from harness.images import Image, start_docker

from .site import GROUPS, Site, install, routed

ON_DOCKER = Steps()
ON_PODMAN = Steps()


class PodmanSite(Site):
    """The first host has Docker."""

    def __init__(self, program):
        home = pathlib.Path(sandbox.HOME, "podman")
        (home / "prefix").mkdir(parents=True)
        # A host has a home directory of its own, which hides the cache of peers.
        sandbox.shell(f"mount --bind {pathlib.Path(program).parents[1]} {home}/prefix")
        program = f"{home}/prefix/bin/podman"
        self.podman = " ".join(["env", *map("=".join, configure_podman(program, home).items()), program])
        super().__init__(routed("first", "second"))

    def start_engines(self):
        first, second = self.hosts
        # Podman does not load br_netfilter, but this machine may have it.
        second.run("sysctl -eqw net.bridge.bridge-nf-call-iptables=0")
        image = Image("busybox:1")
        second.run(f"""tar -cC {image.root} . | {self.podman} import - docker.io/library/busybox:1
            setsid {self.podman} system service --time 0 unix:///run/docker.sock </dev/null >podman.log 2>&1 &""")
        start_docker([first], [image])
        eventually(lambda: second.run("docker version"))


def start_dockerd(host):
    host.run("rm -f /run/docker.pid; setsid dockerd </dev/null >>docker.log 2>&1 &")
    eventually(lambda: host.run("docker version"), 180, 1)


def stop_dockerd(host):
    process = int(host.run("cat /run/docker.pid"))
    os.kill(process, signal.SIGTERM)
    wait("the end of Docker", lambda: process not in sandbox.processes(), 120, 1)


def kill(host, word=""):
    """Ends the processes on the host's own network whose command lines have this word."""
    lines = sandbox.processes()
    for process in map(int, sandbox.shell(f"ip netns pids {host.label}").split()):
        if process != host.holder.pid and word in lines.get(process, ""):
            host.attempt(f"kill -9 {process}")


def node_id(site, host):
    return [each["ID"] for each in site.server.api("/v1/nodes") if each["Name"] == host.name][0]


@ON_DOCKER.add
@ON_PODMAN.add
def all_reach_all(site):
    site.check()


@ON_DOCKER.add
@ON_PODMAN.add
def the_engine_is_pruned(site):
    host = site.hosts[1]
    site.server.run("nomad job stop -detach all")
    eventually(lambda: expect(site.server.running("all"), 0), pause=1)
    wait("the network to go", lambda: "nomadd" in host.run("docker network prune -f"), pause=1)
    site.run("all", GROUPS.values(), "system")
    site.check()


@ON_DOCKER.add
def the_rules_are_flushed_and_docker_restarts(site):
    host = site.hosts[1]
    host.run("nft flush ruleset")
    stop_dockerd(host)
    start_dockerd(host)
    site.check()


@ON_DOCKER.add
def the_host_boots(site):
    host = site.hosts[1]
    host.kill()
    stop_dockerd(host)
    kill(host)
    host.run("nft flush ruleset; ip route flush type unreachable; ip link delete nomad-br; ip link delete nomad-ct")
    start_dockerd(host)
    host.start()
    site.check()


@ON_DOCKER.add
@ON_PODMAN.add
def the_host_joins_anew_while_its_old_containers_run(site):
    host = site.hosts[1]
    former = site.address(host)
    node = node_id(site, host)
    host.kill()
    host.run("mv /var/lib/nomadd /var/lib/former")
    host.wipe()
    kill(host, "httpd")
    host.join(site.server.token("client"))
    eventually(lambda: expect(former in host.run("ip address"), False))
    site.server.run(f"nomad operator api -X POST /v1/node/{node}/purge")
    site.check()


@ON_DOCKER.add
def a_node_that_was_forgotten_keeps_its_subnet(site):
    host, successor = site.hosts[1], *routed("successor")
    former, node = site.address(host), node_id(site, host)
    successor.run("rm /etc/nomadd.d/test.hcl")
    successor.join(site.server.token("client"))
    eventually(lambda: site.attributes(successor)["unique.nomadd.network.subnet"], pause=1)
    host.kill()
    site.server.run(f"nomad operator api -X POST /v1/node/{node}/purge")
    host.start()
    eventually(lambda: node_id(site, host), pause=1)
    site.check()
    expect(site.address(host), former)


@ON_DOCKER.add
def a_node_without_its_bridge_takes_no_work(site):
    host, = routed("third")
    host.run("""printf '#!/bin/sh\\n[ "$1" != -batch ] && exec %s "$@"\\necho no bridges >&2; exit 1' $(which ip) >ip
        install ip /run/bin""")
    host.run(f"nomadd join {site.server.token('client')} --no-start && systemctl start nomadd")

    def status():
        return [each["Status"] for each in site.server.api("/v1/nodes") if each["Name"] == host.name]

    wait("the node", status, pause=1)
    eventually(lambda: expect_in(site.attributes(host)["unique.nomadd.network.fault"], "no bridges"), pause=1)
    expect(status(), ["initializing"])
    host.run("rm /run/bin/ip")
    eventually(lambda: expect(status(), ["ready"]), pause=1)


@marks.docker
@marks.peers("docker-26")
@marks.lasts(6)
def test_docker_of_debian_13(package):
    install(peers.path("docker-26"))
    site = Site(routed("first", "second"))
    expect(site.attributes(site.server)["driver.docker.version"][:3], "26.")
    in_turn(ON_DOCKER, site)


@marks.engines("podman-4", "podman-5")
@marks.lasts(3)
def test_podman(package, options):
    in_turn(ON_PODMAN, PodmanSite(options.engine))
