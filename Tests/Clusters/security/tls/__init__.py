"""TLS between real agents: refusals, reloads, closing an open cluster, and a region of both programs."""
from harness import marks

from . import mixed, own, speed
from .site import Site


@marks.each("part", own.PARTS)
def test_tls(options, part):
    part(Site(part.__name__, options.bin, options.nomad))


@marks.manual
@marks.peers("nomad")
@marks.each("part", [*mixed.PARTS, speed.heartbeats])
def test_beside_nomad(options, part):
    part(Site(part.__name__, options.bin, options.nomad))
