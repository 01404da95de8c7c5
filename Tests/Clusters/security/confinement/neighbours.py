"""What a job can do to the host's mounts and ports and to other jobs, on an agent as `nomadd init` makes it.

The checks are run on `jobs.Secured`, which has the host volume `disks`.
"""
import contextlib
import http.client
import http.server
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import threading
import time

from forming import joining
from harness import Steps, expect, expect_in, sandbox, shell, wait
from security.client_access import running

from .jobs import CONFIGURATION, DISKS

BRIDGE = {"Networks": [{"Mode": "bridge"}]}

STEPS = Steps()


def inside(*words):
    """The words that run a program on the agent's machine."""
    return ["nsenter", "--net=/run/netns/secured", *words]


@STEPS.add
def a_read_only_volume_is_read_only_in_all_its_file_systems(cluster):
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "disks", "ReadOnly": True}}}
    task = {"VolumeMounts": [{"Volume": "v", "Destination": "/v"}]}
    for driver in ("exec", "docker"):
        output = cluster.run("cat '/v/second disk/marker'; touch /v/new '/v/second disk/new'", driver, task, group)
        expect((output.split()[0], output.count("Read-only file system")), ("marker", 2))
    shell(f"touch '{DISKS}/second disk/by-the-host'")


@STEPS.add
def the_engine_gets_no_path_in_a_read_only_volume(cluster):
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "disks", "ReadOnly": True}}}
    task = {"VolumeMounts": [{"Volume": "v", "Destination": "/v"}]}
    script = "until [ -e /alloc/data/seen ]; do sleep 0.1; done"
    run = threading.Thread(target=cluster.run, args=(script, "docker", task, group))
    run.start()
    name = wait("the container", lambda: shell("docker ps --filter name=^t- --format {{.Names}}").strip(), 120, 0.3)
    mounts = json.loads(shell(f"docker inspect {name}"))[0]["Mounts"]
    # The container may exit, and kill the command, before that has ended.
    shell(f"docker exec {name} touch /alloc/data/seen || [ $? = 137 ]")
    run.join()
    sources = {each["Destination"]: each["Source"] for each in mounts}
    expect(["/.mounts." in sources[place] for place in ("/v", "/v/second disk")], [True, True])


@STEPS.add
def no_text_of_a_job_becomes_an_option_of_the_engine(cluster):
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "disks"}}}
    mount = {"Volume": "v", "Destination": "/v,b"}
    expect(cluster.run("ls -d /v*", "docker", {"VolumeMounts": [mount]}, group), "/v,b")
    # Podman gets a read-only volume in another form, which cannot hold every path.
    output = cluster.run("ls -d /v*", "docker", {"VolumeMounts": [mount | {"ReadOnly": True}]}, group)
    if cluster.is_podman:
        expect_in(output, "failed: ", "has a comma")
    else:
        expect(output, "/v,b")
    expect_in(cluster.run("true", "docker", logging=[{"config": [{"MAX-SIZE": "1m"}]}]), "failed: ", "volumes.enabled")


@STEPS.add
def the_agents_files_are_covered_wherever_a_mount_lands(cluster):
    # Another task has put a link where /etc will be mounted.
    link = {"Name": "link", "Driver": "docker", "Lifecycle": {"Hook": "prestart"}, "Resources": {"MemoryMB": 64},
            "Config": {"image": "busybox:1", "command": "ln", "args": ["-s", "/elsewhere", "/t/etc"],
                       "volumes": ["../t:/t"]}}
    shell(f"chmod a+rx {CONFIGURATION}")
    script = f"ls /elsewhere/passwd; ls /elsewhere/{CONFIGURATION.name}"
    expect(cluster.run(script, beside=[link]), "/elsewhere/passwd")
    expect([line for line in shell("cat /proc/self/mounts").splitlines() if "/views" in line], [])


@STEPS.add
def the_runtime_follows_no_link_that_a_task_can_make(cluster):
    home, runtime = pathlib.Path(sandbox.HOME), shutil.which("runc")
    shutil.copy(runtime, home / "runc")
    (home / "noting").write_text(
        f'#!/bin/sh\n[ "$3" != run ] || cat /proc/self/mounts >{home}/mounts\nexec {home}/runc "$@"\n')
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "disks"}}}
    task = {"VolumeMounts": [{"Volume": "v", "Destination": "/v"}]}
    script = """for place in /local /alloc/data '/v/second disk'; do ln -sfn /etc "$place/link"; cd "$place/link"; done
        rm '/v/second disk/link'; grep -c nosymfollow /proc/self/mounts"""
    shell(f"chmod 755 {home}/noting && mount --bind {home}/noting {runtime}")
    try:
        expect(cluster.run(script, task=task, group=group), "0")
    finally:
        shell(f"umount --lazy {runtime}")
    # Linux before 5.14 has no such barrier.
    if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (5, 14):
        options = {line.split()[1]: line.split()[3] for line in (home / "mounts").read_text().splitlines()}
        places = [place for place in options if re.search(r"/\.mounts\.t-[^/]*/[01]$|/views/\d+.*disk$", place)]
        expect((len(places) >= 3, [place for place in places if "nosymfollow" not in options[place]]), (True, []))
    link = {"Name": "link", "Driver": "docker", "Lifecycle": {"Hook": "prestart"}, "Resources": {"MemoryMB": 64},
            "Config": {"image": "busybox:1", "command": "ln", "args": ["-s", "local", "/t/dev"],
                       "volumes": ["../t:/t"]}}
    expect_in(cluster.run("true", beside=[link]), "failed: ", "/dev is no longer a directory")


