"""Containers on one real engine, Docker or Podman: output, surroundings, logins, leftovers and every key.

The same checks run on every engine, apart from `direct_output`. Needs root, and Debian's packages docker.io,
containernetworking-plugins and busybox-static. `workloads`, `confinement` and `conformance tasks` take `--engine` too.
"""
import argparse
import concurrent.futures
import os
import re
import time

from harness import Failure, sandbox

from . import accidents, archives, bridges, confined, direct_output, keys, leftovers, logins, output, surroundings
from .site import Site

# These keep to their own jobs. The others kill programs or count what the engine has.
SIDE_BY_SIDE = output.SIDE_BY_SIDE + direct_output.SIDE_BY_SIDE + surroundings.ALL + confined.ALL + accidents.ALL
SIDE_BY_SIDE += archives.ALL
ALONE = surroundings.ALONE + leftovers.ALL + output.ALONE + direct_output.ALONE + accidents.ALONE + bridges.ALONE
LONG_ALONE = accidents.LONG_ALONE + bridges.LONG_ALONE
# These run side by side too, and start more containers than all the others together.
LONG = keys.ALL + logins.ALL + direct_output.LONG


def main():
    parser = argparse.ArgumentParser(prog="engines", description=__doc__)
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad")
    parser.add_argument("--engine", default="dockerd", help="the program dockerd or podman")
    parser.add_argument("--lines", type=int, default=200_000, help="how many lines the long output has")
    parser.add_argument("--former", help="directory of an earlier nomadd, whose containers are taken over")
    parser.add_argument("--nomad", metavar="PATH", help="HashiCorp's program, whose rate of lines is printed too")
    parser.add_argument("--short", action="store_true", help="leave out keys, logins and slow repairs")
    parser.add_argument("--only", default="", help="a regular expression for the checks")
    options = parser.parse_args()
    options.bin = os.path.abspath(options.bin)
    sandbox.enter()
    site = Site(options)
    print(f"{os.path.basename(options.engine)} {site.engine.version}", flush=True)

    def play(check):
        start = time.monotonic()
        try:
            check(site)
        except (Failure, OSError) as failure:
            print(f"FAILED  {check.__name__}: {str(failure)[:2000]}", flush=True)
            return False
        print(f"ok      {check.__name__} ({time.monotonic() - start:.0f} s)", flush=True)
        return True

    def chosen(checks):
        if site.engine.is_podman:
            checks = [check for check in checks if check.__module__ != direct_output.__name__]
        return [check for check in checks if re.search(options.only, check.__name__)]

    optional = [output.an_upgrade_keeps_the_output] * bool(options.former) + [output.rates] * bool(options.nomad)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        results = list(pool.map(play, chosen(SIDE_BY_SIDE + ([] if options.short else LONG))))
    results += [play(check) for check in chosen(ALONE + ([] if options.short else LONG_ALONE) + optional)]
    print(f"{sum(results)} of {len(results)} checks passed")
    return 0 if results and all(results) else 1
