"""A client under a real systemd: a restart of the unit ends no task, and a shutdown stops them in order.

systemd runs as process 1 of namespaces of its own, in a control group of its own, and knows no units but ours.
"""
import contextlib
import os
import pathlib
import subprocess
import time

from harness import Agent, eventually, expect, sandbox, shell, wait
from jobs.workloads.desk import Desk, becomes, task

from .site import NO_RETRY, QUICK, SERVER, block, client_settings, shows

TARGET = "[Unit]\nDefaultDependencies=no\n"
UNITS = {
    "default.target": "[Unit]\nWants=nomadd.service\n",
    "sysinit.target": TARGET, "basic.target": TARGET, "shutdown.target": TARGET,
    "poweroff.target": TARGET + "Requires=end.service\nAllowIsolate=yes\n",
    "end.service": TARGET + "Requires=shutdown.target\nAfter=shutdown.target\nSuccessAction=exit-force\n"
                            "[Service]\nType=oneshot\nExecStart=/bin/true\n",
}
BOOT = """echo $$ >{group}/cgroup.procs
    exec unshare --cgroup --ipc --uts --mount --pid --fork --kill-child --mount-proc sh -ec '
      mount -t tmpfs run /run && mount -t tmpfs dev /dev && mknod -m 666 /dev/null c 1 3
      mknod -m 666 /dev/zero c 1 5 && mknod -m 666 /dev/urandom c 1 9 && touch {home}/console.log /dev/console
      mount --bind {home}/console.log /dev/console
      mkdir /dev/pts /dev/shm && ln -s pts/ptmx /dev/ptmx
      umount -R /sys/fs/cgroup && mount -o remount,bind,ro /sys && mount -t cgroup2 none /sys/fs/cgroup
      cat /proc/sys/kernel/random/uuid >/run/boot && mount --bind /proc/sys /proc/sys
      mount -o remount,bind,ro /proc/sys && mount --bind /run/boot /proc/sys/kernel/random/boot_id
      for generators in /usr/lib/systemd/system-generators /usr/lib/systemd/system-shutdown; do
        if [ -d $generators ]; then mount -t tmpfs none $generators; fi
      done
      exec setpriv --bounding-set -sys_boot,-sys_time,-sys_module env -i container=test \
        SYSTEMD_UNIT_PATH=/etc/systemd/system:{home}/units /lib/systemd/systemd'"""


@contextlib.contextmanager
def control_group():
    """Yields a new group of the unified hierarchy."""
    parent = next(line.split()[1] for line in open("/proc/self/mounts") if line.split()[2] == "cgroup2")
    group = f"{parent}/{os.path.basename(sandbox.HOME)}"
    os.mkdir(group)
    try:
        yield group
    finally:
        pathlib.Path(group, "cgroup.kill").write_text("1")
        eventually(lambda: [os.rmdir(path) for path, _, _ in os.walk(group, topdown=False)])


class System:
    """One boot."""

    def __init__(self, group):
        self.process = subprocess.Popen(["sh", "-ec", BOOT.format(group=group, home=sandbox.HOME)],
                                        stdin=subprocess.DEVNULL, **sandbox.log("systemd"))

    def control(self, *words):
        first = pathlib.Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().strip()
        subprocess.run(["nsenter", "--target", first, "--mount", "--pid", "systemctl", *words], check=True)

    def power_off(self):
        self.control("start", "--no-block", "--job-mode=replace-irreversibly", "poweroff.target")
        wait("the end of systemd", lambda: self.process.poll() is not None, 60)


def install(site, settings):
    """Installs the unit with its program and its user where only the sandbox sees them. Returns the agent."""
    home = site.home
    shell(f"""ip link add agent up type bridge && ip address add 10.77.0.1/32 dev agent
        mkdir {home}/units {home}/lib /run/upper /run/work && mount --bind {home}/lib /var/lib
        mount -t overlay -o lowerdir=/usr/bin,upperdir=/run/upper,workdir=/run/work programs /usr/bin
        install {site.programs}/nomadd /usr/bin/nomadd
        systemd-sysusers {sandbox.ROOT}/deploy/nomadd.sysusers 2>&1
        rm -rf /etc/nomadd.d /etc/systemd/system/*
        cp -r {sandbox.ROOT}/deploy/nomadd.service* {home}/units""")
    agent = Agent([], "agent", "10.77.0.1", settings)
    agent.data = pathlib.Path("/var/lib/nomadd")  # The agent refuses a `data_dir` that the unit overrides.
    configure(agent, settings)
    site.agents.append(agent)
    log = f"[Service]\nStandardOutput=append:{agent.log}\nStandardError=inherit\n"
    for name, text in (UNITS | {"nomadd.service.d/log.conf": log}).items():
        (home / "units" / name).write_text(text)
    return agent


def configure(agent, settings):
    agent.settings = settings
    shell(f"install -D -m 644 {agent.write_settings()} /etc/nomadd.d/agent.hcl")


def noting(name, driver, signal, more="", then="exit 0"):
    """A task that prints when it starts and when it gets its `kill_signal`, and ignores systemd's SIGTERM."""
    script = f"trap '' TERM; trap 'echo stopped $(date +%s.%N); {then}' {signal}; echo started; "
    return task(script + "while :; do sleep 0.1; done", name, driver, f'kill_signal = "SIG{signal}"\n{more}')


def run(site):
    agent = install(site, client_settings("agent") + SERVER)

    @shows("task.kill_signal", "task.kill_timeout")
    def a_shutdown_stops_tasks_and_a_restart_of_the_unit_does_not(desk):
        batch = Desk(desk.command, desk.servers, desk.clients, "batch")
        with control_group() as group:
            system = System(group)
            wait("the node", lambda: [node for node in agent.ask("nodes") if node["Status"] == "ready"])
            sidecar = block("lifecycle", 'hook = "prestart"', "sidecar = true")
            desk.run(QUICK + NO_RETRY + noting("main", "exec", "USR1") + noting("beside", "raw_exec", "HUP", sidecar)
                     + noting("stubborn", "raw_exec", "USR2", 'kill_timeout = "6s"', then=":"))
            batch.run(NO_RETRY + noting("main", "raw_exec", "USR1"), "batch")
            [one], [work] = desk.find("running"), batch.find("running")

            def lines(allocation, name):
                return (agent.data / "alloc" / allocation / f"alloc/logs/{name}.stdout.0").read_text().splitlines()

            tasks = [(one, "main"), (one, "stubborn"), (one, "beside"), (work, "main")]
            system.control("restart", "nomadd")
            becomes(lambda: [lines(*each) for each in tasks], [["started"]] * 4)
            start = time.monotonic()
            system.power_off()
            print(f"        the shutdown took {time.monotonic() - start:.0f} s")
            expect([[line.split()[0] for line in lines(*each)] for each in tasks], [["started", "stopped"]] * 4)
            stubborn, beside = (float(lines(one, name)[1].split()[1]) for name in ("stubborn", "beside"))
            expect(beside - stubborn > 2, True)
        with control_group() as group:
            system = System(group)
            # No exit has counted as a failure, nor that of the batch task as the end of its work.
            becomes(lambda: [lines(*each)[2:] for each in tasks], [["started"]] * 4)
            becomes(lambda: (desk.find("running"), batch.find("running")), ([one], [work]))

    return site.play([a_shutdown_stops_tasks_and_a_restart_of_the_unit_does_not])
