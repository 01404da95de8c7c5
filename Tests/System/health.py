"""Troubles that the overview must name, and must forget once they are over, on one real agent."""
import argparse
import concurrent.futures
import datetime
import os
import pathlib
import re
import socket
import struct
import subprocess
import time

from harness import eventually, expect, expect_in, sandbox, wait
from harness.engines import Engine
from page.cluster import NODE, SERVER, agent, job_file, run, running

ALONE = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "") + NODE % (8000, 8192)
SERVES = "mkdir -p local/www; touch local/www/health; exec busybox httpd -f -p $NOMAD_PORT_http -h local/www"
CHECKED = """network {
  port "http" {}
}
service {
  name = "%s"
  port = "http"
  %s
  check {
    name = "up"
    type = "http"
    path = "/health"
    interval = "1s"
    timeout = "20s"
  }
}"""


def said(server, subject):
    return "\n".join(" ".join([each["Summary"], each["Cause"], each["Remedy"]])
                     for each in server.ask("overview")["Verdicts"] if each["Subject"] == subject)


def says(server, subject, *parts):
    eventually(lambda: expect_in(said(server, subject), *parts), 60)


def is_green(server, subject):
    eventually(lambda: expect(said(server, subject), ""), 60)


def in_dns(name):
    """The number of SRV records."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in (name, "service", "nomad", ""))
    with socket.socket(type=socket.SOCK_DGRAM) as asker:
        asker.settimeout(20)
        asker.sendto(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!2H", 33, 1), ("127.0.0.1", 4653))
        return struct.unpack("!6H", asker.recv(512)[:12])[3]


def checks(server, name, provider, listed):
    run(server, job_file(name, SERVES, count=2, group=CHECKED % (name, provider)))
    wait("the deployment", lambda: (server.ask(f"job/{name}/deployment") or {}).get("Status") == "successful")
    eventually(lambda: expect(in_dns(name), 2))
    file = server.data / "alloc" / running(server, name)[0]["ID"] / "main/local/www/health"
    file.unlink()
    says(server, name, "1 of 2 instances fails its checks.", 'the check "up"', "HTTP status 404")
    eventually(lambda: expect((in_dns(name), len(server.ask(f"service/{name}"))), (1, listed)))
    gauges = [each["Value"] for each in server.ask("metrics")["Gauges"]
              if each["Name"].endswith("unhealthy_services") and each["Labels"]["job"] == name]
    expect(sorted(gauges), [0, 1])
    file.touch()
    is_green(server, name)
    eventually(lambda: expect((in_dns(name), len(server.ask(f"service/{name}"))), (2, 2)))


def native(server):
    """A failing instance with provider = "nomad" leaves DNS, and stays in the catalogue"""
    checks(server, "native", 'provider = "nomad"', 2)


def usual(server):
    """A failing instance without a provider leaves the catalogue too"""
    checks(server, "usual", "", 1)


def restart(server):
    """A restart never lists an instance that does not answer, and ends at one that does not come back"""
    slow = f"test -e {sandbox.HOME}/broken && exit 1; sleep 3; {SERVES}"
    group = 'shutdown_delay = "3s"\nrestart {\n attempts = 0\n mode = "fail"\n}\n'
    group += "reschedule {\n attempts = 0\n unlimited = false\n}\n"
    run(server, job_file("shop", slow, count=2, group=group + CHECKED % ("shop", 'provider = "nomad"')))
    wait("the deployment", lambda: (server.ask("job/shop/deployment") or {}).get("Status") == "successful")

    def command():
        words = [os.path.dirname(server.program[0]) + "/nomad", "job", "restart", "-yes", "shop"]
        return subprocess.run(words, capture_output=True, text=True, timeout=300)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcome = pool.submit(command)
        while not outcome.done():
            listed = server.ask("service/shop")
            expect(bool(listed), True)
            for each in listed:
                socket.create_connection((each["Address"], each["Port"]), 20).close()
            time.sleep(0.05)
    expect((outcome.result().returncode, len(server.ask("service/shop"))), (0, 2))
    eventually(lambda: expect([each["TaskStates"]["main"]["Restarts"] for each in running(server, "shop")], [1, 1]))

    pathlib.Path(sandbox.HOME, "broken").touch()
    expect_in(command().stderr, 'the check "up"', "does not pass again")
    eventually(lambda: expect([each["TaskStates"]["main"]["Restarts"] for each in running(server, "shop")], [1]))
    server.ask("job/shop", method="DELETE")


# Prints each number that appears as a file: odd ones to standard output, and even ones to standard error.
ECHOES = """trap exit INT TERM; cd $NOMAD_TASK_DIR; while sleep 0.1; do for n in 1 2 3 4 5 6; do
if [ -e $n ]; then rm $n; echo word$n >&$((2 - n % 2)); fi; done; done"""


def logs(server, name="chat", change=str):
    """The lines of all instances and both streams are printed in the order in which they were written"""
    command = os.path.dirname(server.program[0]) + "/nomad"
    run(server, change(job_file(name, ECHOES, count=2)))
    wait("the instances", lambda: len(running(server, name)) == 2, 120)
    folders = [server.data / "alloc" / each["ID"] for each in running(server, name)]

    def say(number):
        folder = folders[number // 2 % 2]
        (folder / f"main/local/{number}").touch()
        file = folder / f"alloc/logs/main.{'stdout' if number % 2 else 'stderr'}.0"
        wait("the line", lambda: f"word{number}" in file.read_text())

    def words(*options):
        return [line.split()[-1] for line in server.run(command, ["job", "logs", *options, name]).splitlines()]

    for number in (1, 2, 3):
        say(number)
    middle = datetime.datetime.now(datetime.timezone.utc).isoformat()
    for number in (4, 5):
        say(number)
    expect(words(), [f"word{number}" for number in range(1, 6)])
    expect(words(f"-since={middle}"), ["word4", "word5"])
    expect(words("-since=1h", "-stderr"), ["word2", "word4"])
    expect_in(server.run(command, ["job", "logs", "-task=none", name], status=1), "no such task")
    follower = server.begin(command, ["job", "logs", "-f", "-stderr", f"-since={middle}", name])
    expect_in(follower.stdout.readline(), "Z app[", "main stderr | word4")
    say(6)
    expect_in(follower.stdout.readline(), "word6")
    follower.terminate()
    server.ask(f"job/{name}", method="DELETE")


def in_container(text):
    config = 'network_mode = "none"\nimage = "busybox:1"\ncommand ='
    return text.replace('"raw_exec"', '"docker"').replace("command =", config)


def hung_run(server):
    """A run that blocks the next is named, until it is stopped"""
    top = 'type = "batch"\nperiodic {\n crons = ["*/3 * * * * * *"]\n prohibit_overlap = true\n}'
    run(server, job_file("backup", f"mkdir {sandbox.HOME}/hangs && exec sleep 999; true", top=top))
    says(server, "backup", "A run is still going, so")
    child = next(each["ChildID"] for each in server.ask("overview")["Verdicts"] if each["Subject"] == "backup")
    server.ask(f"job/{child}", method="DELETE")
    is_green(server, "backup")


def variable(server):
    """A variable that is absent is named, until it exists"""
    template = 'template {\n data = "{{ with nomadVar \\"nomad/jobs/db\\" }}{{ .a }}{{ end }}"\n destination = "t"\n}\n'
    run(server, job_file("db", "exec sleep 999").replace("resources {", template + "resources {"))
    says(server, "db", "The variable nomad/jobs/db does not exist.", "nomad var put")
    server.ask("var/nomad/jobs/db", {"Items": {"a": "b"}}, "PUT")
    is_green(server, "db")


def full_disk(server):
    """A disk that is nearly full is named, until there is room"""
    space = os.statvfs(server.data / "alloc")
    ballast = server.data / "alloc/ballast"
    with open(ballast, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, int(space.f_bavail * space.f_frsize * 0.93))
    says(server, "one", "The node's disk is nearly full.")
    ballast.unlink()
    eventually(lambda: expect("disk" in said(server, "one"), False), 60)


def stopped_engine(server):
    """A container that ends while its engine is away does not stay running, and the driver is named"""
    # The output of containers is tried here, because it needs the engine before that is stopped.
    logs(server, "boxes", in_container)
    wait("their removal", lambda: not server.engine.containers(), 120)
    text = job_file("cache", "exec sleep 987", group='restart {\n attempts = 100\n delay = "2s"\n mode = "delay"\n}')
    run(server, in_container(text))
    wait("the container", lambda: running(server, "cache"), 120)
    name = server.engine.containers()[0]
    process = server.engine.ask(f"/containers/{name}/json")["State"]["Pid"]
    server.engine.kill()
    says(server, "one", "The driver docker is not healthy.", "No task of cache can start")
    expect(len(running(server, "cache")), 1)
    os.kill(process, 9)
    eventually(lambda: expect(running(server, "cache"), []), 60)
    says(server, "cache", "The driver docker is not healthy on that node.")
    server.engine.start()
    eventually(lambda: expect("driver" in said(server, "one"), False), 60)
    wait("the next container", lambda: running(server, "cache"), 120)
    server.ask("job/cache", method="DELETE")
    wait("its removal", lambda: not server.engine.containers(), 60)


PARTS = {part.__name__: part
         for part in (native, usual, restart, logs, hung_run, variable, full_disk, stopped_engine)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default=sandbox.ROOT / ".build/debug", help="the folder with nomadd")
    parser.add_argument("--part", choices=PARTS, action="append")
    options = parser.parse_args()
    sandbox.enter()
    names = options.part or list(PARTS)
    if os.geteuid() or not re.match(r"\s*0\s+0\s", pathlib.Path("/proc/self/uid_map").read_text()):
        print("skipped stopped_engine: Docker needs root")
        names = [name for name in names if name != "stopped_engine"]
    server = agent(os.path.abspath(f"{options.bin}/nomadd"), "one", 1, ALONE)
    sandbox.shell(f"mkdir -p {server.data}/alloc && mount -t tmpfs -o size=4g alloc {server.data}/alloc")
    server.engine = Engine() if "stopped_engine" in names else None
    server.start()
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])
    # The node has announced room for its jobs, and now the disk becomes small enough to fill.
    sandbox.shell(f"mount -o remount,size=100m {server.data}/alloc")
    server.await_root_key()

    def perform(name):
        began = time.monotonic()
        PARTS[name](server)
        print(f"ok  {PARTS[name].__doc__} ({time.monotonic() - began:.1f} s)", flush=True)

    with concurrent.futures.ThreadPoolExecutor(len(PARTS)) as pool:
        list(pool.map(perform, names))
    server.kill()
