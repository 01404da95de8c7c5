"""The steps of a test: scenarios that share its cluster. One that fails lets the others go on, and then fails the test.

    STEPS = Steps()

    @STEPS.add
    def a_job_runs(site): ...

    def test_jobs(options):
        in_turn(STEPS, Site(options))

Steps may also be a dictionary of functions by name. Each outcome is printed, and kept in the sandbox for the report.
"""
import concurrent.futures
import contextlib
import json
import pathlib
import re
import time
import traceback

from . import sandbox
from .expectations import Failure

# The pattern of --only, and the names of the steps so far. A process runs only one test.
only = ""
played, left_out, failed = [], [], []


class Steps(list):
    """The functions that are decorated with `add`, in the order of their file."""

    def add(self, step):
        self.append(step)
        return step


class Skip(Exception):
    """A step cannot check here what its name says."""


def skip_unless(condition, reason):
    if not condition:
        raise Skip(reason)


class Inapplicable(Exception):
    """A step belongs to another variant of its test, such as that for another engine, and is no step of this one."""


def applies_if(condition):
    if not condition:
        raise Inapplicable


def is_chosen(name):
    matches = bool(re.search(only, name))
    (played if matches else left_out).append(name)
    return matches


def in_turn(steps, *arguments):
    for name, step in by_name(steps).items():
        play(name, step, arguments)


def side_by_side(steps, *arguments, at_once=100):
    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        list(pool.map(lambda each: play(*each, arguments), by_name(steps).items()))


def by_name(steps):
    named = steps if isinstance(steps, dict) else {step.__name__: step for step in steps}
    if len(named) < len(steps):
        raise ValueError(f"two of these steps have the same name: {steps}")
    return named


def play(name, step, arguments):
    if is_chosen(name):
        # `reported` notes the failure, which fails the test at its end.
        with contextlib.suppress(Exception), reported(name):
            step(*arguments)


@contextlib.contextmanager
def reported(name):
    """Records the outcome of a block as that of a step. A failure is raised again, and a skip ends only the block."""
    start = time.monotonic()
    try:
        yield
    except Inapplicable:
        pass
    except Skip as skip:
        record(name, "skipped", str(skip))
    except Exception as error:
        failed.append(name)
        places = "".join(traceback.format_tb(error.__traceback__)[1:]).rstrip()
        reason = str(error) if isinstance(error, Failure) else repr(error)
        # A command names itself first, and its error last.
        shown = reason if len(reason) < 2000 else f"{reason[:500]}\n...\n{reason[-1500:]}"
        record(name, "failed", f"{shown}\n{places}", time.monotonic() - start)
        raise
    else:
        record(name, "passed", seconds=time.monotonic() - start)


def passed(name, details=""):
    """Records what a test without separate steps has shown so far."""
    record(name, "passed", details)


def record(name, outcome, details="", seconds=0):
    label = {"passed": "ok", "skipped": "skipped", "failed": "FAILED"}[outcome]
    duration = f" ({seconds:.0f} s)" if seconds else ""
    # One write each, because steps end side by side.
    print(f"{label:7} {name}{duration}{details and ': '}{details}\n", end="")
    with open(f"{sandbox.HOME}/steps.jsonl", "ab", buffering=0) as file:
        file.write(json.dumps(dict(step=name, outcome=outcome, details=details, seconds=seconds)).encode() + b"\n")


def recorded(home):
    """What `record` has kept in that sandbox. A test that was killed may have left half a line."""
    file = pathlib.Path(home, "steps.jsonl")
    return [json.loads(line) for line in file.read_text().split("\n")[:-1]] if file.exists() else []
