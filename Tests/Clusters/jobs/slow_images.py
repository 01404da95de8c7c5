"""Images that never arrive, from a stand-in for the engine: they hold up no other job, and end with their tasks."""
import http.server
import os
import pathlib
import socketserver
import threading
import time

from harness import eventually, expect, sandbox, wait
from monitoring.page.cluster import NODE, SERVER, agent, job_file, run, running


class Engine(http.server.BaseHTTPRequestHandler):
    """It has no image, and a pull lasts until the agent hangs up."""
    pulls = []

    def do_GET(self):
        self.send_response_only(404 if self.path.startswith("/images/") else 200)
        self.end_headers()
        self.wfile.write(b'{"Version": "26.1.0", "ApiVersion": "1.45", "Os": "linux"}')

    def do_POST(self):
        self.pulls.append("begun")
        self.rfile.read()
        self.pulls.append("ended")


def start(options, config=""):
    engine = socketserver.ThreadingUnixStreamServer(f"{sandbox.HOME}/engine", Engine)
    engine.daemon_threads = True
    threading.Thread(target=engine.serve_forever, daemon=True).start()
    plugin = f'\nplugin "docker" {{ config {{\n endpoint = "unix://{engine.server_address}"\n {config}\n }} }}'
    alone = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "")
    server = agent(options.nomadd, "one", 1, alone + NODE % (16000, 8192) + plugin)
    server.start(os.environ | {"PATH": f"{sandbox.HOME}:{os.environ['PATH']}"})
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])
    server.await_root_key()
    return server


def submit(server, name, images):
    tasks = [{"Name": f"t{number}", "Driver": "docker", "Config": {"image": image}, "Resources": {"MemoryMB": 16},
              "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}} for number, image in enumerate(images)]
    server.ask("jobs", {"Job": {"ID": name, "TaskGroups": [{"Name": "app", "Tasks": tasks}]}})


def await_events(server, name, text, count=1):
    wait(f"{text} in {name}", lambda: count == sum(
        text in str(state) for each in server.ask(f"job/{name}/allocations")
        for state in (each["TaskStates"] or {}).values()))


def test_a_job_starts_while_twenty_credential_helpers_sleep(options):
    helper, calls = (pathlib.Path(sandbox.HOME, name) for name in ("docker-credential-slow", "calls"))
    helper.write_text(f"#!/bin/sh\necho >>{calls}\nuntil [ -e {calls}.end ]; do sleep 1; done\necho {{}}\n")
    helper.chmod(0o755)
    server = start(options, 'auth { helper = "slow" }')
    submit(server, "slow", [f"r{number}.test/app:1" for number in range(20)])
    await_events(server, "slow", "Task Setup", 20)
    wait("the helpers", lambda: calls.exists() and len(calls.read_text()) >= 3)
    began = time.monotonic()
    run(server, job_file("quick"))
    # A helper is given up after a minute.
    wait("the other job", lambda: running(server, "quick"), 30, 0.05)
    print(f"the job ran after {time.monotonic() - began:.1f} s")
    expect(Engine.pulls, [])
    calls.with_suffix(".end").touch()
    eventually(lambda: expect(Engine.pulls, ["begun"] * 20))


def test_a_pull_ends_with_the_last_task_that_waits_for_it(options):
    server = start(options)
    for name in ("first", "second"):
        submit(server, name, ["app:1"])
        await_events(server, name, "Downloading image")
    for name in ("first", "second"):
        eventually(lambda: expect(Engine.pulls, ["begun"]))
        server.ask(f"job/{name}", method="DELETE")
        await_events(server, name, "'dead'")
    eventually(lambda: expect(Engine.pulls, ["begun", "ended"]), 20)
    # Swift's runtime has started no thread beside the loop, Raft's disk and the pool.
    expect(len(os.listdir(f"/proc/{server.process.pid}/task")), 2 + 16)
