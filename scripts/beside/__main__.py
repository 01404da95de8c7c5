#!/usr/bin/env python3
"""Runs jobs on nomadd and HashiCorp's Nomad together: `scripts/beside --nomad PATH`.

It prints one line per check. Each part runs in namespaces of its own (network, processes, mounts), and each agent on a
virtual host of its own, so that it is not trusted for being local. This needs root.
"""
import argparse
import os
import shutil
import sys
import tempfile

sys.dont_write_bytecode = True

import change_over
import clients
from hosts import Site, isolated

PARTS = {
    "their-clients": clients.theirs, "our-clients": clients.ours,
    "change-over": change_over.run, "change-over-snapshots": change_over.with_snapshots,
}


def options():
    parser = argparse.ArgumentParser(prog="beside", description=__doc__.splitlines()[0])
    parser.add_argument("--nomad", metavar="PATH", required=True, help="HashiCorp's program, 1.1 or later")
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of nomadd")
    parser.add_argument("--part", choices=PARTS, action="append", help="run only this part")
    parser.add_argument("--keep", action="store_true", help="keep the logs even if all checks pass")
    parser.add_argument("--play", nargs=2, help=argparse.SUPPRESS)
    return parser.parse_args()


def play(wanted):
    part, home = wanted.play
    site = Site(part, home, wanted.nomad, os.path.join(wanted.bin, "nomadd"))
    PARTS[part](site)
    print(f"{part}: {sum(site.results)} of {len(site.results)} checks pass with {site.version_text}")
    return 0 if all(site.results) else 1


def main():
    wanted = options()
    if wanted.play:
        return play(wanted)
    if os.geteuid() != 0:
        sys.exit("beside: virtual hosts (network namespaces) need root")
    status = 0
    for part in wanted.part or PARTS:
        home = tempfile.mkdtemp(prefix="beside-")
        has_failed = isolated("--play", part, home).wait() != 0
        status |= has_failed
        if has_failed or wanted.keep:
            print(f"{part}: the logs are in {home}", flush=True)
        else:
            shutil.rmtree(home)
    return status


sys.exit(main())
