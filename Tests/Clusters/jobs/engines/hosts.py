"""What the engines do differently with the host's directories and processes, and nomadd evens out."""
import contextlib
import json
import socket
import subprocess
import urllib.parse

from harness import Steps, eventually, expect, expect_in, processes, shell, wait
from harness.websocket import WebSocket

from .output import await_standby
from .site import HOLD, container_task

STEPS = Steps()
ALONE = Steps()


@STEPS.add
def a_volume_has_the_file_systems_in_it_and_is_never_made_anew(site):
    outer, gone = site.home / "outer", site.home / "gone"
    shell(f"mkdir -p {outer}/inner {gone}; mount -t tmpfs inner {outer}/inner; echo here >{outer}/inner/f")
    volumes = "\n".join(f'host_volume "{each.name}" {{ path = "{each}" }}' for each in (outer, gone))
    agent = site.start_agent("volumes", client=volumes)
    gone.rmdir()

    def mounting(name):
        return {"group": {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": name}}},
                "task": {"VolumeMounts": [{"Volume": "v", "Destination": "/v"}]}}

    def binding(path, **more):
        return {"mount": [{"type": "bind", "source": str(path), "target": "/v"} | more]}

    try:
        expect(site.run("cat /v/inner/f; touch /v/inner/new", agent, **mounting("outer")), "here")
        expect((outer / "inner/new").exists(), True)
        expect_in(site.refusal(agent, **mounting("gone")), "does not exist", str(gone))
    finally:
        agent.kill()
    output = site.run("cat /v/inner/f; touch /v/f; true", "open", **binding(outer, readonly=True))
    expect_in(output, "here", "Read-only")
    expect_in(site.refusal("open", **binding(gone)), "does not exist", str(gone))
    expect(gone.exists(), False)


@STEPS.add
def a_script_check_that_hangs_is_killed_with_its_children(site):
    for driver, mark in (("docker", 7781), ("exec", 7782)):
        check = {"Type": "script", "Name": "c", "Command": "/bin/sh", "Args": ["-c", f"sleep {mark}; true"],
                 "Interval": 10**9, "Timeout": 5 * 10**9}
        config = {"image": None} if driver == "exec" else {}
        task = {"Services": [{"Name": "hung", "Checks": [check]}]}
        job = site.start(HOLD, driver=driver, task=task, **config).reach()
        seen = set()

        def has_ended():
            running = hangers(mark)
            seen.update(running)
            return seen - running

        wait(f"the end of a script's child under {driver}", has_ended, 120)
        job.finish()


@STEPS.add
def a_task_of_the_podman_driver_joins_the_network_of_another(site):
    site.needs_podman()
    script = "trap exit TERM; readlink /proc/self/ns/net >/alloc/data/net; while :; do sleep 0.2; done"
    first = container_task(script, "first", "podman") | {"Lifecycle": {"Hook": "prestart", "Sidecar": True}}
    job = site.start(f"readlink /proc/self/ns/net; {HOLD}", beside=[first], driver="podman", network_mode="task:first")
    expect(job.reach().inspect()["Config"]["StopTimeout"], 10)
    eventually(lambda: expect(job.output(), (job.directory / "alloc/data/net").read_text() or "nothing yet"))
    job.finish()


def hangers(mark):
    return {number for number, line in processes().items() if line.strip().endswith(f"sleep {mark}")}


def traces(mark):
    """The command lines of the sleeper, of its shell, and of what has started that."""
    return [line for line in processes().values() if f"sleep {mark}" in line]


def hanging_exec(job, mark, has_terminal, rest="; true"):
    """Returns the connection of an `alloc exec` once its child runs, which only SIGKILL ends."""
    command = json.dumps(["/bin/sh", "-c", f"trap '' HUP TERM; sleep {mark}{rest}"])
    query = urllib.parse.urlencode({"task": "t", "tty": json.dumps(has_terminal), "command": command})
    connection = WebSocket(job.agent.address, f"/v1/client/allocation/{job.id}/exec?{query}")
    wait("the child", lambda: hangers(mark))
    return contextlib.closing(connection)


@STEPS.add
def an_abandoned_exec_is_killed_with_its_children(site):
    for config in ({}, {"driver": "exec", "image": None}):
        job = site.start(HOLD, **config).reach().await_start()
        for has_terminal in (False, True):
            with hanging_exec(job, 7783, has_terminal):
                pass
            eventually(lambda: expect(traces(7783), []))
        job.finish()


@ALONE.add
def an_exec_ends_with_its_agent_and_sees_no_end_of_input(site):
    jobs = [site.start(HOLD, **config).reach().await_start() for config in ({}, {"driver": "exec", "image": None})]
    agent = jobs[0].agent
    try:
        with contextlib.ExitStack() as sessions:
            for mark, job in enumerate(jobs, 7790):
                sessions.enter_context(hanging_exec(job, mark, False, " & read line; : >/alloc/data/committed"))
            agent.kill()
        eventually(lambda: expect(traces(7790) + traces(7791), []))
        expect([(job.directory / "alloc/data/committed").exists() for job in jobs], [False, False])
        eventually(lambda: expect([line for line in processes().values() if "task-input-guard" in line], []))
    finally:
        agent.start()
        site.await_driver(agent)
    for job in jobs:
        job.finish()


@ALONE.add
def an_exec_fails_if_the_engine_restarts_behind_its_socket(site):
    """The test plays a Podman whose socket is systemd's, and which still knows the exit code after its restart."""
    def answer(listener):
        connection = listener.accept()[0]
        path = connection.recv(4096).split()[1]
        if path.endswith(b"/start"):
            connection.sendall(b"HTTP/1.1 101 UPGRADED\r\n\r\n")
        elif not path.startswith(b"/events"):
            body = b'{"Id": "1", "Running": false, "ExitCode": 0}'
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
        return path, connection

    with socket.create_server("/run/activated.sock", family=socket.AF_UNIX) as listener:
        listener.settimeout(60)
        words = [f"{site.options.bin}/nomadd", "container-exec", listener.getsockname(), "c", "false", "true"]
        relay = subprocess.Popen(words, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        connections = {}
        while b"/exec/1/start" not in connections:
            connections.update([answer(listener)])
        for connection in connections.values():
            connection.close()
        answer(listener)[1].close()
        expect_in(relay.communicate(timeout=60)[1], "the connection to the engine broke")
        expect(relay.returncode, 126)


@STEPS.add
def a_change_script_that_hangs_is_killed_with_its_children(site):
    agent = site.agent()
    agent.await_root_key()
    script = {"Command": "/bin/sh", "Args": ["-c", "sleep 7785; true"], "Timeout": 8 * 10**9}
    template = {"DestPath": "local/word", "EmbeddedTmpl": '{{ with nomadVar "hanging" }}{{ .word }}{{ end }}',
                "ChangeMode": "script", "ChangeScript": script, "Splay": 0}
    for config in ({}, {"driver": "exec", "image": None}):
        agent.ask("var/hanging", {"Items": {"word": "first"}}, "PUT")
        job = site.start(HOLD, task={"Templates": [template]}, **config).reach().await_start()
        agent.ask("var/hanging", {"Items": {"word": "second"}}, "PUT")
        wait("the script's child", lambda: hangers(7785))
        eventually(lambda: expect(traces(7785), []))
        job.finish()


@STEPS.add
def root_has_dockers_capabilities_and_other_users_have_none(site):
    site.engine.add_image("unprivileged:1", "USER 1234")
    script = "grep CapEff /proc/self/status | cut -f 2"
    # The first is Docker's 14 without net_raw, and the second lacks mknod too.
    cases = [({}, 0xa80405fb), ({"cap_drop": ["mknod"]}, 0xa00405fb), ({"cap_drop": ["all"]}, 0),
             ({"task": {"User": "1234"}}, 0), ({"image": "unprivileged:1"}, 0),
             ({"cap_add": ["chown"], "cap_drop": ["chown", "mknod"]}, 0xa00405fb)]
    expect([site.run(script, **more) for more, _ in cases], [f"{mask:016x}" for _, mask in cases])


@STEPS.add
def the_stop_signal_of_an_image_counts(site):
    if site.engine.is_podman:
        site.engine.add_image("signalled:1", "STOPSIGNAL SIGUSR1")
    else:
        # The import of Docker 20.10.24 refuses that line.
        site.engine.ask("/containers/create?name=model", {"Image": "busybox:1", "Cmd": ["true"]})
        site.engine.ask("/commit?container=model&repo=signalled&tag=1", {"StopSignal": "SIGUSR1"})
        site.engine.ask("/containers/model", method="DELETE")
    job = site.start(f"trap 'exit 7' USR1; trap 'exit 8' TERM; {HOLD}", image="signalled:1",
                     task={"KillTimeout": 20 * 10**9}).reach().await_start()
    job.agent.ask(f"job/{job.name}", method="DELETE")
    expect_in(job.end().events(), "Exit Code: 7")


def checking(script):
    """The fields of a task with a script check that has plenty of time."""
    check = {"Type": "script", "Name": "c", "Command": "/bin/sh", "Args": ["-ec", script], "Interval": 10**9,
             "Timeout": 600 * 10**9}
    return {"Services": [{"Name": "checked", "Checks": [check]}]}


@ALONE.add
def a_script_check_does_not_outlive_its_agent(site):
    jobs = [site.start(HOLD, task=checking("sleep 7786; true")),
            site.start(HOLD, task=checking("sleep 7787; true"), driver="exec", image=None)]
    wait("the check in the container", lambda: hangers(7786), 120)
    first = wait("the check of the process", lambda: hangers(7787), 120)
    await_standby(jobs[0])
    site.agent().kill()
    try:
        eventually(lambda: expect(traces(7786), []))
    finally:
        site.agent().start()
        site.await_driver(site.agent())
    eventually(lambda: expect(hangers(7787) & first, set()))
    for job in jobs:
        job.finish()


@STEPS.add
def processes_can_open_their_streams_and_ignore_no_signal(site):
    streams = "cat /dev/stdin; : >/dev/stdout; : >/dev/stderr"
    mark = "$NOMAD_ALLOC_DIR/data/checked"
    script = (f"set -e; {streams}; for n in $(seq 600); do [ -e {mark} ] || sleep 0.2; done; cat {mark}; "
              "exec grep SigIgn /proc/self/status")
    for driver, user in (("raw_exec", ""), ("raw_exec", "nobody"), ("exec", "")):
        task = checking(f"{streams}; touch {mark}") | {"User": user}
        expect(site.run(script, "small", driver=driver, image=None, task=task), "SigIgn:\t" + "0" * 16)
