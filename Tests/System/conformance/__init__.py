"""Replays recordings of Nomad: `conformance api|metrics|tasks CORPUS`."""
import sys

from harness import sandbox

from . import api, metrics, tasks


def main():
    part = {"api": api, "metrics": metrics, "tasks": tasks}.get(sys.argv[1] if len(sys.argv) > 1 else "")
    if not part:
        return __doc__
    sandbox.COMMAND.append(sys.argv.pop(1))
    return part.main()
