"""The steps of a test: scenarios that share its cluster. One that fails lets the others go on, and then fails the test.

Steps are a list of functions, which are called with `arguments`, or a dictionary of them by name.
"""
import concurrent.futures
import re
import time
import traceback

from .expectations import Failure

# The pattern of --only, and the names of the steps so far. A process runs only one test.
only = ""
played, left_out, failed = [], [], []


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
    if not is_chosen(name):
        return
    start = time.monotonic()
    try:
        step(*arguments)
        print(f"ok      {name} ({time.monotonic() - start:.0f} s)\n", end="")
    except Exception as error:
        failed.append(name)
        places = "".join(traceback.format_tb(error.__traceback__)[1:])
        reason = str(error) if isinstance(error, Failure) else repr(error)
        print(f"FAILED  {name}: {reason[:2000]}\n{places}", end="")
