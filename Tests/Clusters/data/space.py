"""One host with a small disk for its server, its volumes and Docker, and jobs that want more than it has."""
import pathlib

import pytest

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker

JOB = """job "{name}" {{
  group "main" {{
    update {{ max_parallel = 0 }}
    reschedule {{ delay = "5s" }}
    ephemeral_disk {{ size = 10 }}
    volume "data" {{
      type   = "host"
      source = "{name}"
    }}
    task "{name}" {{
      driver       = "docker"
      kill_timeout = "1s"
      logs {{
        max_files     = 1
        max_file_size = 1
      }}
      volume_mount {{
        volume      = "data"
        destination = "/data"
      }}
      resources {{
        memory     = {reserved}
        memory_max = 1000
      }}
      config {{
        image = "busybox:1"
        args  = ["sh", "-c", "{script}; sleep 999"]
      }}
    }}
  }}
}}
"""
VOLUME = """type = "host"
name = "{}"
plugin_id = "mkdir"
capability {{
  access_mode     = "single-node-writer"
  attachment_mode = "file-system"
}}
"""
GROW = "for n in $(seq 999); do fallocate -l 6M {}/$n; sleep 1; done"
MEMORY = pathlib.Path("/sys/fs/cgroup/memory")
STEPS = Steps()


class Site:
    def __init__(self, preparation="true"):
        self.host = Host("small")
        self.run = self.host.run
        self.run(f"""{preparation}
            ip route add default via {sandbox.ADDRESS}
            truncate -s 1G disk && mkfs.ext4 -qm0 disk && mount -o loop disk /var/lib
            systemd-tmpfiles --create {sandbox.ROOT}/deploy/nomadd.tmpfiles""")
        start_docker([self.host], [Image("busybox:1")])
        (self.host.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
        self.run("nomadd init --client")
        self.host.ask("nomad operator scheduler set-config -memory-oversubscription=true")

    def submit(self, name, script, reserved=16):
        eventually(lambda: self.run("nomad volume create -", answer=VOLUME.format(name)), 60, 1)
        self.run("nomad job run -detach -", answer=JOB.format(name=name, script=script, reserved=reserved))
        self.reaches(name, ["running"])

    def reaches(self, name, states):
        path = f"/v1/job/{name}/allocations"
        eventually(lambda: expect([each["ClientStatus"] for each in self.host.api(path)], states), 120, 1)

    def says(self, *parts):
        eventually(lambda: expect_in(" ".join(self.host.attempt("nomad status")[1].split()), *parts), 60, 1)

    def leave_free(self, megabytes):
        self.run(f"""rm -f /var/lib/filler; sync -f /var/lib
            fallocate -l $(($(df -m --output=avail /var/lib | tail -1) - {megabytes}))M /var/lib/filler""")


@STEPS.add
def a_task_beyond_its_reservation_is_offered_to_the_kernel_first(site):
    def score(name):
        return int(site.run(f"docker exec $(docker ps -qf name={name}) cat /proc/1/oom_score_adj"))

    site.submit("hungry", "fallocate -l 40M /dev/shm/held")
    eventually(lambda: expect(score("hungry") >= 500, True), 60, 1)
    expect(score("large"), 0)
    site.run("nomad job exec hungry rm /dev/shm/held")
    eventually(lambda: expect(score("hungry"), 0), 60, 1)


@STEPS.add
def who_grows_is_stopped_and_who_is_large_is_named(site):
    for name, place, text in (("inner", "/tmp", "a container of the job inner"), ("outer", "/data", "volume outer")):
        site.leave_free(120)
        site.submit(name, GROW.format(place))
        site.reaches(name, ["failed"])
        site.says(f"{text} grew")
    site.says("the volume large with over")
    site.reaches("large", ["running"])
    site.reaches("inner", ["failed"])
    site.run("ls /var/lib/nomadd/host_volumes/*/1")


@STEPS.add
def a_server_works_on_a_full_disk_and_copies_can_be_deleted(site):
    volume = next(each["ID"] for each in site.host.api("/v1/volumes?type=host") if each["Name"] == "large")
    home = f"/var/lib/nomadd/host_volumes/{volume}"
    site.run(f"mkdir {home}.former-1 {home}.former-2")
    eventually(lambda: expect_in(site.run("nomad volume copies large"), "former-1", "former-2"), 60, 1)
    site.run(f"nomad volume copies -delete -yes {volume}.former-1")
    site.run(f"test ! -e {home}.former-1; ls {home}.former-2 {home}/all")
    process = site.run("while :; do cat /dev/zero >>/var/lib/filler || sleep 0.2; done >/dev/null 2>&1 & echo $!")
    # Together these are more than the journal holds.
    job = JOB.format(name="wide", script="#" * 400_000, reserved=16).replace('"main" {', '"main" {\ncount = 0')
    for number in range(8):
        site.run("nomad job run -detach - >/dev/null", answer=job.replace("999", str(number)))
    site.run("nomad job stop -detach large")
    site.host.ask("nomad volume delete -type host -erase large")
    site.run(f"kill {process}")
    site.run(f"ls -d {home}*", 2)


@marks.docker
@marks.lasts(2)
def test_space(package):
    site = Site()
    site.submit("large", "fallocate -l 500M /data/all")
    in_turn(STEPS, site)


@marks.docker
@pytest.mark.skipif(not MEMORY.exists(), reason="this needs cgroups v1, and test_limits has the case for v2")
def test_the_end_of_memory_spares_the_task_within_its_reservation(package):
    """The host sees one cgroup as its root, whose limit stands for its memory. Each `dd` holds its block."""
    def hold(megabytes):
        return f"dd if=/dev/zero bs={megabytes}M count=1 | sleep 999"

    name = pathlib.Path(sandbox.HOME).name
    group = MEMORY / name
    (group / name).mkdir(parents=True)
    # The last mount keeps the paths in /proc/PID/cgroup true.
    site = Site(f"""mkdir root; mount --bind {group} root; umount {MEMORY}; mount --move root {MEMORY}
        mount --bind {MEMORY} {group}""")
    try:
        site.submit("cache", hold(140), reserved=256)
        (group / "memory.limit_in_bytes").write_text(str(320 << 20))
        site.submit("hungry", f"while [ $(pidof dd | wc -w) -ge $((n++)) ]; do {hold(10)} & sleep 1; done; exit 137")
        site.says("hungry", "The host has run out of memory")
        site.run("nomad job exec cache pidof dd")
        expect([each["TaskStates"]["cache"]["Restarts"] for each in site.host.api("/v1/job/cache/allocations")], [0])
    finally:
        site.run("docker ps -aq | xargs -r docker rm -f || true")
        sandbox.shell(f"find /sys/fs/cgroup -depth -type d -path '*/{name}*' -delete || true")
