"""Services, checks and templates with a real Consul, judged by Consul's own view.

`verdicts`: Consul's word decides deployments, restarts and the overview. `restarts`: either side goes away and comes
back. `finding`: each way to name a Consul. `changes`: updates in place. `no-output`: Consul discards the output of
checks. `catalog`: Consul's agent has no server. `compare` needs --nomad, and `upgrade` needs --former.
"""
import argparse
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

from harness import sandbox

from . import catalog, changes, finding, restarts, verdicts

PARTS = {"verdicts": verdicts.run, "restarts": restarts.run, "finding": finding.run, "compare": verdicts.compare,
         "changes": changes.run, "no-output": changes.run_without_output, "upgrade": restarts.upgrade,
         "catalog": catalog.run}


def options():
    parser = argparse.ArgumentParser(prog="consul", description=__doc__)
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of nomadd")
    parser.add_argument("--consul", metavar="PATH", default=shutil.which("consul"))
    parser.add_argument("--nomad", metavar="PATH", help="HashiCorp's program, to compare a rolling update with")
    parser.add_argument("--former", metavar="DIR", help="directory of an earlier nomadd, to upgrade from")
    parser.add_argument("--part", choices=PARTS, action="append", help="default: all that can run")
    parser.add_argument("--inside", choices=PARTS, help=argparse.SUPPRESS)
    wanted = parser.parse_args()
    wanted.nomadd = os.path.abspath(f"{wanted.bin}/nomadd")
    lacking = ["compare"] * (not wanted.nomad) + ["upgrade"] * (not wanted.former)
    if set(wanted.part or []) & set(lacking):
        parser.error("the part compare needs --nomad, and upgrade needs --former")
    wanted.part = wanted.part or [name for name in PARTS if name not in lacking]
    return wanted


def play(name):
    home = tempfile.mkdtemp(prefix="nomadd-test-")
    process = sandbox.start(home, "--inside", name, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    output = process.communicate()[0]
    print(f"{name}:\n{output}" + (f"the logs are in {home}\n" if process.returncode else ""), end="", flush=True)
    if not process.returncode:
        shutil.rmtree(home)
    return process.returncode


def main():
    wanted = options()
    if wanted.inside:
        return min(1, PARTS[wanted.inside](wanted))
    if not wanted.consul:
        print("Skipped: there is no consul program; install it, for example from conda-forge, or pass --consul.")
        return sandbox.SKIPPED
    with ThreadPoolExecutor(3) as pool:
        return int(any(list(pool.map(play, wanted.part))))
