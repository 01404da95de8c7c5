"""The drill: breaks one thing after another in a small production, and prints what the overview says, and when."""
import argparse
import os
import random
import re
import time

from harness import Failure, eventually, expect, sandbox
from harness.traffic import Traffic

from .rounds import ROUNDS
from .site import CHECK_INTERVAL, Site

# The aim for naming a cause, and for being green after its repair, in seconds.
AIM = 2 * CHECK_INTERVAL + 5
ROW = "{:27} {:>9} {:>8} {:>8}  {}"


def timed(attempt, patience):
    """Returns the seconds until `attempt` succeeds and its result, or None and its last failure."""
    began = time.monotonic()
    try:
        result = eventually(attempt, patience)
    except Failure as failure:
        return None, str(failure)
    return time.monotonic() - began, result


def play(site, name, patience):
    """Prints the row of one round, and returns its two times."""
    def cause():
        said = site.said()
        for text in said:
            if re.match(pattern, text):
                return text
        raise Failure(f"no {pattern!r} in {said}")

    with Traffic(site.url, pause=0.2, timeout=3) as traffic:
        steps = ROUNDS[name](site)
        pattern = next(steps)
        named, text = timed(cause, patience)
        next(steps, None)
        green, rest = timed(lambda: expect(site.said(), []), patience)
    times = ["never" if each is None else f"{each:.1f} s{'!' if each > AIM else ' '}" for each in (named, green)]
    lost = f"{len(traffic.failures)} of {traffic.count}"
    print(ROW.format(name, lost, *times, f"{text} {rest or ''}" if None in (named, green) else text[:200]))
    return named, green


def refresh(site):
    """A check that fails again within a minute counts as flapping, so each round gets new instances of the shop."""
    eventually(site.expect_calm, 180)
    for job in site.ask("jobs?prefix=backup"):
        site.ask(f"job/{job['ID']}?purge=true", method="DELETE")
    site.replace("web")
    eventually(site.expect_calm, 180)


def stay_quiet(site, seconds):
    end = time.monotonic() + seconds
    with Traffic(site.url, pause=0.2) as traffic:
        while time.monotonic() < end:
            expect(site.said(), [])
            time.sleep(0.5)
    expect(traffic.failures, [])
    print(f"In {seconds} quiet seconds the overview said nothing, and all {traffic.count} requests were answered.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default=sandbox.ROOT / ".build/debug", help="the folder with nomadd")
    for program in ("traefik", "postgres", "redis"):
        parser.add_argument(f"--{program}", required=True)
    parser.add_argument("--seed", type=int, default=1, help="decides the order of the rounds")
    parser.add_argument("--rounds", nargs="*", choices=ROUNDS, default=list(ROUNDS), metavar="ROUND")
    parser.add_argument("--patience", type=int, default=120, help="the seconds after which a round fails")
    parser.add_argument("--quiet", type=int, default=0, help="the seconds at the end in which nothing may be said")
    options = parser.parse_args()
    if os.geteuid():
        print("Skipped: the drill needs root.")
        return sandbox.SKIPPED
    sandbox.enter()
    names = random.Random(options.seed).sample(options.rounds, len(options.rounds))
    site = Site(options, has_engine=any(name.startswith("engine") for name in names))
    site.start()
    print(ROW.format(f"broken (seed {options.seed})", "lost", "named ", "green ", "said"))
    times = []
    for name in names:
        times.append(play(site, name, options.patience))
        refresh(site)
    failed = [name for name, pair in zip(names, times) if None in pair]
    late = sum(max(pair) > AIM for pair in times if None not in pair)
    print(f"{len(names)} rounds: {len(failed)} failed, and {late} took longer than the aim of {AIM} s (!).")
    if options.quiet:
        stay_quiet(site, options.quiet)
    return f"FAILED: {' '.join(failed)}" if failed else 0
