"""A capacity is enforced wherever its volume goes, and a backup needs no room for a copy. And benchmarks."""
import json
import mmap
import os
import pathlib
import re
import statistics
import time

from guides.recipes.pages import block
from harness import Steps, eventually, expect, expect_in, in_turn, marks, peers, shell, wait
from harness.sandbox import processes

from .hosts import COUNTER, Site, await_growth, fill, holding, listing

VOLUMES = "/var/lib/nomadd/host_volumes"
LIFE, ACCIDENTS = Steps(), Steps()


def create(site, name, capacity, more="", status=0):
    return site.nomad("volume create -", status, answer=f"""type = "host"\nname = "{name}"\nplugin_id = "mkdir"
        node_id = "two"\ncapacity_max = "{capacity}"\n{more}\nparameters {{ uid = 65534 }}""")


def record(site, name):
    return json.loads(site.nomad(f"volume status -type host -json {name}"))


def directory(site, name):
    """The volume's directory among the mounts of its host."""
    return pathlib.Path(f"/proc/{site.host(name).holder.pid}/root{record(site, name)['HostPath']}")


def expect_limit(path, megabytes):
    """The files of `fill` take 3 MiB."""
    shell(f"! fallocate -l {megabytes}M {path}/x 2>&1 && rm {path}/x")
    eventually(lambda: shell(f"fallocate -l {megabytes - 5}M {path}/x && rm {path}/x"))


def expect_whole(site, megabytes):
    path = directory(site, "db")
    wait("the task", lambda: site.running("db"), 90, 0.5)
    await_growth(path / "a")
    expect((listing(path), record(site, "db")["CapacityBytes"]), (site.content, megabytes << 20))
    expect_limit(path, megabytes)
    image = (path.parents[1] / "image").stat()
    expect(image.st_blocks * 512 >= image.st_size, True)


def start(options):
    site = Site(options)
    create(site, "db", "100MiB")
    fill(directory(site, "db"))
    site.content = listing(directory(site, "db"))
    site.run("db", COUNTER)
    return site


@LIFE.add
def limit(site):
    expect_whole(site, 100)


@LIFE.add
def growth(site):
    before = site.running("db")[0]["ID"]
    for _ in range(2):
        expect_in(site.follow("volumes.md", "$ nomad volume grow", {"20GiB": "400MiB"}), "holds 400 MiB")
    site.refuses("volume grow db 200MiB", "holds 400 MiB already")
    site.refuses("volume grow db 900TiB", "free disk space")
    expect_whole(site, 400)
    expect(site.running("db")[0]["ID"], before)


@LIFE.add
def move(site):
    site.follow("backups.md", "$ nomad volume move", {"host1": "two", "host2": "one"})
    expect_whole(site, 400)
    former, = site.two.data.glob("host_volumes/*.former-1/image")
    expect(former.stat().st_blocks * 512 < 200 << 20, True)
    expect(VOLUMES in site.two.run("cat /proc/mounts"), False)


@LIFE.add
def deletion(site):
    site.nomad("job stop db")
    eventually(lambda: block("volumes.md", "nomad volume delete").run(site.operator, {"uploads": "db"}), 60, 1)
    expect(VOLUMES in site.one.run("cat /proc/mounts"), False)
    # Each host lists its copy some seconds later.
    eventually(lambda: expect(site.nomad("volume copies").count("deleted; erased on"), 2), 60, 1)
    site.nomad("volume copies -delete -yes")
    expect(site.one.run(f"ls {VOLUMES}"), "")


@marks.root
def test_capacity(options):
    in_turn(LIFE, start(options))


@ACCIDENTS.add
def restores(site):
    with holding(site.two, "restic", "default/db") as held:
        backup = site.begin("volume backup now db")
        wait("the upload", held.exists, 90)
        expect_in(site.two.run(f"filefrag -v {VOLUMES}/*.xfs/mount/clones/data/still/big"), "shared")
    expect_in(backup.result()[1], "is saved")
    expect(site.two.run(f"ls {VOLUMES}/*.xfs/mount").split(), ["data", "padding"])
    (directory(site, "db") / "still/later").touch()
    site.nomad("volume restore -yes db")
    expect_whole(site, 100)
    site.nomad("volume restore -name copy -node one db")
    expect_limit(directory(site, "copy"), 100)


@ACCIDENTS.add
def crowded_clone(site):
    """The clone gives way to the task, and the backup goes on without it."""
    path = directory(site, "db")
    with holding(site.two, "restic", "default/db") as held:
        backup = site.begin("volume backup now db")
        wait("the upload", held.exists, 90)
        shell(f"fallocate -l 60M {path}/x")
        wait("the end of the clone", lambda: not (path.parent / "clones/data").exists())
    expect_in(backup.result()[1], "is saved")
    expect_in(site.restic("volumes", "ls latest"), "/data/x")
    (path / "x").unlink()