@STEPS.add
def a_job_chooses_no_address_on_the_bridge(cluster):
    for name, value in (("MAC", "02:00:00:00:00:42"), ("IP", "172.26.64.42")):
        group = {"Networks": [{"Mode": "bridge", "CNI": {"Args": {name: value}}}]}
        expect_in(cluster.run("true", group=group), "failed: ", f"the bridge takes no {name}")
    expect(cluster.run("echo ran", group={"Networks": [{"Mode": "bridge", "CNI": {"Args": {"TEAM": "a"}}}]}), "ran")


@STEPS.add
def no_file_of_a_task_is_where_the_runtime_works(cluster):
    link = {"Name": "link", "Driver": "docker", "Lifecycle": {"Hook": "prestart"}, "Resources": {"MemoryMB": 64},
            "Config": {"image": "busybox:1", "command": "ln", "args": ["-s", "local", "/t/alloc"],
                       "volumes": ["../t:/t"]}}
    expect_in(cluster.run("true", beside=[link]), "failed: ", "/alloc is no longer a directory")
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "disks"}}}
    task = {"VolumeMounts": [{"Volume": "v", "Destination": "/sys"}]}
    expect_in(cluster.run("true", task=task, group=group), "failed: ", "the runtime relies on /sys")


@STEPS.add
def a_working_directory_is_entered_with_the_rights_of_the_task(cluster):
    shell("mkdir -p /usr/local/closed/inner && chmod 700 /usr/local/closed")
    expect_in(cluster.run("true", work_dir="/usr/local/closed/inner"), "failed: ", "Exit Code: 126")
    expect(cluster.run("touch file; pwd; env | grep WORK_DIR", work_dir="/local/new/inner"), "/local/new/inner")


@STEPS.add
def a_link_as_the_target_of_a_mount_leaves_the_logs_read_only(cluster):
    link = {"Name": "link", "Driver": "exec", "Lifecycle": {"Hook": "prestart"}, "Resources": {"MemoryMB": 64},
            "Config": {"command": "sh", "args": ["-c", "ln -s . /alloc/data/link; ln -s /local /alloc/link"]}}
    mount = {"type": "bind", "source": "../alloc", "target": "/alloc/data/link"}
    expect_in(cluster.run("touch /alloc/data/logs/new", "docker", beside=[link], mount=[mount]), "Read-only")


@STEPS.add
def an_allocations_directory_is_closed_to_the_local_users_and_no_container_opens_it(cluster):
    expect_in(cluster.run("true", "docker", volumes=["..:/x"]), "failed: ", "volumes.enabled")


@STEPS.add
def the_pause_container_runs_the_agents_own_image(cluster):
    def image():
        script = "until [ -e /alloc/data/seen ]; do sleep 0.1; done"
        run = threading.Thread(target=cluster.run, args=(script, "docker"), kwargs={"group": BRIDGE})
        run.start()
        name = wait("the container", lambda: shell("docker ps --filter name=^t- --format {{.Names}}").strip(), 120, 0.3)
        found = shell(f"docker inspect --format {{{{.Image}}}} nomad_init_{name[2:]}")
        # The container may exit, and kill the command, before that has ended.
        shell(f"docker exec {name} touch /alloc/data/seen || [ $? = 137 ]")
        run.join()
        # An image cannot be removed while a container of it runs.
        wait("the end of the pause container", lambda: not shell(f"docker ps -aq --filter name={name[2:]}"))
        return found.strip()

    first = image()
    # What a job's `load` can do. This image has no /pause, so a container of it would not even start.
    shell("docker tag busybox:1 localhost/nomadd-pause:1")
    expect(image(), first)
    shell(f"docker rmi --force {first}")
    expect(cluster.run("echo imported again", "docker", group=BRIDGE), "imported again")


