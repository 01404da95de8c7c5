"""For scripts: runs a command in a sandbox, beside a fresh development agent.

    python3 Tests/Clusters/with_agent.py [--acl] NOMADD NODE_NAME COMMAND...
"""
import os
import shutil
import subprocess
import sys

from harness import Agent, sandbox, wait


def start(program, name, has_acls=False):
    """Starts the agent on the usual ports of loopback, and waits until it can run tasks.

    With ACLs it only waits for a leader: the first token is left to the command.
    """
    os.environ["TMPDIR"] = sandbox.HOME
    settings = 'plugin "raw_exec" { config { enabled = true } }' + ("\nacl { enabled = true }" if has_acls else "")
    agent = Agent([program, "-dev"], name, "127.0.0.1", settings).start()
    if has_acls:
        return wait("a leader", lambda: agent.ask("status/leader"))
    return wait("the node", lambda: any(
        node["Status"] == "ready" and "raw_exec" in (node["Drivers"] or {}) for node in agent.ask("nodes")))


def main():
    has_acls = sys.argv[1:2] == ["--acl"]
    words = sys.argv[1 + has_acls:]
    if len(words) < 3:
        return __doc__
    if sandbox.HOME:
        start(*words[:2], has_acls)
        return subprocess.call(words[2:])
    home = sandbox.make_home()
    if sandbox.start(home, [sys.executable, *sys.argv]).wait():
        return f"The logs are in {home}"
    shutil.rmtree(home)


if __name__ == "__main__":
    sys.exit(main())
