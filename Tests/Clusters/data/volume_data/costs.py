"""What backups cost at an S3 server, beside restic by hand.

`pytest -s -k test_costs_at_size` prints the guide's figures. Every GET and HEAD counts as a read, also a listing.
"""
import collections
import contextlib
import pathlib
import re
import subprocess
import time

from harness import Steps, eventually, expect, expect_in, fetch, in_turn, marks, peers, sandbox, shell, wait

from .hosts import CREDENTIALS, PASSWORD, Site, holding

STEPS = Steps()
S3 = f"http://{sandbox.ADDRESS}:9000"
# The free allowance of B2, from Backblaze's page "Data Caps and Alerts".
READS_A_DAY = 2500


def requests():
    log = pathlib.Path(sandbox.HOME, "s3.log").read_text()
    return collections.Counter(re.findall(r"(GET|HEAD|PUT|POST|DELETE) /\S* HTTP", log))


@contextlib.contextmanager
def counted(title):
    before, found = requests(), collections.Counter()
    yield found
    found.update(requests() - before)
    print(f"       {title}: {found.total()} requests, of which {reads(found)} read")


def reads(counts):
    return counts["GET"] + counts["HEAD"]


def stored_bytes():
    return sum(map(int, re.findall(r"<Size>(\d+)", shell(f"curl -fsS '{S3}/backups?prefix=volumes/'"))))


def by_hand(site, part, line):
    """On the leader's host, with a cache that is as warm as restic leaves it."""
    return site.operator.run(f"{CREDENTIALS} RESTIC_PASSWORD={PASSWORD} restic -q -r {site.repository}/{part} {line}")


def await_rest(site, after=None):
    """Waits until the leader has ended such an action, and has nothing more to do after its next look."""
    def check():
        known = site.activities()
        expect([each for each in known if not each["HasEnded"]], [])
        expect(after is None or any(each["Action"] == after and each["ID"] not in site.seen for each in known), True)
        return [each["ID"] for each in known]

    while True:
        ids = eventually(check, 600, 0.5)
        # The schedule looks every three seconds, and says nothing if nothing is due.
        time.sleep(3.5)
        if ids == [each["ID"] for each in site.activities()]:
            return site.seen.update(ids)


def configure(site, flags):
    site.nomad(f"volume backup enable -detach -yes {flags}")


@STEPS.add
def an_unchanged_volume_adds_next_to_nothing(site):
    """restic 0.14 to 0.19 record each file's inode and ctime, so a fresh copy would repeat every directory."""
    with counted("backup enable"):
        site.enable("")
    # Reading the 200 files back one by one would exceed this.
    expect(reads(requests()) < 300, True)
    first = stored_bytes()
    with counted("a backup by hand, with the state"):
        expect("paused" in site.nomad("volume backup now db"), False)
    print(f"       the first snapshot took {first} bytes, and the second {stored_bytes() - first}")
    expect(stored_bytes() - first < 2000, True)


@STEPS.add
def restore(site):
    by_hand(site, "volumes", "restore latest --target warm")
    await_rest(site)
    with counted("restore by hand") as theirs:
        by_hand(site, "volumes", "restore latest --target again --no-lock")
    # The schedule would add an upload of the state.
    site.nomad("volume backup disable")
    with counted("restore") as ours:
        site.nomad("volume restore -node one -name copy db")
    expect(shell(f"diff -r {site.directory('copy')} {site.directory('db')}"), "")
    site.nomad("volume delete -type host copy")
    expect(ours.total() <= 2 * theirs.total(), True)


@STEPS.add
def a_write_during_a_quiet_backup_is_not_lost(site):
    with holding(site.one, "restic", "default/db") as held:
        backup = site.begin("volume backup now db")
        wait("restic", held.exists)
        (site.directory("db") / "late").write_text("late")
    expect_in(backup.result()[1], "is saved")
    expect(site.restic("volumes", "dump latest /data/late"), "late")
    expect(len(site.restic("volumes", "list snapshots").split()), len(site.history("db")["Snapshots"]) + 1)


@STEPS.add
def a_restore_interrupts_a_prune(site):
    with holding(site.operator, "restic", "forget") as held:
        configure(site, "-interval 6h")
        wait("the prune", held.exists)
        site.nomad("volume restore -node one -name hurried db")
        site.nomad("volume delete -type host hurried")
    expect("cannot be removed" in site.nomad("status"), False)
    await_rest(site)
    configure(site, "-interval 6h")
    await_rest(site, "prune")
    expect(len(site.restic("volumes", "list snapshots").split()), len(site.history("db")["Snapshots"]))