@ACCIDENTS.add
def reboot(site):
    """At first, the host comes back without loop devices."""
    path = directory(site, "db")
    site.two.kill()
    tasks = " ".join(str(pid) for pid, line in processes().items() if "touch a; cp a z" in line)
    site.two.run(f"kill -9 {tasks} || true; umount -l {VOLUMES}/*.xfs/mount")
    site.two.run("for each in /dev/loop*; do mount --bind /dev/null $each; done")
    site.two.start()
    eventually(lambda: expect(record(site, "db")["State"], "unavailable"), 60, 1)
    expect_in(create(site, "other", "10MiB", status=1), "loop devices", "leave out capacity_min and capacity_max")
    expect(list(path.parent.iterdir()), [])
    site.two.run("umount /dev/loop*")
    wait("the mount", path.exists, 60)
    eventually(lambda: expect_whole(site, 100), 120, 1)


@ACCIDENTS.add
def trimmed(site):
    site.two.run(f"fstrim {VOLUMES}/*.xfs/mount")
    eventually(lambda: expect_whole(site, 100), 100, 5)


@ACCIDENTS.add
def minimum(site):
    create(site, "small", "900TiB", 'capacity_min = "10MiB"')
    expect(record(site, "small")["CapacityBytes"], 10 << 20)


@ACCIDENTS.add
def no_room(site):
    """A page that is written again through a mapping leaves its file's times as the first pass saw them."""
    path = site.create("folder", "two")
    site.refuses("volume grow folder 1GiB", "a plain folder cannot get a capacity_max")
    (path / "mapped").write_text("0")
    site.run("folder", COUNTER)
    site.two.run(f"mount -t tmpfs -o size=1m none {VOLUMES}/.work")
    with open(path / "mapped", "r+b") as file, mmap.mmap(file.fileno(), 1) as page:
        with holding(site.two, "find", "-newerct") as held:
            with holding(site.two, "restic", "unfinished"):
                backup = site.begin("volume backup now folder")
                wait("the first pass", held.exists, 90)
                page[:] = b"1"
                held.unlink()
            wait("the pause", held.exists, 90)
            page[:] = b"2"
        expect_in(backup.result()[1], "is saved")
    site.nomad("volume restore -name restored -node one folder")
    expect((site.directory("restored") / "mapped").read_text(), "2")
    expect_in(site.restic("volumes", "snapshots --json"), "unfinished")
    site.two.run(f"umount {VOLUMES}/.work")
    site.enable("-detach -yes -keep-last 1 -keep-daily 0 -keep-weekly 0")
    site.back_up("folder")
    site.enable()
    wait("the prune", lambda: "unfinished" not in site.restic("volumes", "snapshots --json"), 120, 3)


@marks.root
@marks.lasts(4)
def test_capacity_accidents(options):
    site = start(options)
    site.enable("")
    site.nomad("volume backup disable")
    in_turn(ACCIDENTS, site)


@marks.root
@marks.manual
def test_cost_of_backup(options):
    """Ten files of 200 MB, in each of which a page changes every second."""
    def written():
        """By the agent and the children that it has collected."""
        return int(re.search(r"\nwrite_bytes: (\d+)", site.two.run("cat /proc/$(cat /run/agent)/io"))[1])

    site = Site(options)
    site.enable("-max-pause 5m")
    create(site, "db", "3GiB")
    shell(f"""cd {directory(site, "db")}; head -c 200000000 /dev/urandom >0; chmod 666 0
        for n in $(seq 9); do cp -p --reflink=never 0 $n; done; sync -f .""")
    site.run("db", """while sleep 1; do for f in /data/?; do
        dd if=/dev/urandom of=$f bs=8k count=1 seek=$(shuf -n1 -i1-3)000 conv=notrunc status=none; done; done""")
    for kind in ("first", "second", "third"):
        before, began = written(), time.monotonic()
        site.back_up("db")
        print(f"    {kind} backup: pause {site.history('db')['Snapshots'][0]['Pause'] / 1e9:.2f} s, "
              f"{(written() - before) / 1e6:.0f} MB written, {time.monotonic() - began:.0f} s")


@marks.root
@marks.manual
@marks.peers("postgres")
def test_cost_of_capacity(options):
    """pgbench takes turns on a folder and on a volume with a capacity."""
    def run(name, line):
        return site.two.run(f"""cd /mnt/{name}; export PATH={programs}:$PATH PGHOST=$PWD PGDATABASE=postgres
            setpriv --reuid 65534 --inh-caps +dac_override --ambient-caps +dac_override sh -ec "{line}" """)

    programs, site, rates = os.path.dirname(peers.path("postgres")), Site(options), {"0": [], "2GiB": []}
    site.two.run("mount -t tmpfs none /mnt")
    for name in rates:
        create(site, f"v{name}", name)
        site.two.run(f"mount --mkdir --bind {record(site, f'v{name}')['HostPath']} /mnt/{name}")
        run(name, "initdb -N pg; pg_ctl -D pg -l log -o '-k $PWD -c listen_addresses=' start; pgbench -iq -s 10")
    for _ in range(6):
        for name, found in rates.items():
            found.append(int(re.search(r"tps = (\d+)", run(name, "pgbench -n -c 4 -T 4"))[1]))
    print(f"    tps {rates}; median ratio {statistics.median(b / a for a, b in zip(*rates.values())):.2f}")
