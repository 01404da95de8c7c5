"""Runs jobs on nomadd and HashiCorp's Nomad together.

It prints one line per check. Each part runs in namespaces of its own (network, processes, mounts), and each agent on a
virtual host of its own, so that it is not trusted for being local. This needs root.
"""
import argparse
import os

from harness import Authority, sandbox

from . import access, access_answers, change_over, clients, mixed
from .hosts import Site

PARTS = {
    "mixed": mixed.run, "their-clients": clients.theirs, "our-clients": clients.ours,
    "change-over": change_over.run, "change-over-snapshots": change_over.with_snapshots,
    "acl-answers": access_answers.run, "acl-regions": access.regions,
    "acl-change-over": access.run, "acl-change-over-snapshots": access.with_snapshots,
}


def options():
    parser = argparse.ArgumentParser(prog="beside", description=__doc__.splitlines()[0])
    parser.add_argument("--nomad", metavar="PATH", required=True, help="HashiCorp's program, 1.1 or later")
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of nomadd")
    parser.add_argument("--part", choices=PARTS, action="append", help="run only this part")
    parser.add_argument("--secure", action="store_true", help="with ACLs, and TLS on RPC; needs Nomad 1.11")
    parser.add_argument("--keep", action="store_true", help="keep the logs even if all checks pass")
    parser.add_argument("--play", help=argparse.SUPPRESS)
    return parser.parse_args()


def main():
    wanted = options()
    if os.geteuid():
        print("Skipped: virtual hosts (network namespaces) need root.")
        return sandbox.SKIPPED
    if not wanted.play:
        return any([sandbox.run("--play", part, keep=wanted.keep) for part in wanted.part or PARTS])
    site = Site(wanted.play, wanted.nomad, os.path.join(wanted.bin, "nomadd"))
    if wanted.secure:
        site.authority = Authority([wanted.nomad], "authority")
        if not wanted.play.startswith(("acl-", "mixed")):
            access.enable(site)
            site.prepare = access.bootstrap
    PARTS[wanted.play](site)
    print(f"{wanted.play}: {sum(site.results)} of {len(site.results)} checks pass with {site.version_text}")
    return not all(site.results)
