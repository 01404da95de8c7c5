"""Plain processes and the networks of groups: volumes, name servers, repairs, a shutdown, and the keys of jobs.

Each part runs in a sandbox of its own. Needs root, runc, iptables, systemd and Debian's packages
containernetworking-plugins and busybox-static.
"""
import argparse
import concurrent.futures
import os

from harness import sandbox

from . import files, keys, networks, roles, server_unit, shutdown
from .site import Site

PARTS = {"networks": networks.run, "files": files.run, "keys": keys.run, "shutdown": shutdown.run,
         "server-unit": server_unit.run, "roles": roles.run}


def main():
    parser = argparse.ArgumentParser(prog="tasks", description=__doc__.splitlines()[0])
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad")
    parser.add_argument("--former", help="the same for an earlier version, whose networks are taken over")
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this one; repeatable")
    parser.add_argument("--only", metavar="TEXT", default="", help="run only the scenarios with this in their name")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        former = options.former and os.path.abspath(options.former)
        return PARTS[options.inside](Site(os.path.abspath(options.bin), former, options.only))
    # The part about networks mostly waits, so the others run beside it.
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        return max(pool.map(lambda part: sandbox.run("--inside", part), options.part or PARTS))
