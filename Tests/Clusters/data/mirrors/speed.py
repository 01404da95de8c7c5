"""PostgreSQL's commits on a plain volume, on a mirrored one, and on DRBD that is set up by hand on the same hosts."""
import re
import statistics
import subprocess

from harness import eventually, marks
from harness.steps import passed

from .site import DATABASE, POSTGRES, Site, sql

# The settings of DRBD's own manual, on files in the same place.
BY_HAND = """cd /var/lib; fallocate -l 600M hand; fallocate -l 1M hand.meta
disk=$(losetup -f --show --direct-io=on hand); meta=$(losetup -f --show hand.meta)
drbdmeta --force 1 v08 $meta flex-external create-md; drbdsetup new-resource nomadd-hand
drbdsetup new-minor nomadd-hand 1 0; drbdsetup attach 1 $disk $meta flexible
drbdsetup connect nomadd-hand ipv4:{own}:7788 ipv4:{peer}:7788 --protocol=C"""
ROUNDS, SECONDS = 5, 8


def commits(host, port):
    words = [f"{POSTGRES}/pgbench", "-n", "-c4", f"-T{SECONDS}", "-f-", f"-h{host.address}", f"-p{port}", "-Utest"]
    output = subprocess.run([*words, "postgres"], input="insert into orders values (-1)", text=True, check=True,
                            capture_output=True).stdout
    return float(re.search(r"tps = ([\d.]+)", output)[1])


def start_database(host, folder, port):
    script = DATABASE.replace("/data", folder).replace("exec postgres", f"exec postgres -p {port}")
    host.run(f"""mkdir -p -m 777 {folder}; cat >{folder}/start <<'END'\n{script}\nEND\ncd {folder}
        setsid setpriv --reuid nobody --regid nogroup --clear-groups sh -e start >log 2>&1 </dev/null &""")
    eventually(lambda: sql(host, "select 1", port=port)[0], 300)


@marks.root
@marks.manual
@marks.alone
def test_speed_of_a_mirror(package):
    with Site() as site:
        site.nomad("volume mirror shop")
        site.is_over.set()
        home, second = site.pair()
        for own, peer in ((home, second), (second, home)):
            own.run(BY_HAND.format(own=own.address, peer=peer.address))
        eventually(lambda: home.run("drbdsetup new-current-uuid 1 --clear-bitmap=yes; drbdsetup primary 1"))
        home.run("mkfs.xfs -q -K -s size=4096 /dev/drbd1; mkdir /var/lib/drbd1; mount /dev/drbd1 /var/lib/drbd1")
        start_database(home, "/var/lib/drbd1/db", 5433)
        start_database(home, "/var/lib/plain", 5434)
        rounds = [[commits(home, port) for port in (5432, 5433, 5434)] for _ in range(ROUNDS)]
        mirrored, by_hand, plain = map(statistics.median, zip(*rounds))
        passed("commits a second", f"{mirrored:.0f} mirrored, which is {mirrored / by_hand:.2f} of DRBD by hand and"
               f" {mirrored / plain:.2f} of a plain folder; {rounds}")
