"""On Docker, a container's output is taken before it reaches the engine."""
import ctypes
import errno
import os
import pathlib
import signal
import socket
import subprocess

from harness import Steps, eventually, expect, expect_in, processes, wait

from .output import LARGE_LOGS, after, expect_numbers, kill_standby
from .site import HOLD, LINES, shows

HELPER = "/dev/.nomadd/entrypoint"

SIDE_BY_SIDE = Steps()
LONG = Steps()
ALONE = Steps()


def supervisors(agent):
    return [number for number, line in processes().items() if " task-supervisor " in line and f"{agent.data}/" in line]


def expect_nothing_left(job):
    def held():
        files = [file for number in supervisors(job.agent) for file in pathlib.Path(f"/proc/{number}/fd").glob("*")]
        links = subprocess.run(["readlink", "/", *files], capture_output=True, text=True).stdout
        return [link for link in links.splitlines() if job.id in link]
    expect(list(job.directory.parent.glob(f"{job.id}.*")), [])
    eventually(lambda: expect(held(), []))


def has_ended(process):
    try:
        return pathlib.Path(f"/proc/{process}/cmdline").read_bytes() == b""
    except (FileNotFoundError, ProcessLookupError):
        return True


@SIDE_BY_SIDE.add
@shows("docker.direct_output")
def the_program_and_the_engine_notice_no_difference(site):
    site.needs_docker()
    script = f"echo $$ $0; ls /proc/self/fd; echo out >/proc/1/fd/1; echo err >/dev/stderr; seq 1 30000; {HOLD}"
    wanted = b"1 sh\n0\n1\n2\n3\nout\n" + b"".join(b"%d\n" % number for number in range(1, 30001))
    for agent, path in (("plain", HELPER), ("indirect", "sh")):
        job = site.start(script, agent, task={"User": "1234"}, command="sh", readonly_rootfs=True).reach()
        expect(job.inspect()["Path"], path)

        def engine_has_it():
            logs = subprocess.run(["docker", "logs", job.container], capture_output=True)
            return (logs.stdout, logs.stderr) == (wanted, b"err\n")
        wait("the engine's log", engine_has_it, 120, 0.5)
        expect([job.finish().bytes() == wanted, job.output("stderr")], [True, "err\n"])
        expect_nothing_left(job)


@SIDE_BY_SIDE.add
def a_program_that_is_missing_fails_the_start(site):
    site.needs_docker()
    # Only the file's group may execute it, and the task's user is either its owner or not in that group.
    private = {"User": "1000:1000", "Templates": [{"DestPath": "local/a", "EmbeddedTmpl": "#!/bin/sh", "Perms": "654"}]}
    cases = [({"command": "absent"}, "executable file not found in $PATH"), ({"command": "/etc"}, "permission denied"),
             ({"task": {"User": "absent"}}, "unable to find user"),
             ({"command": "/local/a", "task": private}, "permission denied")]
    for more, reason in cases:
        job = site.start("true", **more).end("failed")
        expect_in(job.events(), "Failed to start container", reason)
        expect_nothing_left(job)


@SIDE_BY_SIDE.add
def a_running_container_cannot_reach_the_supervisor(site):
    site.needs_docker()
    job = site.start(f"echo out; echo err >&2; touch /dev/.nomadd/new 2>&- || echo refused; {HOLD}").reach()
    eventually(lambda: expect([job.output(), job.output("stderr")], ["out\nrefused\n", "err\n"]))
    expect(pathlib.Path(f"{job.directory}.t.output").stat().st_mode & 0o777, 0o700)
    inside = f"/proc/{job.inspect()['State']['Pid']}/root/dev/.nomadd"
    # The agent itself reads the start status, and a pipe would let the container block it.
    expect(pathlib.Path(inside, "status").is_file(), True)
    for stream in ("stdout", "stderr"):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            eventually(lambda: expect(sender.connect_ex(f"{inside}/{stream}.sock"), errno.ECONNREFUSED))
    job.finish()


