"""Runs each test in a sandbox of its own, several side by side. See docs/internals/testing.md.

The pytest that you start only selects and reports. For each test it starts another pytest in new namespaces, which
runs that one test. So no test cleans up, and scenarios that share a cluster are the steps of one test.
"""
import concurrent.futures
import json
import math
import os
import pathlib
import resource
import shutil
import subprocess
import time
import types

import pytest

from harness import host, peers, sandbox, steps, turns

CORPUS = os.environ.get("CORPUS") or None
# The options that tests can read from the fixture `options`.
OPTIONS = {
    "bin": dict(type=os.path.abspath, default=str(sandbox.ROOT / ".build/dist"), help="the directory of our programs"),
    "old-bin": dict(type=os.path.abspath, help="the directory of the programs that old_version upgrades from"),
    "peer": dict(action="append", default=[], metavar="NAME=PATH", help="use this program, as in nomad=/opt/nomad"),
    "engine": dict(choices=peers.ENGINES, default="docker", help="for the tests that do not name their engines"),
    "only": dict(default="", metavar="PATTERN", help="of the steps that share a cluster, play only these"),
    "seed": dict(type=int, default=1, help="for torture, damage and drill"),
    "rounds": dict(nargs="+", metavar="NUMBER", help="for torture and compare"),
    "minutes": dict(type=int, default=120, help="for soak"),
    "size": dict(action="append", default=[], metavar="NAME=VALUE", help="for load and unattended, as in clients=10"),
    "corpus": dict(type=os.path.abspath, default=CORPUS, help="the directory with recordings of Nomad"),
    "output": dict(type=os.path.abspath, help="a directory for what page, compare and load keep"),
    "details": dict(action="store_true", help="let authorisation list every cell that is not equal"),
    "write-docs": dict(action="store_true", help="let the tests that generate pages or charts write them"),
}

# This is a program, which runs as a task.
collect_ignore = ["data/csi/plugin.py"]


def pytest_addoption(parser):
    group = parser.getgroup("nomadd")
    group.addoption("--jobs", type=int, default=4, help="how many tests run side by side; with -s only one")
    group.addoption("--slice", type=int, choices=range(1, turns.SLICES + 1), help="only the core and this slice")
    group.addoption("--last-start", type=float, default=math.inf, metavar="SECONDS",
                    help="after this time, start only tests of the core, and report the others as left out")
    group.addoption("--shuffle", default="", metavar="TEXT", help="decides the order of the short tests")
    group.addoption("--keep", action="store_true", help="also keep the logs of tests that pass")
    for name, details in OPTIONS.items():
        group.addoption(f"--{name}", **details)


def pytest_configure(config):
    vars(config.option).update(json.loads(os.environ.pop("NOMADD_TEST_OPTIONS", "{}")))
    peers.chosen.update(each.split("=", 1) for each in config.option.peer)
    steps.only = config.option.only


def shared_options(config):
    return {name: config.getoption(name) for name in (each.replace("-", "_") for each in OPTIONS)}


def peers_of(item):
    return [name for mark in item.iter_markers("peers") for name in mark.args]


# What is selected.

def pytest_generate_tests(metafunc):
    if mark := metafunc.definition.get_closest_marker("rounds"):
        metafunc.parametrize("number", metafunc.config.option.rounds or map(str, range(1, mark.args[0] + 1)))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    # By its name, because pytest 7 finds no test of an __init__.py by its ID.
    if sandbox.HOME:
        items[:] = [item for item in items if item.name == config.option.test]
    chosen = [item for item in items if not turns.has(item, "manual")] or items
    if config.option.slice:
        chosen = turns.in_slice(chosen, config.option.slice)
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = turns.in_order(chosen, config.option.shuffle)


# Outside the sandboxes.

def run_in_sandbox(item, running, played):
    """Returns the outcome and its explanation. `running` gets the process, and `played` the records of its steps.

    The test gets the property `processor`, in seconds.
    """
    option = item.config.option
    if os.geteuid() and (item.get_closest_marker("root") or item.get_closest_marker("docker")):
        return "skipped", "it needs root"
    if item.get_closest_marker("docker") and not shutil.which("dockerd"):
        return "skipped", "it needs Docker, which `scripts/deps.sh checks` installs"
    try:
        # A sandbox has no network.
        for name in peers_of(item):
            peers.path(name)
    except subprocess.CalledProcessError as error:
        return "skipped" if error.returncode == peers.UNAVAILABLE else "failed", error.stderr.strip()

    limit = None if item.get_closest_marker("manual") else max(1500, 180 * turns.minutes(item))
    # Debian's Python is the one that has Selenium. Shortly before the limit, it prints where each thread is.
    words = ["/usr/bin/python3", "-um", "pytest", "-qqs", "-rN", item.path,
             "-o", f"faulthandler_timeout={limit - 30 if limit else 0}"]
    home, given = sandbox.make_home(), shared_options(item.config) | {"test": item.name}
    process = sandbox.start(home, words, {"NOMADD_TEST_OPTIONS": json.dumps(given)},
                            stdin=subprocess.DEVNULL, stdout=None if option.capture == "no" else subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True, errors="replace")
    running.append(process)
    try:
        output = process.communicate(timeout=limit)[0] or ""
    except subprocess.TimeoutExpired:
        process.kill()
        output = f"{process.communicate()[0] or ''}\nIt has not ended within {limit} s.\n"
    if (group := sandbox.control_group(home)) and os.path.exists(group):
        subprocess.run(["find", group, "-type", "d", "-delete"])
    pathlib.Path(home, "test.log").write_text(f"{item.nodeid}\n{output}")
    played += steps.recorded(home)
    if (used := pathlib.Path(home, "processor-seconds")).exists():
        item.user_properties.append(("processor", float(used.read_text() or 0)))
    if process.returncode:
        return "failed", f"{output}The logs are in {home}"
    skip = pathlib.Path(home, "skipped")
    result = ("skipped", skip.read_text()) if skip.exists() else ("passed", None)
    if option.keep:
        item.config.get_terminal_writer().line(f"\nThe logs of {item.nodeid} are in {home}")
    else:
        shutil.rmtree(home)
    return result


