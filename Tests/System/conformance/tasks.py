"""Replays what Nomad did with Docker and exec tasks on nomadd, and starts the public job files.

Everything runs in namespaces of its own, with a Docker engine of its own. Needs root and Debian's packages docker.io,
containernetworking-plugins and busybox-static. Each module of task_replay says what it compares.
"""
import argparse
import fnmatch
import os
import pathlib
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

from harness import sandbox
from workloads.machine import Machine

from .task_replay import containers, job_files, known, lives, processes

PARTS = {"docker.jsonl": containers, "docker-life.jsonl": lives, "exec.jsonl": processes, "jobs": job_files}
# A few cases of each kind, none of which depends on the speed of the machine.
SHORT = ["smallest", "image-absent-pulled", "auth", "ports-dynamic-to", "volumes-relative", "mount-bind", "host-volume",
         "cap-drop", "dns-group", "template-env", "working-directory-and-user", "cap-add-refused", "exit-code",
         *lives.STEADY]


def options():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("corpus", type=pathlib.Path, help="directory of the corpus")
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad")
    parser.add_argument("--engine", default="dockerd", help="the program dockerd or podman")
    parser.add_argument("--only", metavar="NAME", action="append",
                        help=f"one of {', '.join(PARTS)}, or the name of a case (with wildcards); can be repeated")
    parser.add_argument("--short", action="store_const", const=SHORT, dest="only", help="only a few cases of each kind")
    return parser.parse_args()


def replay(machine, path, part, cases):
    """Returns the number of unknown differences."""
    player = part.Player(machine, path)

    def play(case):
        try:
            return player.play(case)
        except Exception as error:
            return [f"the replay failed: {error!r}"]

    # Podman starts several programs for each request, and gets through fewer at a time.
    with ThreadPoolExecutor(min(part.AT_ONCE, 4) if machine.engine.is_podman else part.AT_ONCE) as pool:
        results = {case["name"]: lines for case, lines in zip(cases, pool.map(play, cases)) if lines}
    player.close()
    print(f"{path.name}: {len(cases) - len(results)} of {len(cases)} agree")
    reasons = {name: known.reason(path.name, name, lines, machine.engine.is_podman)
               for name, lines in sorted(results.items())}
    for name, reason in reasons.items():
        print(f"  {name}:", reason or "\n      ".join(["NOT KNOWN", *results[name]]))
    sys.stdout.flush()
    return sum(not reason for reason in reasons.values())


def main():
    wanted = options()
    sandbox.enter()
    # Tasks inherit the agent's environment.
    vault = shutil.which("vault")
    os.environ.clear()
    os.environ["PATH"] = "/usr/sbin:/usr/bin:/sbin:/bin" + (f":{os.path.dirname(vault)}" if vault else "")
    machine = Machine([os.path.abspath(f"{wanted.bin}/nomadd")], engine=wanted.engine)
    counts = []
    for name, part in PARTS.items():
        cases = [case for case in part.cases(wanted.corpus / name)
                 if any(only == name or fnmatch.fnmatch(case["name"], only) for only in wanted.only or "*")]
        if cases:
            counts.append(replay(machine, wanted.corpus / name, part, cases))
    return int(any(counts)) if counts else "no case has that name"