@LONG.add
def the_command_is_put_together_as_by_docker(site):
    site.needs_docker()
    site.engine.add_image("words:1", 'ENTRYPOINT ["echo", "e"]', 'CMD ["echo", "c"]')
    cases = [(None, None, "e echo c"), (None, ["a"], "e a"), (["echo", "o"], None, "o"), ([], None, "c"),
             ([""], ["echo", "a"], "a")]
    for entrypoint, words, wanted in cases:
        for agent in ("plain", "indirect"):
            expect(site.run("", agent, image="words:1", entrypoint=entrypoint, command=None, args=words), wanted)


@ALONE.add
def a_fast_writer_loses_nothing_when_dockerd_stops(site):
    site.needs_docker()
    part = LINES // 2
    steps = [f"{after(f'go{n}')}; seq {n * part + 1} {(n + 1) * part}" for n in range(2)]
    script = "; ".join([*steps, after("last"), f"seq {2 * part + 1} {2 * part + 1000}", "echo end >&2"])
    job = site.start(script, task=LARGE_LOGS).await_start()
    process = job.inspect()["State"]["Pid"]
    log = job.directory / "alloc/logs/t.stdout.0"
    wait("the log", log.exists)

    def stop_both(number):
        site.engine.process.send_signal(number)
        job.agent.kill()
        kill_standby(job.agent)
        site.engine.process.wait()

    def start_both():
        site.engine.start()
        job.agent.start()
        for each in site.agents.values():
            site.await_driver(each)

    for index, number in enumerate((signal.SIGKILL, signal.SIGTERM)):
        size = log.stat().st_size
        job.signal(f"go{index}")
        wait("further lines", lambda: log.stat().st_size > size, pause=0.001)
        stop_both(number)
        start_both()
        wait(f"part {index}", lambda: job.bytes().endswith(b"\n%d\n" % ((index + 1) * part)), 300)
    stop_both(signal.SIGKILL)
    job.signal("last")
    wait("the exit", lambda: has_ended(process), 120)
    start_both()
    expect_numbers(job.end().bytes(), 2 * part + 1000)
    expect([job.output("stderr"), "may be missing" in job.events()], ["end\n", False])
    expect_nothing_left(job)


@ALONE.add
def the_output_outlives_its_supervisor(site):
    site.needs_docker()
    job = site.start(f"echo 1; {HOLD}; seq 2 50000").await_start()
    eventually(lambda: expect(job.output(), "1\n"))
    for number in wait("the supervisor", lambda: supervisors(job.agent)):
        os.kill(number, signal.SIGKILL)
    expect_numbers(job.finish().bytes(), 50_000)


@ALONE.add
def an_exit_without_agent_and_supervisor_is_marked_in_the_log(site):
    site.needs_docker()
    job = site.start(f"echo 1; {after('go')}; echo 2").await_start()
    eventually(lambda: expect(job.output(), "1\n"))
    process = job.inspect()["State"]["Pid"]
    job.agent.kill()
    for number in supervisors(job.agent):
        os.kill(number, signal.SIGKILL)
        wait("the end of the supervisor", lambda: has_ended(number))
    job.signal("go")
    wait("the exit", lambda: has_ended(process), 120)
    wait("the end of the container", lambda: not job.inspect()["State"]["Running"], 120)
    job.agent.start()
    site.await_driver(job.agent)
    expect_in(job.end().output(), "1\n", "[nomadd: output may be missing")


@ALONE.add
def a_copy_that_waits_holds_up_no_other_task(site):
    """Stops the threads that copy the output of one task, as a debugger would."""
    site.needs_docker()

    def ptrace(request, thread):
        expect(ctypes.CDLL(None).ptrace(request, thread, None, None), 0)

    seize, interrupt, detach, any_child = 0x4206, 0x4207, 17, 0x40000000
    job = site.start(f"echo out; echo err >&2; {HOLD}").reach()
    eventually(lambda: expect([job.output(), job.output("stderr")], ["out\n", "err\n"]))
    threads = [int(name) for number in supervisors(job.agent) for name in os.listdir(f"/proc/{number}/task")
               if int(name) != number]
    expect(len(threads) >= 2, True)
    for thread in threads:
        ptrace(seize, thread)
        ptrace(interrupt, thread)
        os.waitpid(thread, any_child)
    try:
        expect(site.run("echo other"), "other")
    finally:
        for thread in threads:
            ptrace(detach, thread)
    job.finish()
