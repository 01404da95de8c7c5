"""Volumes outlive killed agents, full disks and lost hosts."""
import json
import os
import re
import shutil
import subprocess
import time

from harness import Steps, eventually, expect, expect_in, fetch, in_turn, marks, peers, processes, sandbox, wait
from harness.host import Host
from monitoring.page.browser import Browser

from .hosts import CREDENTIALS, PASSWORD, Site, await_growth, holding, listing

STEPS = Steps()
# The page shows an outcome only after the work, which can be a dozen runs of restic, behind those of other work.
WORK_SECONDS = 300


@STEPS.add
def web_ui(site):
    os.environ["TMPDIR"] = sandbox.HOME
    browser, volume = Browser(), site.directory("db").name
    browser.driver.get(re.search(r"https://\S+ott=\S+", site.greeting)[0])
    browser.sees("Volumes backed up")
    browser.go(f"storage/volumes/dynamic/{volume}@default")
    browser.sees("read back", "Last backup")
    browser.audit()
    snapshot = site.history("db")["Snapshots"][0]["ID"][:8]
    browser.act("Restore", f"nomad volume restore -snapshot={snapshot} -node=two {volume[:8]}")
    browser.sees("The former copy stays", seconds=WORK_SECONDS)
    for node in ("one", "two"):
        browser.act("Move", f"nomad volume move {volume[:8]} {node}")
        browser.sees(f"The volume db is on {node}.", seconds=WORK_SECONDS)
    browser.act("Back up now", f"nomad volume backup now {volume[:8]}")
    browser.sees("is saved", seconds=WORK_SECONDS)
    browser.driver.quit()


@STEPS.add
def stale_lock(site):
    """A live lock is named, and that of a dead restic on the same host is removed."""
    restic = f"{CREDENTIALS} RESTIC_PASSWORD={PASSWORD} /usr/bin/restic -r {site.repository}/volumes"
    # It holds an exclusive lock while it waits for a writer to the pipe.
    holder = site.two.run(f"mkfifo /run/new; {restic} key passwd --new-password-file /run/new >/run/out 2>&1 & echo $!")
    wait("the lock", lambda: site.restic("volumes", "list locks"))
    site.refuses("volume backup now db", "another restic has locked the repository")
    site.two.run(f"kill -9 {holder}")
    site.back_up("db")


@STEPS.add
def long_pause(site):
    """It ends in time, and the check that would restart the task does not fail."""
    site.enable("-detach -max-pause 8s -yes -keep-last 1 -keep-daily 0 -keep-weekly 0")
    with holding(site.two, "rsync", "--recursive?--delete"):
        site.refuses("volume backup now db", "within a pause of 8s")
    site.await_counting("db")
    expect(site.running("db")[0]["TaskStates"]["t"]["Restarts"], 0)


@STEPS.add
def killed_in_pause(site):
    site.enable("-detach -max-pause 10m -yes -keep-last 1 -keep-daily 0 -keep-weekly 0")
    file = site.directory("db") / "a"
    with holding(site.two, "rsync", "--recursive?--delete") as held:
        backup = site.begin("volume backup now db")
        wait("the pause", held.exists)
        workers = [str(pid) for pid, line in processes().items() if "volume-worker" in line]
        site.two.run(f"kill -9 {' '.join(workers)} $(cat /run/agent)")
        await_growth(file)
        expect(backup.result()[0], 1)
    site.two.kill()
    site.two.start()
    eventually(lambda: site.back_up("db"), 90, 1)


@STEPS.add
def late_changes(site):
    """After the live pass, a file changes but keeps its size and time. The second time, one replaces a directory.

    The snapshot has the change, so its time must be later.
    """
    directory = site.directory("db")
    site.two.run(f"cd {directory}; mkdir -p kind/inner; echo 0 >same; touch -d 2020-01-01 same")
    for number, more in ((1, ""), (2, "rm -r kind; touch kind")):
        with holding(site.two, "find", "-newerct") as held:
            backup = site.begin("volume backup now db")
            wait("the end of the live pass", held.exists)
            site.two.run(f"cd {directory}; echo {number} >same; touch -d 2020-01-01 same; {more}")
            changed = time.time_ns()
        expect_in(backup.result()[1], "is saved")
        expect(site.restic("volumes", "dump latest /data/same"), f"{number}\n")
        expect(changed < site.history("db")["Snapshots"][0]["Time"] < time.time_ns(), True)


@STEPS.add
def full_disk(site):
    """Without room for a copy, the pause must suffice for an upload."""
    site.enable("-detach -max-pause 10ms")
    before = site.history("db")["Snapshots"]
    site.two.run("mount -t tmpfs -o size=1m none /var/lib/nomadd/host_volumes/.work")
    site.refuses("volume backup now db", "free disk space")
    site.says("Volume db: Its backup to the repository fails.", "free disk space")
    eventually(lambda: expect_in(site.nomad("operator api /v1/metrics?format=prometheus"), "volume-backup-failing"))
    expect(site.history("db")["Snapshots"], before)
    site.two.run("umount /var/lib/nomadd/host_volumes/.work")
    site.enable("-detach -max-pause 10m")


