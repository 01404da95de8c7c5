"""A container's output arrives whole and once."""
import contextlib
import os
import pathlib
import signal
import time

from harness import Failure, Steps, eventually, expect, expect_in, processes, wait

from .site import HOLD, LINES, PLUGINS, shows

LARGE_LOGS = {"LogConfig": {"MaxFiles": 10, "MaxFileSizeMB": 10}}
GAP = "[nomadd: output may be missing here"
WARNING = "The task's logs may miss lines"

SIDE_BY_SIDE = Steps()
ALONE = Steps()


def after(name):
    return f"until [ -e /alloc/data/{name} ]; do sleep 0.05; done"


def ending(site):
    """The end of a script that writes while the engine is down.

    Docker 20.10.24 drops what a container has written meanwhile if that container exits before the engine is back.
    """
    return "true" if site.engine.is_podman else after("go")


def expect_numbers(data, count):
    """The lines must be the numbers from 1 to `count`."""
    lines = data.splitlines()
    for number, line in enumerate(lines, 1):
        if line != b"%d" % number:
            raise Failure(f"line {number} of {len(lines)} is {line[:100]!r}; {len(set(lines))} lines are distinct")
    expect(len(lines), count)


def size_of_log(job):
    """The size of the engine's current file."""
    return os.path.getsize(job.inspect()["LogPath"])


def standbys(agent):
    """The PIDs of the processes that copy output while the agent is away."""
    return [number for number, line in processes().items() if " container-logs " in line and f"{agent.data}/" in line]


def await_standby(job):
    job.await_start()
    wait("the standby", lambda: standbys(job.agent))


def kill_standby(agent):
    for number in standbys(agent):
        with contextlib.suppress(ProcessLookupError):
            os.kill(number, signal.SIGKILL)


@SIDE_BY_SIDE.add
def output_arrives_byte_for_byte(site):
    script = r"""seq 1 2000; yes same | head -n 500; printf '\n\n"\\<\t\001\r\né€😀\n'; seq 1 300 >&2
        head -c 40000 /dev/zero | tr '\0' x; echo; printf half; sleep 0.2; printf 'way\nno end'; printf nor >&2"""
    numbers = "".join(f"{number}\n" for number in range(1, 2001))
    for agent, logging in (("plain", None), ("indirect", None), ("indirect", [{"type": "json-file"}])):
        job = site.start(script, agent, logging=logging).finish()
        expect(job.output(), numbers + "same\n" * 500 + '\n\n"\\<\t\001\r\né€😀\n' + "x" * 40000 + "\nhalfway\nno end")
        expect(job.output("stderr"), numbers[:numbers.index("301\n")] + "nor")
        expect(WARNING in job.events(), False)


@SIDE_BY_SIDE.add
def output_need_not_be_text(site):
    # Docker splits lines at 16,384 bytes: here just before a line break, and inside a character.
    every_byte = "".join(f"\\{byte:03o}" for byte in range(256))
    job = site.start(rf"""head -c 16384 /dev/zero; echo; yes € | head -n 12000 | tr -d '\n'; echo
        printf '{every_byte}'; printf 'caf\351\n' >&2""", "indirect").finish()
    expect(job.bytes("stderr"), b"caf\xe9\n")
    expect(job.bytes(), bytes(16384) + f"\n{'€' * 12000}\n".encode() + bytes(range(256)))


@SIDE_BY_SIDE.add
def each_run_of_a_task_adds_its_output(site):
    policy = {"RestartPolicy": {"Attempts": 2, "Delay": 10**8, "Interval": 600 * 10**9, "Mode": "fail"}}
    expect(site.start("echo a; echo a; exit 1", group=policy).end("failed").output(), "a\n" * 6)


@SIDE_BY_SIDE.add
def a_small_log_of_the_engine_rotates_without_loss(site):
    # Each thousand lines are 50 to 80 KB there. The script goes on when the task's own log has the last of them.
    script = """for n in $(seq 0 1000 19000); do
        seq $((n + 1)) $((n + 1000))
        until [ "$(tail -n 1 /alloc/logs/t.stdout.0)" = $((n + 1000)) ]; do sleep 0.02; done
        done; """
    job = site.start(script + HOLD, "small").reach()
    expect(size_of_log(job) < 110_000, True)
    eventually(lambda: expect(len(list(pathlib.Path(job.inspect()["LogPath"]).parent.glob(".nomadd-log.*"))), 1))
    expect_numbers(job.finish().bytes(), 20_000)


