"""Runs a web job on real agents through a rolling update and kill -9 of each.

With --daily it runs everyday scenarios, and with --measure it prints how fast a client starts tasks and what they
cost it. Everything runs in namespaces of its own (network, processes, mounts), with a Docker engine of its own. Needs
root and Debian's packages docker.io, containernetworking-plugins and busybox-static.
"""
import argparse
import os

from harness import sandbox

from . import daily, hosts, measure, proof
from .machine import Machine


def options():
    parser = argparse.ArgumentParser(prog="workloads", description=__doc__.splitlines()[0])
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd")
    parser.add_argument("--engine", default="dockerd", help="the program dockerd or podman")
    parser.add_argument("--daily", action="store_true", help="run everyday scenarios instead")
    parser.add_argument("--command", metavar="PATH", help="the nomad command for those scenarios")
    parser.add_argument("--measure", action="store_true", help="measure speed and size instead")
    parser.add_argument("--nomad", metavar="PATH", help="use HashiCorp's program for the agents")
    parser.add_argument("--tasks", type=int, default=100, help="number of tasks to measure with")
    parser.add_argument("--drivers", default="raw_exec,exec,docker", help="drivers to measure with")
    parser.add_argument("--rootless", action="store_true", help="try an ordinary user with rootless Podman instead")
    parser.add_argument("--cgroups2", action="store_true", help="try plain processes with cgroups v2 instead")
    return parser.parse_args()


def main():
    wanted = options()
    sandbox.enter()
    program = [wanted.nomad, "agent"] if wanted.nomad else [os.path.join(wanted.bin, "nomadd")]
    machine = Machine(program, has_engine=not (wanted.rootless or wanted.cgroups2), engine=wanted.engine)
    if wanted.rootless:
        hosts.rootless(machine)
    elif wanted.cgroups2:
        hosts.unified(machine)
    elif wanted.daily:
        daily.run(machine, wanted.command or wanted.nomad or os.path.join(wanted.bin, "nomad"), not wanted.nomad)
    elif wanted.measure:
        measure.run(machine, wanted.tasks, wanted.drivers.split(","))
    else:
        proof.run(machine)
