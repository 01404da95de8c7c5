"""Runs random jobs and operator actions on nomadd and on Nomad, and compares.

A seed draws jobs that combine features, and steps in which each job is acted on and a client may be drained or frozen.
Each program plays them on a cluster of its own, in namespaces of its own; this needs root. After each step has come to
rest, what has happened is recorded. The first difference of each job is printed, unless it is a deliberate one.

--rounds gives the seeds, or files of a `drawing.Script`. With --output, only what has no record there is played.
"""
import concurrent.futures
import json
import os
import pathlib
import shutil

from harness import expect, marks, sandbox
from peers.beside.hosts import Site

from . import differences, drawing
from .playing import ComparedCluster

JOBS, STEPS = 16, 7


def draw(seed):
    return drawing.Round(int(seed), JOBS, STEPS) if seed.isdigit() else drawing.Script(seed)


def play(program, seed, nomad, nomadd):
    return ComparedCluster(Site(program, nomad, nomadd), program == "nomad").play(draw(seed))


@marks.manual
@marks.root
@marks.peers("nomad")
@marks.rounds(1)
def test_same_work(options, number):
    seed = number if number.isdigit() else os.path.abspath(number)
    drawn = draw(seed)

    def record(program):
        home = f"{options.output or sandbox.HOME}/{drawn.seed}-{program}"
        if os.path.exists(f"{home}.json"):
            return json.loads(pathlib.Path(f"{home}.json").read_text())
        shutil.rmtree(home, ignore_errors=True)
        return sandbox.call(home, play, program, seed, options.nomad, options.nomadd)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        expect(differences.report(drawn, *pool.map(record, ("nomad", "nomadd"))), 0)
