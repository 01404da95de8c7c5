"""The drill: breaks one thing after another in a small production, and prints what the overview says, and when."""
import random
import re
import time

from harness import Failure, eventually, expect, marks, steps
from harness.traffic import Traffic

from .rounds import ROUNDS
from .site import CHECK_INTERVAL, Site

# The aim for naming a cause, and for being green after its repair, in seconds.
AIM = 2 * CHECK_INTERVAL + 5
# The seconds after which a round fails.
PATIENCE = 120
ROW = "{:27} {:>9} {:>8} {:>8}  {}"

pytestmark = [marks.docker, marks.peers("traefik", "postgres", "redis")]


def timed(attempt):
    """Returns the seconds until `attempt` succeeds and its result, or None and its last failure."""
    began = time.monotonic()
    try:
        result = eventually(attempt, PATIENCE)
    except Failure as failure:
        return None, str(failure)
    return time.monotonic() - began, result


def play(site, name):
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
        named, text = timed(cause)
        next(steps, None)
        green, rest = timed(lambda: expect(site.said(), []))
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


@marks.manual
def test_quiet(options):
    """A shop that nobody breaks is never reported."""
    site, seconds = Site(options, has_engine=True), 1800
    site.start()
    end = time.monotonic() + seconds
    with Traffic(site.url, pause=0.2) as traffic:
        while time.monotonic() < end:
            expect(site.said(), [])
            time.sleep(0.5)
    expect(traffic.failures, [])
    print(f"In {seconds} quiet seconds the overview said nothing, and all {traffic.count} requests were answered.")


@marks.lasts(15)
def test_drill(options):
    names = [name for name in ROUNDS if steps.is_chosen(name)]
    names = random.Random(options.seed).sample(names, len(names))
    site = Site(options, has_engine=any(name.startswith("engine") for name in names))
    site.start()
    print(ROW.format(f"broken (seed {options.seed})", "lost", "named ", "green ", "said"))
    times = []
    for name in names:
        times.append(play(site, name))
        if None in times[-1]:
            steps.record(name, "failed", "the overview has not named the trouble, or has not become green again")
        else:
            steps.passed(name)
        refresh(site)
    failed = [name for name, pair in zip(names, times) if None in pair]
    late = sum(max(pair) > AIM for pair in times if None not in pair)
    print(f"{len(names)} rounds: {len(failed)} failed, and {late} took longer than the aim of {AIM} s (!).")
    expect(failed, [])
