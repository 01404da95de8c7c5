"""The client on other kinds of hosts: as an ordinary user with rootless Podman, and with cgroups v2."""
import json
import os
import pathlib
import subprocess

from harness import Failure, fetch, sandbox, shell, wait
from .machine import Host

ROLE = """
    server {
      enabled = true
      bootstrap_expect = 1
    }
    client { enabled = true }
    plugin "raw_exec" {
      config { enabled = true }
    }"""


class Task:
    """A job with one task, which has started."""

    def __init__(self, agent, name, driver, script, resources=None, group=None, **config):
        self.agent, self.name = agent, name
        task = {"Name": "t", "Driver": driver, "KillTimeout": 10**9, "Resources": {"MemoryMB": 32, **(resources or {})},
                "Config": {"command": "/bin/sh", "args": ["-c", script], **config}}
        agent.ask("jobs", {"Job": {"ID": name, "TaskGroups": [{
            "Name": "g", "Tasks": [task], "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
            "RestartPolicy": {"Attempts": 0, "Mode": "fail"}, **(group or {})}]}})
        version = agent.ask(f"job/{name}")["Version"]
        self.id = wait(name, lambda: [each["ID"] for each in agent.ask(f"job/{name}/allocations")
                                      if each["JobVersion"] == version and each["DesiredStatus"] == "run"])[0]
        event = self.event("Started", "Driver Failure", "Setup Failure")
        if event["Type"] != "Started":
            raise Failure(event["DisplayMessage"])

    def event(self, *types):
        def find():
            states = self.agent.ask(f"allocation/{self.id}").get("TaskStates") or {}
            return [event for state in states.values() for event in state["Events"] if event["Type"] in types]
        return wait(f"{types[0]} of {self.name}", find, pause=0.5)[0]

    def output(self):
        url = f"http://{self.agent.address}:4646/v1/client/fs/cat/{self.id}?path=alloc/logs/t.stdout.0"
        return wait(f"output of {self.name}", lambda: fetch(url)).strip()

    def memory(self):
        return self.agent.ask(f"client/allocation/{self.id}/stats")["ResourceUsage"]["MemoryStats"]["RSS"]

    def remove(self):
        self.agent.stop(self.name)
        # The client refuses until it has heard of the stop.
        wait("collection", lambda: [fetch(f"http://{self.agent.address}:4646/v1/client/allocation/{self.id}/gc")])
        directory = f"{self.agent.machine.home}/{self.agent.name}/alloc/{self.id}"
        wait(f"the removal of {directory}", lambda: not os.path.exists(directory), 20)


def expect(what, found, wanted):
    if found != wanted:
        raise Failure(f"{what}: {found!r} instead of {wanted!r}")
    print(f"{what}: {found}", flush=True)


def drivers(agent, name):
    return wait(name, lambda: [node["Drivers"] for node in agent.ask("nodes")
                               if (node["Drivers"] or {}).get(name, {}).get("Healthy")])[0]


def restart(agent):
    agent.kill()
    agent.start()
    drivers(agent, "raw_exec")


