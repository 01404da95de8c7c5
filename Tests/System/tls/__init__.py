"""TLS between real agents: refusals, reloads, closing an open cluster, and with --nomad a region of both programs.

Each part runs in namespaces of its own, and prints one line per check.
"""
import argparse
import os

from harness import sandbox

from . import mixed, own, speed
from .site import Site

PARTS = {
    "refusals": own.refusals, "reload": own.reload, "upgrade": own.upgrade, "openssl": own.openssl, "crowd": own.crowd,
}
WITH_NOMAD = {
    "our-certificates": mixed.with_ours, "their-certificates": mixed.with_theirs, "fallback": mixed.fallback,
    "speed": speed.heartbeats,
}


def main():
    parser = argparse.ArgumentParser(prog="tls", description=__doc__.splitlines()[0])
    parser.add_argument("--nomad", metavar="PATH", help="HashiCorp's program, 1.5 or later")
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of our programs")
    parser.add_argument("--part", choices=PARTS | WITH_NOMAD, action="append", help="run only this part")
    parser.add_argument("--keep", action="store_true", help="keep the logs even if all checks pass")
    parser.add_argument("--play", help=argparse.SUPPRESS)
    wanted = parser.parse_args()
    if not wanted.play:
        parts = wanted.part or PARTS | (WITH_NOMAD if wanted.nomad else {})
        return any([sandbox.run("--play", part, keep=wanted.keep) for part in parts])
    (PARTS | WITH_NOMAD)[wanted.play](Site(wanted.play, os.path.abspath(wanted.bin), wanted.nomad))
    return 0
