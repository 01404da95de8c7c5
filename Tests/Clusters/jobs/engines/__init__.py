"""Containers on one real engine, Docker or Podman: output, surroundings, logins, leftovers and every key.

A check for one engine is left out on the other.
"""
import os

from harness import expect, in_turn, marks, side_by_side

from . import (accidents, archives, bridges, confined, direct_output, hosts, keys, leftovers, logins, output,
               releases, surroundings)
from .site import Site

# These keep to their own jobs. The others kill programs or count what the engine has.
SIDE_BY_SIDE = (output.SIDE_BY_SIDE + direct_output.SIDE_BY_SIDE + surroundings.STEPS + hosts.STEPS + confined.STEPS
                + accidents.STEPS + archives.STEPS + releases.STEPS)
ALONE = (surroundings.ALONE + hosts.ALONE + leftovers.STEPS + output.ALONE + direct_output.ALONE + accidents.ALONE
         + bridges.ALONE)
LONG_ALONE = accidents.LONG_ALONE + bridges.LONG_ALONE
# These run side by side too, and start more containers than all the others together.
LONG = keys.STEPS + logins.STEPS + direct_output.LONG


@marks.lasts(20)
@marks.peers("nomad")
@marks.engines()
def test_engine(options):
    site = Site(options)
    print(f"{os.path.basename(options.engine)} {site.engine.version}")
    side_by_side(SIDE_BY_SIDE + LONG, site, at_once=4)
    in_turn(ALONE + LONG_ALONE + [output.rates], site)


@marks.engines("podman-4", "podman-5")
def test_podman_with_nftables(options):
    os.environ["PODMAN_FIREWALL"] = "nftables"
    checks = [check for check in ALONE + LONG_ALONE if "reload_of_the_firewall" in check.__name__]
    expect(len(checks) > 0, True)
    in_turn(checks, Site(options))
