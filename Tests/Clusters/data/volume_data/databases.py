"""Databases that were written during a backup pass their own checks, which a plain copy does not. And benchmarks."""
import contextlib
import pathlib
import shutil
import sqlite3
import subprocess
import time

from harness import Steps, eventually, expect, in_turn, marks, passed, peers, sandbox, shell, wait

from .hosts import Site, await_growth

# Tasks of `exec` see the host's /usr.
BIN = "/usr/src/bin"
POSTGRES = f"""cd /data; export PATH={BIN}:$PATH PGHOST=/data PGDATABASE=postgres
    [ -d pg ] || initdb -N --wal-segsize 1 pg
    (until pg_isready; do sleep 0.2; done; [ -e ready ] || pgbench -iq -s SCALE; touch ready
     while sleep 1; do echo 'checkpoint;'; done | psql -q & exec pgbench -n -R RATE -T 9999) &
    exec postgres -D pg -k /data -h '' -c max_wal_size=16MB"""
SQLITE = """exec /usr/bin/python3 -c '
import os, random, sqlite3, time
db = sqlite3.connect("/data/sqlite")
db.executescript("""
SQLITE += '''"""pragma journal_mode = wal; pragma wal_autocheckpoint = 20;
    create table t (id integer primary key, n, pad); create index i on t (pad)""")
db.executemany("insert into t values (?, 0, randomblob(200))", [(n,) for n in range(10000)])
while True:
    for change in (1, -1):
        db.execute("update t set n = n + ?, pad = randomblob(200) where id = ?", (change, random.randrange(10000)))
    db.commit()
    time.sleep(0.01)' '''
SUMS = """select count(distinct s) from (select sum(abalance) s from pgbench_accounts union all
    select sum(bbalance) from pgbench_branches union all select coalesce(sum(delta), 0) from pgbench_history) sums"""
CLOCK = "trap exit TERM INT; while :; do date +%s.%N >>/data/clock; sleep 0.02; done"

MEASUREMENTS = Steps()


def start(options):
    prefix = pathlib.Path(peers.path("postgres")).parents[1]
    shell(f"mount --bind {prefix} /usr/src")
    # PostgreSQL looks for its files where it was installed.
    paths = {path: path for path in ("/bin", "/etc", "/lib", "/lib64", "/usr")} | {"/usr/src": str(prefix)}
    site = Site(options, settings={"client": {"chroot_env": paths}})
    site.enable()
    site.nomad("volume backup disable")
    return site


def postgres(scale, rate):
    return POSTGRES.replace("SCALE", str(scale)).replace("RATE", str(rate))


def soundness(directory):
    """Whether PostgreSQL and SQLite find their files in order. Removes the directory."""
    copy = shutil.move(directory, f"{sandbox.HOME}/checked")
    script = f"""export PATH={BIN}:$PATH PGHOST={copy} PGDATABASE=postgres; rm -f pg/postmaster.pid .s.PGSQL*
        trap 'pg_ctl -D pg -m immediate stop' EXIT; pg_ctl -D pg -o "-F -k {copy} -h ''" start
        [ "$(psql -Atc '{SUMS}')" = 1 ]; pg_amcheck --install-missing --heapallindexed -s public"""
    # PostgreSQL refuses root, and only root may reach its installation.
    shell(f"chown -R 0:0 {copy}")
    status = subprocess.call(["unshare", "--map-user=nobody", "sh", "-ec", script], cwd=copy, **sandbox.log("checks"))
    try:
        with contextlib.closing(sqlite3.connect(f"{copy}/sqlite")) as db:
            answers = [db.execute(query).fetchone() for query in ("pragma integrity_check", "select sum(n) from t")]
    except sqlite3.DatabaseError:
        answers = []
    shutil.rmtree(copy)
    return status == 0, answers == [("ok",), (0,)]


@marks.heavy
@marks.root
@marks.peers("postgres")
@marks.lasts(8)
def test_databases(options):
    site = start(options)
    directory = site.create("db")
    site.run("db", f"({SQLITE}) &\n{postgres(1, 50)}")
    wait("the load", (directory / "ready").exists, 180)

    def plain_copy():
        # The limit makes this small copy take as long as one of a real database.
        subprocess.call(["rsync", "-a", "--bwlimit=8m", f"{directory}/", f"{sandbox.HOME}/live"], **sandbox.log("live"))
        expect(soundness(f"{sandbox.HOME}/live"), (False, False))

    eventually(plain_copy, 180)
    for number in range(20):
        site.nomad(f"volume restore -snapshot {site.back_up('db')} -name copy{number} db")
        expect(soundness(site.directory(f"copy{number}")), (True, True))
        passed(f"backup {number + 1}", f"after a pause of {site.history('db')['Snapshots'][0]['Pause'] / 1e9:.2f} s")
    # Both were still being written.
    eventually(plain_copy, 180)


def timed(command):
    began = time.monotonic()
    shell(command)
    return time.monotonic() - began


def report(what, ours, plain):
    print(f"    {what}: {ours:.2f} s, against {plain:.2f} s; ratio {ours / plain:.3f}")
    return ours / plain


def compare_pause(site, name):
    """The plain way freezes for as long as `cp -a` takes."""
    site.back_up(name)
    plain = timed(f"cp -a {site.directory(name)} {sandbox.HOME}/plain || true")
    shutil.rmtree(f"{sandbox.HOME}/plain")
    return report("pause", site.history(name)["Snapshots"][0]["Pause"] / 1e9, plain)


def compare_move(site, name):
    """The plain way is down for at least as long as the link needs for all bytes."""
    site.one.run("tc qdisc replace dev eth0 root tbf rate 100mbit burst 256k latency 50ms")
    began = time.time()
    site.nomad(f"volume move {name} two")
    print(f"    the whole move: {time.time() - began:.0f} s")
    directory = site.directory(name)
    await_growth(directory / "clock")
    times = [each for each in map(float, (directory / "clock").read_text().split()) if each > began]
    plain = int(shell(f"du -sb {directory} || true").split()[0]) * 8 / 100e6
    return report("downtime", max(after - before for before, after in zip(times, times[1:])), plain)


def still_files(site, name, megabytes, source):
    shell(f"cd {site.create(name)}; head -c {megabytes}000000 {source} | tr '\\0' x | split -a 4 -b 100000; sync -f .")
    site.run(name, f"sleep 3 && while :; do head -c 5000000 /dev/urandom >/data/new; sleep 2; done & {CLOCK}")
    wait("new data", (site.directory(name) / "new").exists)


@MEASUREMENTS.add
def move_of_files(site):
    still_files(site, "files", 500, "/dev/urandom")
    ratio = compare_move(site, "files")
    site.nomad("job stop files")
    expect(ratio <= 0.1, True)


@MEASUREMENTS.add
def busy_postgres(site):
    directory = site.create("db")
    site.run("db", f"({CLOCK}) &\n{postgres(10, 200)}", KillSignal="SIGINT")
    wait("the load", (directory / "ready").exists, 180)
    compare_pause(site, "db")
    compare_move(site, "db")
    site.nomad("job stop db")


@MEASUREMENTS.add
def pause_of_files(site):
    # The content does not affect the pause, and equal files spare restic its work.
    still_files(site, "large", 3000, "/dev/zero")
    ratio = compare_pause(site, "large")
    site.nomad("job stop large")
    expect(ratio <= 0.1, True)


@marks.root
@marks.manual
@marks.peers("postgres")
def test_speed(options):
    in_turn(MEASUREMENTS, start(options))