@SIDE_BY_SIDE.add
@shows("docker.disable_log_collection", "nomad-driver-podman.disable_log_collection")
def output_is_not_collected_where_the_operator_says_so(site):
    expect(site.run("echo hello", "idle"), "")
    if site.engine.is_podman:
        expect([site.run("echo hello", "particular", driver=driver) for driver in ("docker", "podman")], ["hello", ""])


@SIDE_BY_SIDE.add
def a_log_that_may_drop_lines_is_named_in_an_event(site):
    # The mode is Docker's.
    site.needs_docker()
    logging = [{"type": "json-file", "config": [{"mode": "non-blocking"}]}]
    job = site.start("true", "indirect", logging=logging).end()
    expect_in(job.events(), WARNING, "non-blocking")


@SIDE_BY_SIDE.add
def a_log_that_is_deleted_is_made_again(site):
    for config in ({}, {"driver": "exec", "image": None}):
        job = site.start(f"echo first; {HOLD}; echo second", **config)
        eventually(lambda: expect(job.output(), "first\n"))
        (job.directory / "alloc/logs/t.stdout.0").unlink()
        expect(job.finish().output(), "second\n")


@SIDE_BY_SIDE.add
@shows("logging", "logging.type", "logging.config")
def options_of_a_log_that_would_lose_output_are_overruled(site):
    options = {"max-size": "1m", "max-file": "10", "compress": "true"}
    job = site.start(f"seq 1 60000; {HOLD}", "indirect", logging=[{"type": "json-file", "config": [options]}]).reach()
    if not site.engine.is_podman:
        expect(job.inspect()["HostConfig"]["LogConfig"]["Config"], options | {"compress": "false"})
    # A busy Docker 20.10 drops what it has not logged some seconds after the container's end.
    eventually(lambda: expect_numbers(job.bytes(), 60_000), 180)
    expect_numbers(job.finish().bytes(), 60_000)
    expect_in(job.events(), "logging.max-size (" if site.engine.is_podman else "logging.compress (")


@ALONE.add
def output_that_the_engine_has_dropped_is_marked(site):
    steps = "for n in 1 2 3 4; do yes lost | head -n 3000; sleep 0.1; done"
    job = site.start(f"echo first; {after('second')}; {steps}; echo last; {HOLD}", "small")
    eventually(lambda: expect(job.output(), "first\n"))
    await_standby(job)
    job.agent.kill()
    kill_standby(job.agent)
    job.signal("second")
    wait("the last line", (job.directory / "alloc/data/held").exists)
    job.agent.start()
    site.await_driver(job.agent)
    expect_in(job.finish().output(), "first\n", GAP, "lost\nlast\n")


@ALONE.add
def numbered_lines_survive_the_death_of_agent_and_engine(site):
    count = LINES
    part = count // 5
    steps = [f"{after(f'go{n}')}; seq {n * part + 1} {(n + 1) * part}" for n in range(5)]
    # The engine's log rotates twice or three times, whatever the number of lines.
    if site.engine.is_podman:
        # Only the operator can give Podman so small a file.
        agent = site.start_agent("numbered", PLUGINS["small"].replace("100k", f"{count * 25 // 1000}k"))
        logging = None
    else:
        agent = site.agent("indirect")
        options = {"max-size": f"{count * 11 // 1000}k", "max-file": "2", "compress": "false"}
        logging = [{"type": "local", "config": [options]}]
    script = "; ".join(["touch /alloc/data/held", *steps, ending(site)])
    job = site.start(script, agent, task=LARGE_LOGS, logging=logging).reach()
    terminal = site.start(f"echo before; {after('second')}; echo after; {ending(site)}", agent, tty=True)

    def await_part(number):
        wait(f"part {number}", lambda: job.bytes().endswith(b"\n%d\n" % ((number + 1) * part)), 300)

    def restart_agent():
        agent.start()
        site.await_driver(agent)

    eventually(lambda: expect(terminal.output(), "before\r\n"))
    for each in (job, terminal):
        await_standby(each)
    # The agent dies while it copies, and then its standby does.
    job.signal("go0")
    wait("the first lines", job.bytes, pause=0.001)
    agent.kill()
    await_part(0)
    size = len(job.bytes())
    job.signal("go1")
    wait("further lines", lambda: len(job.bytes()) > size, pause=0.001)
    kill_standby(agent)
    restart_agent()
    await_part(1)
    # What dockerd has read and not yet stored dies with it, so it is killed between two parts. The next part is written
    # while it is down. Podman's service has no part in the output.
    if site.engine.is_podman:
        job.signal("go2")
    site.engine.kill()
    job.signal("go2")
    agent.kill()
    agent.start()
    site.engine.start()
    await_part(2)
    job.signal("go3")
    await_part(3)
    # The last part is written while all of them are down, and on Podman the container exits then.
    agent.kill()
    kill_standby(agent)
    site.engine.kill()
    job.signal("go4")
    terminal.signal("second")
    if site.engine.is_podman:
        wait("the exit", lambda: not [line for line in processes().values() if "/alloc/data/go4" in line], 300)
    site.engine.start()
    restart_agent()
    expect_numbers(job.finish().bytes(), 5 * part)
    expect(terminal.finish().output(), "before\r\nafter\r\n")
    for each in site.agents.values():
        site.await_driver(each)


