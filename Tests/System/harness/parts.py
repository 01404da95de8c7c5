"""Runs the parts of a suite side by side, each in a sandbox with the package of `host`."""
import argparse
import concurrent.futures
import os
import shutil
import subprocess
import tempfile
import time

from . import host, sandbox


def run_parts(description, parts):
    """`parts` are functions without arguments, whose docstrings say what they show. Returns the exit status."""
    by_name = {part.__name__: part for part in parts}
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad")
    parser.add_argument("--former", help="the same for an earlier version, from which clusters are upgraded")
    parser.add_argument("--part", action="append", choices=by_name, help="run only this one; repeatable")
    parser.add_argument("--jobs", type=int, default=3, help="how many parts run at once")
    parser.add_argument("--keep", action="store_true", help="keep the logs of parts that pass")
    parser.add_argument("--inside", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        host.prepare(os.path.abspath(options.bin), options.former and os.path.abspath(options.former))
        return by_name[options.inside]()

    def run(name):
        home, start = tempfile.mkdtemp(prefix="nomadd-test-"), time.monotonic()
        process = sandbox.start(home, "--inside", name, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        output = process.communicate()[0]
        summary = f"{time.monotonic() - start:4.0f} s  {name}: {by_name[name].__doc__.splitlines()[0]}"
        if process.returncode:
            print(f"FAILED {summary}\n{output}the logs are in {home}", flush=True)
        else:
            print(f"passed {summary}", flush=True)
            if not options.keep:
                shutil.rmtree(home)
        return process.returncode

    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        return int(any(list(pool.map(run, options.part or by_name))))