@STEPS.add
def retention(site):
    first, last = site.back_up("db"), site.back_up("db")
    # New settings make the leader prune at once.
    site.enable()
    kept = sorted(each["ID"][:8] for each in site.history("db")["Snapshots"])
    expect((first in kept, last in kept), (False, True))
    wait("the pruning", lambda: kept == sorted(
        each["short_id"] for each in json.loads(site.restic("volumes", "snapshots --json"))), 90, 3)


@STEPS.add
def static_volume(site):
    (site.two.root / "precious").touch()
    (site.two.config / "static.hcl").write_text('client {\n host_volume "home" { path = "/root" }\n}\n')
    site.two.run("systemctl restart nomadd")
    eventually(lambda: site.nomad("volume backup include -node two home"))
    wait("the schedule", lambda: site.history("home")["Snapshots"], 90, 1)
    site.refuses("volume move home one", "only volumes of the plugin mkdir")
    site.nomad("volume restore -name saved home")
    expect((site.directory("saved") / "precious").exists(), True)


@STEPS.add
def lost_host(site):
    former = site.directory("db")
    site.two.run("rm -rf /var/lib/nomadd/host_volumes/*.former-*")
    site.two.kill()
    site.says("Volume db: Its host is down.", "before the host went down", "nomad volume restore -node HOST")
    site.says("Bring two back. If it is lost and the volume has a backup")
    site.refuses("volume move db one", "is not ready")
    site.refuses("volume restore -yes -node one db", "two still answers")
    site.nomad("volume restore -yes -force -node one db")
    site.await_counting("db")
    expect("volume delete" in site.nomad("status"), False)
    # The old copy stays as long as it is the only one.
    hidden = site.directory("db").rename(site.one.data / "host_volumes/hidden")
    site.two.start()
    wait("a refusal", lambda: any(each["Action"] == "retire" and each["Failure"] for each in site.activities()), 120, 1)
    expect(former.exists(), True)
    hidden.rename(site.directory("db"))
    wait("the old copy to be set aside", former.with_suffix(".former-1").exists, 120)
    site.says("Its copy on two has newer data", f"{former.name}.former-1")
    site.await_counting("db")
    expect(listing(site.directory("db")), site.content)


@STEPS.add
def empty_hosts(site):
    """The hosts die right after a backup. A new cluster is refused, and the rebuilt host has an old name."""
    site.operator.run_job("web", 99968, 1, "service")
    snapshot = site.back_up("db")
    for host in site.clients:
        host.kill()
    site.operator = Host("mistake")
    site.operator.run("nomadd init")
    site.operator.await_cluster([site.operator])
    expect_in(site.enable(status=1), "another cluster", "nomadd rebuild", "another path")
    site.refuses("volume backup status", "there is no repository")
    site.operator.kill()
    site.operator = Host("one")
    site.clients = [site.operator]
    site.restic("state", "dump --host state-global latest cluster.tar >cluster.tar")
    site.operator.run("nomadd init --from-backup cluster.tar --client")
    site.operator.await_cluster(site.clients, site.clients)
    site.operator.await_state()
    site.nomad("volume restore -node one -name beside db")
    for node in site.operator.api("/v1/nodes"):
        if node["Status"] != "ready":
            site.nomad(f"operator api -X POST /v1/node/{node['ID']}/purge")
    site.nomad(f"volume restore -yes -node one -snapshot {snapshot} db")
    await_growth(site.directory("db") / "a")
    expect(listing(site.directory("db")), site.content)
    home = site.history("db")["Volume"]["NodeID"]
    eventually(lambda: expect([each["NodeID"] for each in site.running("web")], [home]))
    site.nomad("volume backup take-over -yes")
    site.nomad("volume backup disable")
    site.enable()


@marks.root
@marks.peers("moto", "restic")
@marks.lasts(6)
def test_accidents(options):
    """The repository is in S3. The host `two` has a newer restic than the others."""
    site = Site(options)
    subprocess.Popen([peers.path("moto"), "-H", sandbox.ADDRESS, "-p", "9000"], **sandbox.log("s3"))
    eventually(lambda: fetch(f"http://{sandbox.ADDRESS}:9000"))
    site.repository = f"s3:http://{sandbox.ADDRESS}:9000/backups"
    shutil.copy(peers.path("restic"), site.two.root.parent / "bin")
    check = {"Name": "alive", "Type": "script", "Command": "/bin/true", "Interval": 10**9, "Timeout": 5 * 10**9,
             "CheckRestart": {"Limit": 2}}
    site.start_counter(Services=[{"Name": "db", "Checks": [check]}])
    site.enable("")
    in_turn(STEPS, site)