def report(item, outcome, details, seconds, step=None):
    """Reports a test, or one of its steps as a test case of its own, which has the property `step`."""
    suffix, properties = (f" {step}", [("step", step)]) if step else ("", item.user_properties)
    name, location = item.nodeid + suffix, (*item.location[:2], item.location[2] + suffix)
    explanation = {"failed": details, "skipped": (str(item.path), location[1] + 1, details)}.get(outcome)
    item.ihook.pytest_runtest_logstart(nodeid=name, location=location)
    for each in (pytest.TestReport(name, location, {}, outcome, explanation, "call", duration=seconds),
                 pytest.TestReport(name, location, {}, "passed", None, "teardown", user_properties=properties)):
        item.ihook.pytest_runtest_logreport(report=each)
    item.ihook.pytest_runtest_logfinish(nodeid=name, location=location)


def take_turns(items, start, lanes, last_start):
    """Starts each test when it has a lane, and yields the results of the futures that `start` returns."""
    waiting, started = list(items), {}
    while waiting or started:
        for item in list(waiting):
            if turns.is_too_late(item, last_start - time.monotonic()):
                waiting.remove(item)
                yield item, [], "skipped", "left out, because the run is late", 0
            elif turns.fits(item, started.values(), lanes):
                waiting.remove(item)
                started[start(item)] = item
        for future in concurrent.futures.wait(started, return_when=concurrent.futures.FIRST_COMPLETED).done:
            del started[future]
            yield future.result()


def pytest_runtestloop(session):
    option, running = session.config.option, []
    if sandbox.HOME or option.collectonly or session.testsfailed:
        return None
    if not os.access(f"{option.bin}/nomadd", os.X_OK):
        raise pytest.UsageError(f"there is no {option.bin}/nomadd; run `make release`, or name a directory with --bin")

    def run(item):
        start, played = time.monotonic(), []
        try:
            result = run_in_sandbox(item, running, played)
        except OSError as error:
            result = "failed", f"Its sandbox could not be made or removed: {error}"
        return item, played, *result, time.monotonic() - start

    lanes = 1 if option.capture == "no" else option.jobs
    pool = concurrent.futures.ThreadPoolExecutor(lanes)
    try:
        for item, played, *result in take_turns(session.items, lambda item: pool.submit(run, item), lanes,
                                                time.monotonic() + option.last_start):
            session.testscollected += len(played)
            for step in played:
                report(item, **step)
            report(item, *result)
            if session.shouldfail:
                raise session.Failed(session.shouldfail)
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        for process in running:
            process.kill()
    return True


def pytest_terminal_summary(terminalreporter):
    """For .ci/run. What still runs when its sandbox ends is in nobody's account of children."""
    teardowns = terminalreporter.stats.get("", [])
    used = sum(dict(getattr(each, "user_properties", [])).get("processor", 0) for each in teardowns)
    if used:
        counted = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        terminalreporter.line(f"Further processor time: {max(0, used - counted):.0f} s")


# Inside a sandbox.

def pytest_sessionfinish():
    if sandbox.HOME:
        pathlib.Path(sandbox.HOME, "processor-seconds").write_text(f"{sandbox.processor_seconds():.1f}")


def pytest_runtest_logreport(report):
    if sandbox.HOME and report.skipped:
        pathlib.Path(sandbox.HOME, "skipped").write_text(report.longrepr[2].removeprefix("Skipped: "))


@pytest.fixture(autouse=True)
def verdict_of_steps():
    """A step that fails lets the others go on, and fails its test here."""
    yield
    if steps.failed:
        pytest.fail(f"these steps have failed: {', '.join(steps.failed)}", pytrace=False)
    if steps.left_out and not steps.played:
        pytest.skip(f"no step matches {steps.only!r}")
    if {step["outcome"] for step in steps.recorded(sandbox.HOME)} == {"skipped"}:
        pytest.skip("all of its steps were skipped")


@pytest.fixture
def engine(pytestconfig):
    """The name of the container engine, unless `marks.engines` gives it."""
    return pytestconfig.option.engine


@pytest.fixture
def options(request, engine):
    """`OPTIONS`, and the paths of programs: `nomadd`, our `cli`, the `engine`, and each peer under its name.

    `nomad` is HashiCorp's program. It is None unless the test asks for that peer, or --peer names it.
    """
    values = shared_options(request.config) | {"nomad": None}
    values |= {name: peers.path(name) for name in [*peers.chosen, *peers_of(request.node)]}
    values |= {"nomadd": f"{values['bin']}/nomadd", "cli": f"{values['bin']}/nomad", "engine": peers.path(engine)}
    return types.SimpleNamespace(**values)


@pytest.fixture
def package(options):
    """Installs the package in the sandbox, for the machines of `harness.host`."""
    host.prepare(options.bin)


@pytest.fixture
def corpus(options):
    if not options.corpus:
        pytest.skip("name the directory with recordings of Nomad in CORPUS, or with --corpus")
    return pathlib.Path(options.corpus)
