"""The suite itself: no check is left out in silence, and the report names each with its true outcome."""
import ast
import os
import pathlib
import shutil
import subprocess
import sys
import xml.etree.ElementTree

from harness import expect, sandbox

SUITE = pathlib.Path(__file__).parent
SAMPLE = """
from harness import Steps, expect, in_turn, skip_unless
STEPS = Steps()
UNREAD = Steps()
@STEPS.add
def fails(): expect(1, 2)
@STEPS.add
def skips(): skip_unless(False, "it cannot")
@STEPS.add
def passes(): pass
def forgotten(): pass
def test_all(): in_turn(STEPS)
def test_nothing(): in_turn([skips])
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


def test_the_report_names_every_step(options):
    copy = pathlib.Path(shutil.copytree(SUITE, f"{sandbox.HOME}/Tests/Clusters"))
    (copy / "sample.py").write_text(SAMPLE)
    words = [sys.executable, "-m", "pytest", "sample.py", "--bin", options.bin, "--junit-xml", "report.xml"]
    outside = os.environ | {"NOMADD_SANDBOX": "", "TMPDIR": sandbox.HOME}
    expect(subprocess.run(words, cwd=copy, env=outside).returncode, 1)
    cases = xml.etree.ElementTree.parse(copy / "report.xml").iter("testcase")
    expect({case.get("name"): [each.tag for each in case if each.tag != "properties"] for case in cases}, {
        "test_all": ["failure"], "test_all fails": ["failure"], "test_all skips": ["skipped"], "test_all passes": [],
        "test_nothing": ["skipped"], "test_nothing skips": ["skipped"]})
