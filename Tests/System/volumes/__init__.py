"""Dynamic host volumes, and the refusal of jobs that no node could run: on nomadd, on Nomad, and in mixed regions.

Every region has three servers with ACLs and two clients. Needs root, runc and busybox-static.
"""
import argparse
import os
import time

from harness import Failure, sandbox
from . import accidents, steps
from .region import Region

# The servers, of which the first leads, and the clients. True is Nomad.
REGIONS = {
    "nomadd": ([False] * 3, [False] * 2),
    "nomad": ([True] * 3, [True] * 2),
    "our-servers": ([False] * 3, [True, False]),
    "their-leader": ([True, False, False], [False, True]),
}


def main():
    parser = argparse.ArgumentParser(prog="volumes", description=__doc__)
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of nomadd and nomad")
    parser.add_argument("--nomad", metavar="FILE", help="HashiCorp's program, 1.10 or later; its command is used too")
    parser.add_argument("--region", choices=REGIONS, help="default: nomadd, and with --nomad all")
    parser.add_argument("--only", metavar="WORD", default="", help="only the steps with this in their names")
    options = parser.parse_args()
    if not sandbox.HOME:
        names = [options.region] if options.region else REGIONS if options.nomad else ["nomadd"]
        return max(sandbox.run("--region", name) for name in names)
    region = Region(*REGIONS[options.region], os.path.abspath(options.bin), options.nomad)
    chosen = steps.ALL + (accidents.ALL if region.is_led_by_us else [])
    if os.environ.get("FULL") and options.region == "nomadd":
        chosen = [accidents.a_plugin_that_hangs_is_killed, *chosen]
    if options.nomad and options.region != "nomad":
        chosen.append(steps.the_other_program_takes_over)
    failures = 0
    for step in (each for each in chosen if options.only in each.__name__):
        start, outcome = time.monotonic(), "ok"
        try:
            step(region)
        except Failure as failure:
            failures, outcome = failures + 1, f"FAILED: {failure}"
        print(f"{options.region}: {step.__name__.replace('_', ' ')} ({time.monotonic() - start:.0f} s): {outcome}")
    return min(failures, 1)
