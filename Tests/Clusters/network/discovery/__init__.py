"""DNS for tasks and the Consul-compatible catalog, with the real Traefik, Prometheus, Consul, glibc and musl."""
from harness import marks

from . import containers, peers, speed

pytestmark = [marks.docker, marks.peers("consul", "nomad", "prometheus", "traefik"), marks.lasts(1)]


@marks.engines("docker", "podman-4")
def test_names(options):
    containers.names(options)


@marks.each("part", containers.PARTS + peers.PARTS)
def test_discovery(options, part):
    part(options)


@marks.manual
def test_speed(options):
    """This wants a release build on a quiet host."""
    speed.speed(options)
