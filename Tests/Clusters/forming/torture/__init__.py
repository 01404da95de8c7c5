"""Breaks real agents on separate virtual hosts while clients write.

Each round derives a cluster and its faults from the seed and the round's number; faults.py lists the faults, checks.py
what must hold afterwards. The same seed repeats the same faults at the same times, but the timing of the agents is
never exactly the same. --only names the faults to use, as in `kill,cut`.
"""
import os

from harness import Failure, marks, sandbox

from . import game
from .cluster import run

pytestmark = [marks.root, marks.lasts(1)]


def play(options, number, is_secure):
    # libfaketime names its shared memory by PID, and other rounds have the same PIDs.
    run("mount", "-t", "tmpfs", "shm", "/dev/shm")
    # The control groups of tasks would outlast the round.
    if os.path.isdir("/sys/fs/cgroup"):
        run("mount", "-t", "tmpfs", "-o", "ro", "none", "/sys/fs/cgroup")
    print(f"repeat with: make torture SEED={options.seed} ROUND={number}{' SECURE=1' * is_secure}")
    faults = options.only.split(",") if options.only else None
    cluster = game.play(options.seed, int(number), sandbox.HOME, options.bin, faults, is_secure)
    print("\n".join(cluster.story))
    if cluster.findings:
        raise Failure(f"the round has findings: {cluster.findings}")
    print(f"{cluster.writes} writes, {cluster.operator.changes} changes to jobs and variables, "
          f"recovered after {cluster.healed_after:.1f} s")


@marks.rounds(40)
def test_open(options, number):
    play(options, number, is_secure=False)


@marks.rounds(8)
def test_secure(options, number):
    """With mutual TLS, HTTPS and ACLs."""
    play(options, number, is_secure=True)
