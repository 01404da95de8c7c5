"""The suite itself: no check is left out in silence, and the report names each with its true outcome."""
import ast
import os
import pathlib
import shutil
import subprocess
import sys
import xml.etree.ElementTree

from harness import expect, expect_in, marks, sandbox, turns

pytestmark = marks.core

SUITE = pathlib.Path(__file__).parent
SAMPLE = """
from harness import Steps, applies_if, expect, in_turn, skip_unless
STEPS = Steps()
UNREAD = Steps()
@STEPS.add
def fails(): expect(1, 2)
@STEPS.add
def skips(): skip_unless(False, "it cannot")
@STEPS.add
def passes(): pass
@STEPS.add
def is_for_another_engine(): applies_if(False)
def forgotten(): pass
def test_all(): in_turn(STEPS)
def test_nothing(): in_turn([skips])
"""
LATE = """
import subprocess, time
from harness import marks
@marks.core
def test_core():
    busy = "import time\\nwhile time.process_time() < 2: pass\\nprint(flush=True)\\ntime.sleep(999)"
    subprocess.Popen(["python3", "-c", busy], stdout=subprocess.PIPE).stdout.readline()
def test_rotating(): pass
"""


def is_collected(function):
    """Whether pytest or a decorator takes care that it runs."""
    decorators = [ast.unparse(each) for each in function.decorator_list]
    return function.name.startswith(("test_", "pytest_")) or any(
        each.endswith(".add") or each.startswith("pytest.fixture") or each == "breakage" for each in decorators)


def definitions(tree):
    """The functions and collections of steps that run only if something names them."""
    for parent in ast.walk(tree):
        for node in parent.body if isinstance(parent, (ast.Module, ast.FunctionDef)) else []:
            if isinstance(node, ast.FunctionDef) and not is_collected(node):
                yield node.name
            elif isinstance(node, ast.Assign) and ast.unparse(node.value) == "Steps()":
                yield node.targets[0].id


def uses(module, tree):
    """Pairs of a module's name and a name in it. Adding to a collection is no use of it."""
    added_to = {node.value for node in ast.walk(tree) if isinstance(node, ast.Attribute) and node.attr == "add"}
    for node in ast.walk(tree):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load) and node not in added_to:
            yield module, node.id
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            yield node.value.id, node.attr
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield from ((node.module.split(".")[-1], each.name) for each in node.names)


def unused(files):
    trees = [(path.parent.name if path.stem == "__init__" else path.stem, ast.parse(text)) for path, text in files]
    used = {pair for module, tree in trees for pair in uses(module, tree)}
    # A module that is itself a `part` of a test has its functions called under that name.
    return [f"{module}.{name}" for module, tree in trees for name in definitions(tree)
            if used.isdisjoint({(module, name), ("part", name)})]


def test_every_check_is_run():
    expect(unused([(pathlib.Path("sample.py"), SAMPLE)]), ["sample.UNREAD", "sample.forgotten"])
    expect(unused((path, path.read_text()) for path in SUITE.rglob("*.py")), [])


def outside_pytest(folder, *words):
    outside = os.environ | {"NOMADD_SANDBOX": "", "TMPDIR": sandbox.HOME}
    return subprocess.run([sys.executable, "-m", "pytest", *words], cwd=folder, env=outside, stdout=subprocess.PIPE,
                          text=True)


def play(sample, status, *words):
    """Runs a module with this text in a copy of the suite, and returns the test cases of its report by name."""
    copy = pathlib.Path(shutil.copytree(SUITE, f"{sandbox.HOME}/Tests/Clusters"))
    (copy / "sample.py").write_text(sample)
    result = outside_pytest(copy, "sample.py", "--junit-xml", "report.xml", *words)
    print(result.stdout)
    expect(result.returncode, status)
    return {case.get("name"): case for case in xml.etree.ElementTree.parse(copy / "report.xml").iter("testcase")}


def outcomes(cases):
    return {name: [each.tag for each in case if each.tag != "properties"] for name, case in cases.items()}


def test_the_report_names_every_step(options):
    expect(outcomes(play(SAMPLE, 1, "--bin", options.bin)), {
        "test_all": ["failure"], "test_all fails": ["failure"], "test_all skips": ["skipped"], "test_all passes": [],
        "test_nothing": ["skipped"], "test_nothing skips": ["skipped"]})


def test_a_late_run_has_only_the_core_and_counts_what_it_leaves_running(options):
    cases = play(LATE, 0, "--bin", options.bin, "--last-start=-1")
    expect(outcomes(cases), {"test_core": [], "test_rotating": ["skipped"]})
    expect_in(cases["test_rotating"].find("skipped").get("message"), "left out")
    expect(float(cases["test_core"].find("properties/property[@name='processor']").get("value")) >= 2, True)


def collected(*words):
    result = outside_pytest(SUITE, "--collect-only", "-q", *words)
    expect(result.returncode, 0)
    return [line for line in result.stdout.splitlines() if "::" in line]


def test_six_slices_have_every_test():
    everything, core = collected(), collected("-m", "core")
    slices = [collected(f"--slice={number}", f"--shuffle={number}") for number in range(1, 7)]
    expect(sorted(everything), sorted(core + [name for names in slices for name in names if name not in core]))
    expect([set(core) - set(names) for names in slices], [set()] * 6)
    # A late run leaves out the last ones.
    expect(collected("--slice=1", "--shuffle=other")[-10:] == slices[0][-10:], False)


class Item:
    """What `turns` needs of a test."""

    def __init__(self, *marks):
        self.get_closest_marker = {mark.name: mark for mark in marks}.get


def test_few_heavy_tests_run_at_once_and_few_beside_one_that_measures():
    light, heavy, measuring = Item(), Item(marks.docker), Item(marks.measures)
    expect([turns.fits(each, [heavy] * 4, 8) for each in (light, heavy, measuring)], [True, False, False])
    expect([turns.fits(light, [light] * count, 8) for count in (7, 8)], [True, False])
    expect([turns.fits(light, [measuring] + [light] * count, 8) for count in (2, 3)], [True, False])
    alone = Item(marks.alone)
    expect([turns.fits(*each, 8) for each in ((alone, []), (alone, [light]), (light, [alone]))], [True, False, False])
    expect([turns.is_too_late(Item(marks.lasts(minutes)), 60) for minutes in (3, 20)], [False, True])
