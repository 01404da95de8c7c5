"""What needs the controllers of cgroups v2, in a guest of 2 GB with Debian 13's kernel. -s shows the figures."""
import json
import platform
import time

import pytest

from harness import Steps, eventually, expect, expect_in, in_turn, marks
from harness.current import Guest
from network.private.site import install

STEPS = Steps()
SPIN = "for each in 1 2; do while :; do :; done & done; wait"
# `tail` keeps a line in memory until its end.
LEAK = "tail /dev/zero"


def run(guest, name, script, driver="docker", config=None, signal="SIGKILL", **resources):
    config = {"command": "/bin/sh", "args": ["-c", script], **(config or {})}
    config |= {"image": "busybox:1"} if driver == "docker" else {}
    task = {"Name": name, "Driver": driver, "Config": config, "KillSignal": signal, "Resources": resources}
    group = {"Name": name, "Tasks": [task], "RestartPolicy": {"Delay": 600 * 10 ** 9, "Interval": 3600 * 10 ** 9}}
    guest.run("nomad job run -detach -json -", answer=json.dumps({"Job": {"ID": name, "TaskGroups": [group]}}))
    eventually(lambda: expect_in(events(guest, name), "Task started"), 300, 2)


def events(guest, name):
    allocations = guest.api(f"/v1/job/{name}/allocations")
    return "\n".join(event["DisplayMessage"] for each in allocations for state in (each["TaskStates"] or {}).values()
                     for event in state["Events"])


def stop(guest, name):
    guest.run(f"nomad job stop -detach -purge {name}")
    eventually(lambda: expect(guest.run(f"docker ps -qf name=^{name}-"), ""), 120, 1)


def processor_seconds(guest, *groups, seconds=10):
    """What these children of the tasks' cgroup use in that time."""
    read = " ".join(f"$(head -1 /sys/fs/cgroup/nomad.slice/{each}/cpu.stat | cut -d ' ' -f 2)" for each in groups)
    before, after = (line.split() for line in guest.run(f"echo {read}; sleep {seconds}; echo {read}").splitlines())
    return [(int(new) - int(old)) / 1e6 for old, new in zip(before, after)]


@STEPS.add
def tasks_share_the_processors_by_their_reservations(guest):
    run(guest, "large", SPIN, CPU=2000)
    run(guest, "small", SPIN, "exec", CPU=100)
    large, small = processor_seconds(guest, "docker-*", "*.small")
    print(f"a container with 2000 gets {large / small:.1f} times the processor time of an exec task with 100")
    expect(large > 10 * small, True)
    eventually(lambda: expect(guest.run("cd /sys/fs/cgroup/nomad.slice; cat docker-*/cpu.weight *.small/cpu.weight"),
                              "200\n10\n"))
    expect("agent's memory" in guest.run("nomad status"), False)


@STEPS.add
def systemd_takes_no_limit_away(guest):
    stop(guest, "large")
    guest.run("systemctl daemon-reload")
    expect(int(guest.run("cat /sys/fs/cgroup/nomad.slice/*.small/cpu.weight")) < 100, True)
    eventually(lambda: expect(guest.run("cat /sys/fs/cgroup/nomad.slice/memory.max") == "max\n", False), 60, 1)
    stop(guest, "small")


@STEPS.add
def a_reboot_stops_a_container_by_its_own_signal(guest):
    script = "sleep 999 & trap 'kill -0 $! && echo the worker lives >>/local/notes; exit' USR1; wait"
    run(guest, "worker", script, signal="SIGUSR1")
    guest.run("(sleep 1; systemctl reboot) >/dev/null 2>&1 &")
    guest.holder.wait(200)
    guest.power_on()
    expect(guest.run("cat /var/lib/nomadd/alloc/*/worker/local/notes"), "the worker lives\n")
    guest.run("systemctl start docker nomadd")
    eventually(lambda: guest.run("docker ps | grep worker-"), 300, 2)
    stop(guest, "worker")


@STEPS.add
def a_backup_yields(guest):
    run(guest, "busy", SPIN)
    guest.run("""RESTIC_PASSWORD=secret nomad volume backup enable /srv/repository
        printf 'type = "host"\\nname = "files"\\nplugin_id = "mkdir"\\n' | nomad volume create -
        head -c 100M /dev/urandom >$(echo /var/lib/nomadd/host_volumes/*-*)/file; sync""")
    alone, = processor_seconds(guest, "docker-*")
    guest.run("nomad volume backup now files >backup.log 2>&1 &")
    eventually(lambda: guest.run("pgrep -f '^restic.* backup.*data'"), 600, 1)
    beside, = processor_seconds(guest, "docker-*")
    guest.run("pgrep restic")
    print(f"during a backup, a busy container keeps {beside / alone:.2f} of its processor time")
    expect(beside > 0.7 * alone, True)
    stop(guest, "busy")
    eventually(lambda: guest.run("! pgrep -f volume-worke[r]"), 600, 2)


@STEPS.add
def a_leak_ends_its_task_and_not_the_agent(guest):
    agent = guest.run("systemctl show -p MainPID nomadd")
    run(guest, "leak", LEAK, config={"memory_hard_limit": 4096}, MemoryMB=256)
    eventually(lambda: expect_in(guest.run("nomad status"), "had not reached its own limit"), 300, 2)
    expect_in(guest.run("dmesg"), "oom_memcg=/nomad.slice,")
    expect(guest.run("systemctl show -p MainPID nomadd"), agent)
    stop(guest, "leak")


@STEPS.add
def a_worker_that_is_killed_leaves_a_trace(guest):
    run(guest, "pool", f"while :; do {LEAK}; sleep 5; done", config={"memory_hard_limit": 100}, MemoryMB=50)
    began = time.monotonic()
    words = "Its limit is 100 MB", "killed one of its processes"
    eventually(lambda: expect_in(guest.run("nomad status"), *words), 300, 2)
    print(f"the kill of a worker is shown after {time.monotonic() - began:.0f} s")
    expect_in(guest.run("nomad job usage pool"), "Killed for lack of memory")
    stop(guest, "pool")


@STEPS.add
def a_full_disk_names_the_build_cache(guest):
    guest.run("""rm /var/lib/nomadd/host_volumes/*-*/file; mkdir build; cd build
        printf 'FROM busybox:1 AS first\\nRUN head -c 700000000 /dev/zero >/file\\nFROM busybox:1\\n' >Dockerfile
        echo 'COPY --from=first /bin/sh /copy' >>Dockerfile; docker build -q --network none .
        fallocate -l $(($(df --output=avail / | tail -1) - 100000))K /filler""")
    eventually(lambda: expect_in(guest.run("nomad status"), "build cache ('docker builder prune -a' frees it)"), 300, 3)


@marks.root
@marks.alone
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the guest runs this machine's programs")
@marks.peers("current_host", "qemu")
@marks.lasts(10)
def test_limits(package, options):
    install(options.qemu)
    guest = Guest("guest")
    guest.run("""mkdir -p image/bin && cp /bin/busybox image/bin && chroot image /bin/busybox --install /bin
        tar -cC image . | docker import - busybox:1
        echo 'client { cpu_total_compute = 4000 } server { heartbeat_grace = "5m" }' >/etc/nomadd.d/slow.hcl
        nomadd init --client""")
    guest.await_cluster([guest], [guest])
    in_turn(STEPS, guest)