@STEPS.add
def a_job_takes_no_port_from_a_program_of_the_host(cluster):
    def run(port, driver="exec"):
        network = {"Mode": "bridge", "ReservedPorts": [{"Label": "web", "Value": port, "To": 8080}]}
        return cluster.run("echo mapped", driver, group={"Networks": [network]})

    for port in (4646, 4647, 4648, 4653):
        expect_in(run(port), "failed: ", f'port {port} ("web") is held by the agent itself')
    server = subprocess.Popen(inside("busybox", "httpd", "-f", "-p", "127.0.0.1:8002"))
    wait("the server", lambda: ":1F42 " in shell(" ".join(inside("cat", "/proc/net/tcp"))))
    refusal = run(8002, "docker")
    server.kill()
    server.wait()
    expect_in(refusal, "failed: ", f'"busybox" (process {server.pid}) at 127.0.0.1:8002')
    # The port is free now, also for one job after another.
    expect([run(8002), run(8002, "docker")], ["mapped", "mapped"])


@STEPS.add
def a_stream_at_a_servers_own_client_ends_with_its_token(cluster):
    agent = cluster.agent
    task = {"Name": "t", "Driver": "exec", "Resources": {"MemoryMB": 64},
            "Config": {"command": "/bin/sh", "args": ["-c", "while :; do echo tick; sleep 0.2; done"]}}
    agent.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
    path = f"/v1/client/fs/logs/{running(agent)}?task=t&type=stdout&follow=true"
    token = agent.ask("acl/token", {"Type": "management"})
    connection = http.client.HTTPSConnection(agent.address, 4646, timeout=60, context=agent.context)
    connection.request("GET", path, headers={"X-Nomad-Token": token["SecretID"]})
    answer = connection.getresponse()
    expect(answer.status, 200)
    agent.ask(f"acl/token/{token['AccessorID']}", method="DELETE")
    # A client by itself would remember the token for 30 seconds.
    end = time.monotonic() + 20
    with contextlib.suppress(OSError, http.client.IncompleteRead):
        while answer.read1() and time.monotonic() < end:
            pass
    is_in_time = time.monotonic() < end
    agent.ask("job/j", method="DELETE")
    expect(is_in_time, True)


@STEPS.add
def a_secured_client_looks_for_no_consul(cluster):
    expect(cluster.false_consul.poll(), None)
    expect_in(cluster.agent.log.read_text(), "not looking for Consul")


@STEPS.add
def with_acls_dns_listens_on_loopback(cluster):
    joining.PROGRAMS = cluster.bin
    machine = joining.Machine("bound", 31)
    machine.set_up("init", "--client", "--bind", machine.address)
    # The kernel writes 127.0.0.1:4653 as 0100007F:122D.
    found = wait("DNS", lambda: re.findall(r" (\w+):122D ", shell(f"cat /proc/{machine.process.pid}/net/udp")))
    machine.stop()
    expect(found, ["0100007F"])


@STEPS.add
def the_token_of_the_local_agent_goes_to_no_other(cluster):
    tokens = []

    class Recorder(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            tokens.append(self.headers.get("X-Nomad-Token"))
            self.send_response(200)
            self.end_headers()

        def log_message(self, *arguments):
            pass

    server = http.server.HTTPServer(("127.0.0.1", 0), Recorder)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    address = f"127.0.0.1:{server.server_port}"

    def nomad(*words):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("NOMAD_")}
        return subprocess.run([f"{cluster.bin}/nomad", *words], stdin=subprocess.DEVNULL, env=environment,
                              capture_output=True, text=True, timeout=60)

    shell(f"rm -rf /etc/nomadd.d && ln -s {CONFIGURATION} /etc/nomadd.d")
    nomad("operator", "api", f"http://{address}/v1/jobs")
    os.unlink("/etc/nomadd.d")
    expect(tokens, [None])
    authority = next(CONFIGURATION.glob("tls/ca*.pem"))
    advice = nomad("node", "status", f"-address=https://{address}", f"-ca-cert={authority}").stderr
    server.shutdown()
    expect_in(advice, "Send it no token")


@STEPS.add
def strangers_have_little_room_for_large_bodies(cluster):
    def begin(token):
        connection = cluster.agent.context.wrap_socket(
            socket.create_connection((cluster.agent.address, 4646), 60), server_hostname=cluster.agent.address)
        head = f"PUT /v1/jobs/parse HTTP/1.1\r\nHost: a\r\nX-Nomad-Token: {token}\r\nContent-Length: {size}\r\n\r\n"
        with contextlib.suppress(OSError):
            connection.sendall(head.encode() + b" " * (size - 2))
        return connection

    def is_answered(connection):
        with connection, contextlib.suppress(OSError):
            connection.sendall(b"{}")
            return connection.recv(5) == b"HTTP/"
        return False

    size = 12 << 20
    known, unknown = ([begin(token) for _ in range(4)] for token in (cluster.agent.token, "unknown"))
    wait("the warning", lambda: "requests are using too much memory" in cluster.agent.log.read_text())
    expect([is_answered(each) for each in known], [True] * 4)
    expect(all([is_answered(each) for each in unknown]), False)
