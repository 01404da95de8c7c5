"""Runs random jobs and operator actions on nomadd and on Nomad, and compares.

A seed draws jobs that combine features, and steps in which each job is acted on and a client may be drained or frozen.
Each program plays them on a cluster of its own, in namespaces of its own; this needs root. After each step has come to
rest, what has happened is recorded. The first difference of each job is printed, unless it is a deliberate one.
"""
import argparse
import json
import os
import pathlib
import shutil
import sys
import tempfile

from beside.hosts import Site
from harness import sandbox

from . import differences, drawing
from .playing import ComparedCluster


def options():
    parser = argparse.ArgumentParser(prog="compare", description=__doc__.splitlines()[0])
    parser.add_argument("--nomad", metavar="PATH", required=True, help="HashiCorp's program, 1.11 or later")
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of nomadd")
    parser.add_argument("--seeds", metavar="N", nargs="+", default=["1"],
                        help="one round for each; a number, or the file of a `drawing.Script`")
    parser.add_argument("--jobs", type=int, default=16, help="jobs side by side in a round")
    parser.add_argument("--steps", type=int, default=7, help="steps in a round")
    parser.add_argument("--records", metavar="DIR", help="keep records and logs here, and play only what has no record")
    parser.add_argument("--play", nargs=2, help=argparse.SUPPRESS)
    return parser.parse_args()


def draw(wanted, seed):
    return drawing.Round(int(seed), wanted.jobs, wanted.steps) if seed.isdigit() else drawing.Script(seed)


def play(wanted):
    program, seed = wanted.play
    site = Site(program, wanted.nomad, os.path.join(wanted.bin, "nomadd"))
    record = ComparedCluster(site, program == "nomad").play(draw(wanted, seed))
    pathlib.Path(sandbox.HOME + ".json").write_text(json.dumps(record))


def compare(wanted, seed, folder):
    """Returns the number of jobs that differ."""
    drawn = draw(wanted, seed)
    homes = {program: f"{folder}/{drawn.seed}-{wanted.jobs}-{wanted.steps}-{program}"
             for program in ("nomad", "nomadd")}
    players = []
    for program, home in homes.items():
        if not os.path.exists(home + ".json"):
            shutil.rmtree(home, ignore_errors=True)
            players.append(sandbox.start(home, "--play", program, seed))
    if any([player.wait() for player in players]):
        sys.exit(f"compare: seed {seed} could not be played; the logs are in {folder}")
    theirs, ours = (json.loads(pathlib.Path(home + ".json").read_text()) for home in homes.values())
    return differences.report(drawn, theirs, ours)


def main():
    wanted = options()
    if wanted.play:
        return play(wanted)
    folder = os.path.abspath(wanted.records or tempfile.mkdtemp(prefix="compare-"))
    if sum(compare(wanted, seed, folder) for seed in wanted.seeds):
        sys.exit(f"compare: the records and logs are in {folder}")
    if not wanted.records:
        shutil.rmtree(folder)