@ALONE.add
def a_log_out_of_reach_is_followed_through_the_api(site):
    # Neither a compressed log of Docker's driver `local` nor a file of the job's own choice is read directly.
    logging = ({"type": "k8s-file", "config": [{"path": f"{site.home}/own.log"}]} if site.engine.is_podman
               else {"type": "local"})
    script = f"yes a | head -n 3; echo e >&2; {after('second')}; yes a | head -n 2; {after('third')}; seq 1 3"
    job = site.start(f"{script}; {ending(site)}", "open", logging=[logging])
    eventually(lambda: expect(job.output(), "a\n" * 3))
    await_standby(job)
    job.agent.kill()
    job.signal("second")
    eventually(lambda: expect(job.output(), "a\n" * 5))
    job.agent.start()
    site.await_driver(job.agent)
    site.engine.kill()
    job.signal("third")
    site.engine.start()
    job.finish()
    expect([job.output(), job.output("stderr")], ["a\n" * 5 + "1\n2\n3\n", "e\n"])
    expect(job.events().count(WARNING), 1)


@ALONE.add
def an_outage_of_dockerd_is_named_in_an_event(site):
    for stops_agent, stops_engine in ((True, False), (False, True), (True, True)):
        job = site.start(f"echo first; {HOLD}; echo last", "indirect").reach().await_start()
        eventually(lambda: expect(job.output(), "first\n"))
        if stops_agent:
            job.agent.kill()
        if stops_engine:
            site.engine.process.send_signal(signal.SIGKILL if site.engine.is_podman else signal.SIGTERM)
            site.engine.process.wait()
            site.engine.start()
        if stops_agent:
            job.agent.start()
        for each in site.agents.values():
            site.await_driver(each)
        expect(job.finish().output(), "first\nlast\n")
        expect(job.events().count("output may be missing"), int(stops_engine and not site.engine.is_podman))


def rates(site):
    count = LINES
    script = f"touch /alloc/data/held; {after('now')}; seq 1 {count}; {after('go')}"
    agents = {"nomadd": site.agent(), "Nomad": site.start_agent("nomad", "", [site.options.nomad, "agent"])}
    for name, agent in agents.items():
        job = site.start(script, agent, task=LARGE_LOGS).reach()
        wait("the start", lambda: job.allocation()["ClientStatus"] == "running")
        start = last = time.monotonic()
        job.signal("now")
        size = 0
        # Lines may be lost, so the end is when nothing has come for ten seconds.
        while time.monotonic() < last + 10:
            time.sleep(0.02)
            if (new := sum(file.stat().st_size for file in job.directory.glob("alloc/logs/t.stdout.[0-9]*"))) > size:
                size, last = new, time.monotonic()
        lines = job.finish().bytes().splitlines()
        print(f"        {name}: {len(set(lines))} of {count} lines, {len(lines) - len(set(lines))} twice, "
              f"in {last - start:.1f} s: {len(set(lines)) / (last - start):,.0f} lines/s", flush=True)
        if name == "nomadd":
            expect_numbers(job.bytes(), count)
