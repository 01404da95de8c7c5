"""System tests: real agents in namespaces of their own. Run `python3 Tests/System SUITE [OPTION...]`.

A suite is a module or package in this folder with a function `main` that returns an exit status. All use `harness`.
"""
import importlib
import pathlib
import pkgutil
import sys

sys.dont_write_bytecode = True


def main():
    folder = str(pathlib.Path(__file__).parent)
    suites = [module.name for module in pkgutil.iter_modules([folder]) if module.name not in ("__main__", "harness")]
    name = sys.argv.pop(1).replace("-", "_") if len(sys.argv) > 1 else ""
    if name not in suites:
        summaries = (f"  {each:14} {importlib.import_module(each).__doc__.splitlines()[0]}" for each in suites)
        return "\n".join(["usage: python3 Tests/System SUITE [--help]", *summaries])
    harness = importlib.import_module("harness")
    harness.sandbox.COMMAND.extend([sys.executable, "-u", folder, name])
    try:
        return importlib.import_module(name).main()
    except harness.Failure as failure:
        return f"FAILED: {failure}"


sys.exit(main())