@STEPS.add
def prune(site):
    """Each side removes one snapshot from each of the two repositories."""
    configure(site, "-interval 6h -keep-last 1 -keep-daily 0 -keep-weekly 0")
    site.back_up("db")
    await_rest(site, "prune")
    site.back_up("db")
    await_rest(site)
    # New settings bring a prune, after their own check and a survey. Its second command is held.
    with holding(site.operator, "restic", "unfinished") as held:
        configure(site, "-interval 6h")
        wait("the prune", held.exists)
        before = requests()
    await_rest(site, "prune")
    site.prune = requests() - before
    for part in ("volumes", "state"):
        by_hand(site, part, "backup --host hand /etc/hostname")
        by_hand(site, part, "prune")
    with counted("a listing, like the prune's first command") as site.listing:
        by_hand(site, "state", "snapshots --no-lock")
    site.prune += site.listing
    print(f"       prune: {site.prune.total()} requests, of which {reads(site.prune)} read")
    with counted("prune by hand") as theirs:
        for part in ("volumes", "state"):
            by_hand(site, part, "forget --prune --host hand latest")
    expect(site.prune.total() <= 2 * theirs.total(), True)


@STEPS.add
def an_idle_day(site):
    """The leader's calendar goes on in steps of five minutes. Its surveys and its prune follow another clock."""
    def pass_round():
        site.minutes += 5
        site.clock.write_text(f"+{site.minutes * 61}")
        await_rest(site, "backup")

    def day(title, rounds):
        """An hourly survey lists both repositories."""
        total = sum(rounds + [site.listing] * 48, site.prune)
        print(f"       {title}: {total.total()} requests, of which {reads(total)} read")
        return total

    configure(site, "-interval 0 -keep-last 8 -keep-daily 14 -keep-weekly 8")
    site.back_up("db")
    await_rest(site)
    pass_round()
    with counted("45 idle minutes, with one upload of the state") as idle:
        for _ in range(9):
            pass_round()
    expect_in(site.nomad("volume backup status db"), "unchanged until")
    state = site.history("state")["Snapshots"][0]["ID"]
    site.nomad("var put -force kept value=changed")
    pass_round()
    expect(site.history("state")["Snapshots"][0]["ID"] != state, True)
    (site.directory("db") / "late").write_text("more")
    with counted("a round with a change") as busy:
        pass_round()
    day("a busy day", [busy] * 288)
    # Every six hours the volume gets a snapshot all the same.
    expect(reads(day("an idle day", [idle] * 32 + [busy] * 4)) <= READS_A_DAY, True)
    expect(site.restic("volumes", "dump latest /data/late"), "more")


@STEPS.add
def an_old_restic_is_named(site):
    """Ubuntu 22.04 has 0.12.1, which cannot open a repository of the format 2 (restic's `doc/030`)."""
    wrapper = site.one.root.parent / "bin/restic"
    wrapper.write_text("#!/bin/sh\necho restic 0.12.1 compiled with go1.18.1 on linux/amd64\n")
    wrapper.chmod(0o755)
    site.refuses("volume backup now db", "on one, restic 0.12.1 is too old; install version 0.14 or later")


def play(options, directories):
    site = Site(options, 1)
    site.minutes, site.seen, site.clock = 0, set(), pathlib.Path(sandbox.HOME, "clock")
    # In its own cgroup, a backup would yield to everything else on a busy machine, and outlast the test's limits.
    site.one.run("mount -t tmpfs -o ro none /sys/fs/cgroup")
    volume = site.create("db")
    for number in range(directories):
        (volume / str(number)).mkdir()
    for number in range(0, directories, directories // 200):
        (volume / str(number) / "file").write_text(str(number))
    filled = time.monotonic()
    subprocess.Popen([peers.path("moto"), "-H", sandbox.ADDRESS, "-p", "9000"], **sandbox.log("s3"))
    eventually(lambda: fetch(S3))
    site.repository = f"s3:{S3}/backups"
    site.clock.write_text("+0")
    # The server is not root, and `holding` leaves its mark there.
    site.operator.root.chmod(0o777)
    library = next(pathlib.Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    site.operator.run(f"""LD_PRELOAD={library} FAKETIME_TIMESTAMP_FILE={site.clock} FAKETIME_CACHE_DURATION=1 \\
        FAKETIME_DONT_FAKE_MONOTONIC=1 systemctl restart nomadd""")
    site.operator.await_cluster(site.servers, site.clients)
    # That is how long a volume of this size must have been left alone to be read in place.
    time.sleep(max(0, filled + 12 + directories * 4200 / 5e6 - time.monotonic()))
    in_turn(STEPS, site)


@marks.root
@marks.peers("moto")
@marks.lasts(4)
def test_costs(options):
    play(options, 200)


@marks.root
@marks.manual
@marks.peers("moto")
def test_costs_at_size(options):
    play(options, 20000)