def rootless(machine):
    """Needs Debian's podman, uidmap and slirp4netns. The user's rights exist only in this mount namespace."""
    home, own = machine.home, "/run/user/65534"
    shell(f"""set -e
        install -d -m 700 -o nobody {home}/user {home}/agent {own} {own}/podman
        echo nobody:200000:65536 > /run/ranges
        mount --bind /run/ranges /etc/subuid; mount --bind /run/ranges /etc/subgid
        mknod -m 666 /run/tun c 10 200; mount --bind /run/tun /dev/net/tun; mount -t tmpfs shm /dev/shm""")
    user = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "env", "-i", "PATH=/usr/bin:/usr/sbin",
            f"HOME={home}/user", f"XDG_RUNTIME_DIR={own}"]
    podman = [*user, "podman", "--log-level", "error"]
    shell(f"tar -cC {home}/image . | {' '.join(podman)} import -q - docker.io/library/busybox:1")
    subprocess.Popen([*podman, "system", "service", "--time", "0"], **sandbox.log("podman"))
    wait("Podman", lambda: os.path.exists(f"{own}/podman/podman.sock"))
    agent = Host(machine, "agent", 1, ROLE, user)
    print("podman:", drivers(agent, "podman")["podman"]["HealthDescription"])
    expect("user of raw_exec", Task(agent, "plain", "raw_exec", "id -un; sleep 600").output(), "nobody")
    # As a database would, it gives its files to a user that only the container knows.
    script = ("mkdir /local/www; echo -n hello > /local/www/index.html; chown -R 70 /local/www;"
              "httpd -p $NOMAD_PORT_http -h /local/www; echo $NOMAD_ADDR_http; sleep 600")
    for driver in ("docker", "podman"):
        task = Task(agent, driver, driver, script, image="busybox:1", ports=["http"])
        expect(f"{driver}: published port", fetch(f"http://{task.output()}/"), "hello")
        restart(agent)
        command = f"{os.path.dirname(machine.program[0])}/nomad alloc exec -address {agent.url} -i=false"
        wait("statistics", task.memory, 20)
        expect(f"{driver}: alloc exec after kill -9", shell(f"{command} {task.id} cat /local/www/index.html"), "hello")
        task.remove()
    private_disk(agent, [*user, machine.program[0]])
    ending = Task(agent, "ending", "docker", "exit 3", image="busybox:1")
    expect("exit code", ending.event("Terminated")["ExitCode"], 3)
    expect("containers left", json.loads(shell(" ".join(podman) + " ps -a --format json")), [])


def private_disk(agent, program):
    """A sticky disk that only a container's user can read survives an update, and can be sent to another node."""
    script = "echo -n $0 >>/alloc/data/db; chown -R 70 /alloc/data; chmod 700 /alloc/data; cat /alloc/data/db; echo"
    for version, rows in (("1", "1"), ("2", "12")):
        task = Task(agent, "sticky", "docker", "", image="busybox:1", args=["-c", f"{script}; sleep 600", version],
                    group={"EphemeralDisk": {"Sticky": True, "SizeMB": 300}})
        expect("sticky disk", task.output(), rows)
    archiver = f"{' '.join(program)} task-archiver {agent.data}/alloc/{task.id} t"
    expect("archived disk", shell(f"{archiver} | tar -xO alloc/data/db"), "12")
    task.remove()


def unified(machine):
    """A kernel that has given its controllers to cgroups v1 has none left here; then only the rest is tested."""
    root = pathlib.Path("/sys/fs/cgroup")
    if not (root / "cgroup.controllers").exists():
        shell(f"mount -t cgroup2 none {root}")
    controllers = (root / "cgroup.controllers").read_text().split()
    print("controllers:", *controllers)
    agent = Host(machine, "agent", 1, ROLE)
    drivers(agent, "exec")
    for driver in ("raw_exec", "exec"):
        task = Task(agent, driver, driver, "setsid sleep 600 & grep ^0:: /proc/self/cgroup; sleep 600", {"Cores": 1})
        expect(f"{driver}: control group", task.output(), f"0::/nomad.slice/{task.id}.t")
        group = root / task.output()[4:]
        if "memory" in controllers:
            expect(f"{driver}: memory.max", int((group / "memory.max").read_text()), 32 << 20)
        restart(agent)
        wait("statistics", task.memory)
        task.remove()
        expect(f"{driver}: group left after kill -9 of the agent and a stop", group.exists(), False)
        if "memory" in controllers:
            greedy = Task(agent, f"greedy-{driver}", driver, "exec tail /dev/zero")
            expect(f"{driver}: oom_killed", greedy.event("Terminated")["Details"]["oom_killed"], "true")
            greedy.remove()
