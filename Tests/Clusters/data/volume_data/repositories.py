"""Each kind of repository with a real server, for a Podman task, under a leader that runs only what its unit allows."""
import json
import pathlib
import re
import shutil
import subprocess

from harness import Steps, eventually, expect, expect_in, in_turn, marks, peers, sandbox, shell, wait
from harness.engines import SOCKET, configure_podman
from monitoring.alerts import Receiver

from .hosts import COUNTER, Site, holding, listing

STEPS = Steps()


def restrict_programs(host):
    """Restarts the agent with the unit's `ExecPaths`, as far as /usr/bin goes."""
    unit = (sandbox.ROOT / "deploy/nomadd.service.d/10-server.conf").read_text()
    allowed = re.findall(r"/usr/bin/\w+", " ".join(re.findall("^ExecPaths=.*", unit, re.M)))
    (host.root / "restrict").write_text(f"""
        for each in /usr/bin/setpriv {' '.join(allowed)}; do [ ! -e $each ] || mount --bind $each $each; done
        mount --rbind /usr/bin /usr/bin; mount -o remount,bind,noexec /usr/bin; exec "$@" """)
    host.run("sed -i 's|setsid|& unshare --mount sh -e /root/restrict|' /run/bin/systemctl; systemctl restart nomadd")


def serve(name, port, line):
    """Starts a server in an empty directory."""
    folder = pathlib.Path(sandbox.HOME, name)
    folder.mkdir()
    server = subprocess.Popen(line.split(), cwd=folder, env={"HOME": sandbox.HOME}, **sandbox.log(name))
    wait(name, lambda: shell(f"ss -Hltn sport = :{port}"), 180, 1)
    return server


def round_trip(site, name):
    output = site.enable("")
    expect((output.count("was read back"), "Tasks were paused" in output), (2, True))
    site.nomad("volume backup disable")
    site.nomad(f"volume restore -name {name} -node one db")
    copy = site.directory(name)
    expect(listing(copy), site.content)
    first, second = (len((copy / file).read_text().split()) for file in "az")
    expect(first - second in (0, 1), True)
    site.nomad(f"volume backup exclude {name}")


@STEPS.add
def folder(site):
    expect_in(site.enable(status=1), "does not run as root", "sftp:")


@STEPS.add
def sftp(site):
    key = f"{sandbox.HOME}/key"
    shell(f"""ssh-keygen -q -t ed25519 -N '' -f {key}; mkdir -p /run/sshd
        echo 'me:*:0:0::{sandbox.HOME}/sftp:/bin/sh' >>/etc/passwd
        echo 'sshd:*:901:901::/:/bin/false' >>/etc/passwd""")
    pathlib.Path(f"{key}.conf").write_text(
        f"AuthorizedKeysFile {key}.pub\nStrictModes no\nSubsystem sftp internal-sftp")
    root = pathlib.Path(peers.path("sshd"))
    libraries = ":".join(map(str, root.glob("usr/lib/*-linux-gnu")))
    site.repository = f"sftp:me@{sandbox.ADDRESS}:"
    expect_in(site.enable(status=1), "the SSH server runs")
    serve("sftp", 22, f"env LD_LIBRARY_PATH={libraries} {root}/usr/sbin/sshd -De -h {key} -f {key}.conf")
    expect_in(site.enable(status=1), "can log in with sftp", "/var/lib/nomadd/.ssh")
    for host, user in ((site.operator, "nomadd"), (site.one, "root"), (site.two, "root")):
        host.run(f"""cd ~{user}; mkdir -p .ssh; cp {key} .ssh/id_ed25519
            echo {sandbox.ADDRESS} $(cat {key}.pub) >.ssh/known_hosts; chown -R {user} .ssh""")
    round_trip(site, "sftp")


@STEPS.add
def s3(site):
    keys = {"accessKey": "key", "secretKey": "battery-staple"}
    identity = {"name": "me", "credentials": [keys], "actions": ["Admin"]}
    pathlib.Path(sandbox.HOME, "s3.json").write_text(json.dumps({"identities": [identity]}))
    server = serve("s3", 8333, f"""{peers.path('seaweedfs')} server -dir=. -ip={sandbox.ADDRESS} -s3
        -s3.config=../s3.json -master.volumeSizeLimitMB=64 -volume.max=50 -master.telemetry=false""")
    site.repository = f"s3:http://{sandbox.ADDRESS}:8333/backups"
    round_trip(site, "s3")
    server.kill()


