"""Runs a command beside a fresh development agent: `with-agent NOMADD NODE_NAME COMMAND...`."""
import os
import subprocess
import sys

from harness import Agent, sandbox, wait


def start(program, name):
    """Starts the agent on the usual ports of loopback, and waits until it can run tasks."""
    os.environ["TMPDIR"] = sandbox.enter()
    agent = Agent([program, "-dev"], name, "127.0.0.1", 'plugin "raw_exec" { config { enabled = true } }').start()
    wait("the node", lambda: any(
        node["Status"] == "ready" and "raw_exec" in (node["Drivers"] or {}) for node in agent.ask("nodes")))


def main():
    if len(sys.argv) < 4:
        return __doc__
    start(*sys.argv[1:3])
    return subprocess.call(sys.argv[3:])
