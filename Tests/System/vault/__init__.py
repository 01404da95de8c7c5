"""Tasks get tokens and secrets from a real Vault: on nomadd, on Nomad, and in regions of both.

`jobs` runs the same job files in every region. `better` is what only nomadd's clients do. `corpus` renders the recorded
templates that need Vault. `speed` starts 100 tasks that each read a secret, on nomadd and then on Nomad.
"""
import argparse
import os
import pathlib
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

from harness import Failure, sandbox
from harness.vault import Vault

from . import better, corpus, jobs
from .region import Region

# Who is the server, and who the client.
REGIONS = {"nomadd": (0, 0), "nomad": (1, 1), "nomad-server": (1, 0), "nomad-client": (0, 1)}
SPEED_TASKS = 100


def options():
    parser = argparse.ArgumentParser(prog="vault", description=__doc__)
    parser.add_argument("--bin", metavar="DIR", default=".build/dist", help="directory of nomadd")
    parser.add_argument("--vault", metavar="PATH", default=shutil.which("vault") or shutil.which("bao"))
    parser.add_argument("--nomad", metavar="PATH", help="HashiCorp's program; with it, all regions are run")
    parser.add_argument("--corpus", metavar="FILE", default=sandbox.ROOT / "Tests/Templates/Corpus/templates.jsonl")
    parser.add_argument("--region", choices=REGIONS, action="append")
    parser.add_argument("--part", choices=["jobs", "better", "corpus", "speed"], action="append",
                        help="default: all but speed")
    parser.add_argument("--plain", action="store_true", help="without ACLs, and without TLS to Vault")
    parser.add_argument("--inside", choices=REGIONS, help=argparse.SUPPRESS)
    wanted = parser.parse_args()
    wanted.part = wanted.part or ["jobs", "better", "corpus"]
    if not wanted.nomad and set(wanted.region or []) - {"nomadd"}:
        parser.error("this region needs --nomad")
    return wanted


def play(cases, region):
    """Runs cases side by side, and returns how many have failed."""
    def attempt(case):
        try:
            case(region)
        except Failure as failure:
            print(f"  FAILED: {case.__name__}: {failure}", flush=True)
            return 1
        print(f"  ok: {case.__name__.replace('_', ' ')}", flush=True)
        return 0

    with ThreadPoolExecutor(len(cases)) as pool:
        return sum(pool.map(attempt, cases))


def measure(region):
    """Seconds from the registration until the last task has written the secret that it has read."""
    for number in range(SPEED_TASKS):
        region.vault.ask(f"secret/data/speed/{number}", {"data": {"v": f"value {number}"}})
    source = '{{ (secret (print "secret/data/speed/" (env "NOMAD_ALLOC_INDEX"))).Data.data.v }}'
    job = region.parse("speed", "vault {}\n" + jobs.template(source, "secrets/v"), "cat secrets/v", count=SPEED_TASKS)
    start, seen = time.monotonic(), {}
    region.server.ask("jobs", {"Job": job})
    while len(seen) < SPEED_TASKS:
        if time.monotonic() > start + 300:
            raise Failure(f"only {len(seen)} tasks have started")
        time.sleep(0.02)
        for folder in set(region.client.data.glob("alloc/*")) - seen.keys():
            log = folder / "alloc/logs/t.stdout.0"
            if log.exists() and (text := log.read_text()):
                seen[folder] = text
    if set(seen.values()) != {f"value {number}" for number in range(SPEED_TASKS)}:
        raise Failure("tasks have read the wrong secrets")
    return time.monotonic() - start


def inside(wanted):
    programs = [[os.path.abspath(f"{wanted.bin}/nomadd")], [os.path.abspath(wanted.nomad or ""), "agent"]]
    server, client = REGIONS[wanted.inside]
    vault = Vault(wanted.vault)
    region = Region(programs[server], programs[client], vault, is_secure=not wanted.plain)
    if "speed" in wanted.part:
        pathlib.Path(os.environ["NOMADD_RESULT"]).write_text(str(measure(region)))
        return 0
    cases = (jobs.CASES if "jobs" in wanted.part else []) + ([corpus.case(wanted.corpus)] * ("corpus" in wanted.part))
    if "better" not in wanted.part or client:
        return min(1, play(cases, region)) if cases else 0
    # With ACLs, Nomad's servers do not show a client the queue of restarts.
    together = better.CASES + [better.restarts_obey_update] * (not server or wanted.plain)
    return min(1, play(cases + together, region) + sum(play([case], region) for case in better.IN_TURN))


def compare_speed(wanted):
    seconds = {}
    result = pathlib.Path(os.environ.setdefault("NOMADD_RESULT", f"/tmp/nomadd-vault-speed-{os.getpid()}"))
    for name in ["nomadd", "nomad"][:2 if wanted.nomad else 1]:
        if sandbox.run("--inside", name):
            return 1
        seconds[name] = float(result.read_text())
        result.unlink()
        print(f"{name}: {SPEED_TASKS} tasks have read their secrets after {seconds[name]:.2f} s", flush=True)
    if not wanted.nomad:
        return 0
    print(f"nomadd is {seconds['nomad'] / seconds['nomadd']:.1f} times as fast; the target is 5")
    return int(seconds["nomad"] < 5 * seconds["nomadd"])


def main():
    wanted = options()
    if wanted.inside:
        return inside(wanted)
    if not wanted.vault:
        print("Skipped: there is no vault program; install it, for example from conda-forge, or pass --vault.")
        return sandbox.SKIPPED
    if "speed" in wanted.part:
        return compare_speed(wanted)
    status = 0
    for name in wanted.region or (REGIONS if wanted.nomad else ["nomadd"]):
        print(f"region {name}:", flush=True)
        status |= sandbox.run("--inside", name)
    return status