@STEPS.add
def rest(site):
    serve("rest", 8000, f"{peers.path('rclone')} serve restic --addr :8000 --user me --pass staple .")
    site.repository = f"rest:http://me:stable@{sandbox.ADDRESS}:8000/"
    output = site.enable(status=1)
    expect(("credentials" in output, "stable" in output), (True, False))
    site.repository = site.repository.replace("stable", "staple")
    round_trip(site, "rest")


@STEPS.add
def notifications(site):
    def await_message(*parts):
        wait(f"a message with {parts}", lambda: any(
            all(part in json.dumps(alert) for part in parts)
            for _, body in site.receiver.taken for alert in json.loads(body)["Alerts"]), 120, 1)
        site.receiver.taken.clear()

    # Earlier steps have caused messages too.
    site.receiver.taken.clear()
    site.enable("-detach -max-pause 1ms")
    site.refuses("volume backup now db", "within a pause of 1ms")
    await_message("volume-backup-failing", "raise -max-pause")
    site.enable("-detach -max-pause 30s")
    # A backup with the former limit may still be running.
    eventually(lambda: site.back_up("db"))
    await_message("volume-backup-failing", "resolved")
    # The next backup hangs, and the server's clock is ten hours ahead.
    with holding(site.two, "restic", "config"):
        library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        site.operator.run(
            f"LD_PRELOAD={library} FAKETIME=+10h FAKETIME_DONT_FAKE_MONOTONIC=1 systemctl restart nomadd")
        await_message("volume-backup-old", site.volume[:8], "is overdue")


@marks.root
@marks.docker
@marks.peers("podman-4", "rclone", "seaweedfs", "sshd")
@marks.lasts(5)
def test_repositories(options):
    podman = configure_podman(peers.path("podman-4"), sandbox.HOME)
    site = Site(options, 1)
    site.receiver = Receiver(sandbox.ADDRESS)
    alerts = {"webhook": site.receiver.url, "delay": "1s", "resolve_delay": "1s"}
    (site.operator.config / "alerts.json").write_text(json.dumps({"server": {"alerts": alerts}}))
    restrict_programs(site.operator)
    sandbox.make_image()
    site.two.run(f"""export {' '.join(map('='.join, podman.items()))}
        tar -cC {sandbox.HOME}/image . | podman import - docker.io/library/busybox:1
        setsid podman system service --time 0 unix://{SOCKET} </dev/null >{sandbox.HOME}/engine.log 2>&1 &""")
    site.two.ask(f"test -S {SOCKET}; systemctl restart nomadd")
    eventually(lambda: expect_in(site.nomad("node status two"), "podman"), 120, 1)
    site.start_counter(Driver="podman", Config={
        "image": "docker.io/library/busybox:1", "network_mode": "none", "command": "sh", "args": ["-c", COUNTER]})
    in_turn(STEPS, site)


@marks.root
@marks.peers("restic")
def test_restic_that_keeps_trying(options):
    site = Site(options)
    for host in site.clients:
        shutil.copy(options.restic, host.root.parent / "bin")
    site.repository = f"s3:http://{sandbox.ADDRESS}:9/closed"
    output = site.enable(status=1)
    expect_in(output, "restic cannot use the repository", "connection refused")
    expect("retrying" in output, False)


@marks.root
def test_room_for_a_sparse_file(options):
    """Debian's restic 0.14 writes the holes, so the restore needs more room than the volume has taken."""
    site = Site(options)
    shell(f"truncate -s 300M {site.create('db')}/sparse")
    site.enable("")
    site.two.run("mkdir -p /var/lib/nomadd/host_volumes; mount -t tmpfs -o size=450m none /var/lib/nomadd/host_volumes")
    site.refuses("volume restore -name copy -node two db", "sparse files", "needs 556")
