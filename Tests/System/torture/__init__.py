"""Breaks real agents on separate virtual hosts while clients write.

Each round derives a cluster and its faults from the seed and the round's number; faults.py lists the faults, checks.py
what must hold afterwards. The same seed repeats the same faults at the same times, but the timing of the agents is
never exactly the same. A round runs in its own namespaces (network, processes, mounts), which vanish with it, so that
rounds and runs do not affect each other and nothing is left behind. This needs root.
"""
import argparse
import os
import random
import shutil
import sys
import tempfile
import time
import traceback

from harness import sandbox

from . import game
from .cluster import run


def options():
    parser = argparse.ArgumentParser(prog="torture", description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 32))
    parser.add_argument("--minutes", type=float, default=10, help="do not start a round after this time")
    parser.add_argument("--rounds", type=int, default=1_000_000, help="maximum number of rounds")
    parser.add_argument("--round", type=int, help="run only the round with this number")
    parser.add_argument("--beside", type=int, default=4, help="number of clusters that run in parallel")
    parser.add_argument("--faults", type=lambda text: text.split(","), help="use only these faults, such as kill,cut")
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad-bench")
    parser.add_argument("--secure", action="store_true", help="turn on mutual TLS, HTTPS and ACLs")
    parser.add_argument("--keep", action="store_true", help="print the events of every round, and keep its logs")
    return parser.parse_args()


def begin(number, directory, wanted):
    """Starts a round in the first process of new namespaces: when it exits, all their other processes die too."""
    home = os.path.join(directory, f"round-{number}")
    os.makedirs(home)
    with open(os.path.join(home, "report"), "w") as report:
        words = ["--seed", str(wanted.seed), "--round", str(number)]
        return number, home, sandbox.start(home, *words, stdout=report, stderr=report)


def play(wanted):
    """The inner process, which runs one round."""
    # libfaketime names its shared memory by PID, and other rounds have the same PIDs.
    run("mount", "-t", "tmpfs", "shm", "/dev/shm")
    # The control groups of tasks would outlast the round.
    if os.path.isdir("/sys/fs/cgroup"):
        run("mount", "-t", "tmpfs", "-o", "ro", "none", "/sys/fs/cgroup")
    try:
        cluster = game.play(wanted.seed, wanted.round, sandbox.HOME, wanted.bin, wanted.faults, wanted.secure)
    except Exception:
        traceback.print_exc()
        return 2
    print("\n".join(cluster.story))
    if cluster.findings:
        return 1
    print(f"{cluster.writes} writes, {cluster.operator.changes} changes to jobs and variables, "
          f"recovered after {cluster.healed_after:.1f} s")
    return 0


def main():
    wanted = options()
    if sandbox.HOME:
        return play(wanted)
    if os.geteuid() != 0:
        print("torture: skipped: virtual hosts (network namespaces) need root")
        return sandbox.SKIPPED
    for tool in ("nft", "ip", "unshare", "nsenter"):
        if not shutil.which(tool):
            sys.exit(f"torture: {tool} is missing; 'scripts/deps.sh checks' installs it")
    directory = tempfile.mkdtemp(prefix="nomadd-torture-")
    print(f"seed {wanted.seed}, logs and disks of findings in {directory}", flush=True)
    begun, running, played, failed = time.monotonic(), [], 0, []
    following, last = (wanted.round, wanted.round) if wanted.round else (1, wanted.rounds)
    try:
        while True:
            while (len(running) < wanted.beside and following <= last
                    and time.monotonic() < begun + wanted.minutes * 60):
                running.append(begin(following, directory, wanted))
                following += 1
            if not running:
                break
            time.sleep(0.1)
            for one in [one for one in running if one[2].poll() is not None]:
                running.remove(one)
                number, home, process = one
                played += 1
                with open(os.path.join(home, "report")) as report:
                    lines = report.read().splitlines()
                if process.returncode == 0:
                    print(f"round {number}: {lines[0].split(': ')[-1]}: {lines[-1]}", *(lines if wanted.keep else []),
                          sep="\n  ", flush=True)
                    if not wanted.keep:
                        shutil.rmtree(home)
                else:
                    failed.append(number)
                    print(f"round {number} of seed {wanted.seed} FAILED, see {home}", *lines, sep="\n  ", flush=True)
    finally:
        for _, _, process in running:
            process.kill()
    print(f"{played} rounds of seed {wanted.seed} in {time.monotonic() - begun:.0f} s, {len(failed)} with findings")
    for number in failed:
        print(f"  repeat with: make torture SEED={wanted.seed} ROUND={number}{' SECURE=1' * wanted.secure}")
    if not failed and not wanted.keep:
        shutil.rmtree(directory)
    return 1 if failed else 0
