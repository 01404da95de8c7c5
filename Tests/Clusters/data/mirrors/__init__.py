"""PostgreSQL on a mirrored volume, with the real DRBD. Clients outside record each write that any host acknowledges.

SEED repeats the accidents of a run, and ACCIDENTS sets their number.
"""
import os
import random
import re
import time

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait
from harness.steps import passed

from .site import JOB, Site, await_write, sql

LIFE = Steps()


@LIFE.add
def it_refuses_by_name_and_changes_nothing(site):
    home, *others = site.hosts
    before = site.volume("data")
    for host in site.hosts:
        host.run("rmmod drbd")
    expect_in(site.nomad("volume mirror shop", 1), f"on {home.name}, the kernel has no DRBD")
    home.run("modprobe drbd")
    others[0].run("modprobe drbd; fallocate -l $(($(df -m --output=avail /var/lib | tail -1) - 400))M /var/lib/junk")
    expect_in(site.nomad("volume mirror shop", 1), f"on {others[1].name}, the kernel has no DRBD",
              f"{others[0].name} has room for")
    expect_in(site.nomad(f"volume mirror shop {home.name}", 1), "has the first copy")
    expect_in(site.nomad("volume mirror none", 1), "no application")
    expect(site.volume("data"), before)
    others[0].run("rm /var/lib/junk")
    others[1].run("modprobe drbd")


@LIFE.add
def one_command_mirrors_all_volumes(site):
    expect_in(site.nomad("volume mirror shop"), "data holds", "files holds", "shop is mirrored")
    expect_in(site.nomad("status"), "shop: its volumes are mirrored on")
    site.check()
    instances = site.instances()
    expect_in(site.nomad("volume mirror shop"), "shop is mirrored")
    for host in site.pair():
        host.run("systemctl restart nomadd")
    site.check()
    expect(site.instances(), instances)


@LIFE.add
def the_leader_dies_with_the_database(site):
    home, second = site.pair()
    site.make_leader(home)
    seconds = site.outage(home.power_off)
    passed("from the loss of power to the next acknowledged write", f"{seconds:.1f} s")
    expect(site.pair(), (second, home))
    expect_in(site.nomad("status"), f"Its data has one copy, on {second.name}", "took over with every write")
    expect("are mirrored" in site.nomad("status"), False)
    site.boot(home)
    site.check()
    expect_in(site.nomad("history"), f"took over the volumes of shop from {home.name}")


@LIFE.add
def the_mirror_dies_and_is_not_promoted_while_it_is_outdated(site):
    home, second = site.pair()
    passed("the stall after the loss of the mirror", f"{site.outage(second.power_off):.1f} s")
    # The two servers that remain must elect a leader before the primary may go.
    home.run("systemctl stop nomadd")
    home.drop_packets(second)
    site.boot(second)
    wait("the primary to be down", lambda: site.status_of(home) == "down", 240, 2)
    expect(site.pair(), (home, second))
    expect_in(site.nomad("status"), f"Its data has one copy, on {home.name}")
    home.drop_packets(second, False)
    home.start()
    site.check()


@LIFE.add
def a_move_and_a_drain_are_switches(site):
    home, second = site.pair()
    home.run(f"echo unflushed >{site.volume('files')['HostPath']}/note")
    passed("the stall of a switch", f"{site.outage(lambda: site.nomad(f'volume move data {second.name}')):.1f} s")
    expect(second.run(f"cat {site.volume('files')['HostPath']}/note"), "unflushed\n")
    site.check()
    site.nomad(f"node drain -enable -yes -detach {second.name}")
    eventually(lambda: expect(site.pair(), (home, second)))
    status = site.asked().attempt("nomad status")[1]
    expect(("are mirrored" in status, "takes no work" in status), (False, True))
    site.nomad(f"node drain -disable -yes {second.name}")
    site.check()


@LIFE.add
def a_failing_disk_costs_only_its_copy(site):
    home, second = site.pair()
    site.outage(lambda: second.run("drbdsetup detach 1000 --force=yes"))
    eventually(lambda: expect_in(site.nomad("history"), f"The copy on {second.name} fell behind"))
    site.check()
    expect(site.pair(), (home, second))
    home.run("drbdsetup detach 1000 --force=yes")
    eventually(lambda: expect(site.pair(), (second, home)))
    site.check()


@LIFE.add
def it_grows_and_is_restored_and_gets_a_later_volume(site):
    def on_the_other_host(command, name):
        site.check()
        second = site.pair()[1]
        site.nomad(f"volume move data {second.name}")
        return second.run(f"cd {site.volume(name)['HostPath']}; {command}")

    second = site.pair()[1]
    second.run("fallocate -l $(($(df -m --output=avail /var/lib | tail -1) - 100))M /var/lib/junk")
    expect_in(site.nomad("volume grow files 2GiB", 1), second.name)
    second.run("rm /var/lib/junk")
    site.nomad("volume grow files 768MiB")
    on_the_other_host("fallocate -l 700M large; rm large; echo saved >note", "files")
    site.asked().run("RESTIC_PASSWORD=secret nomad volume backup enable -interval 24h /mnt/repository")
    site.pair()[0].run(f"echo later >{site.volume('files')['HostPath']}/note")
    site.nomad("volume restore -yes -only files")
    expect(on_the_other_host("cat note", "files"), "saved\n")

    site.create_volume("later", site.pair()[0], 'capacity_max = "10MiB"')
    site.run_job(JOB.replace('volume "files"', 'volume "later" {\ntype = "host"\nsource = "later"\n}\nvolume "files"'))
    eventually(lambda: expect(site.volume("later")["Mirror"]["Phase"], "equal"), 300, 2)
    on_the_other_host("true", "later")


@LIFE.add
def another_host_gets_the_copy_and_the_mirror_ends(site):
    home, second = site.pair()
    (third,) = set(site.hosts) - {home, second}
    site.nomad(f"volume mirror shop {third.name}")
    eventually(lambda: second.run("! ls -d /var/lib/nomadd/host_volumes/*.mirror"))
    site.nomad("volume mirror -off shop")
    for host in site.hosts:
        eventually(lambda: host.run("! grep cs: /proc/drbd && ! ls -d /var/lib/nomadd/host_volumes/*.mirror"))
    home.power_off()
    site.boot(home)
    site.check(is_mirrored=False)


@marks.root
@marks.manual
@marks.measures
@marks.lasts(15)
def test_life_of_a_mirror(package):
    with Site() as site:
        in_turn(LIFE, site)


@marks.root
@marks.measures
@marks.lasts(6)
def test_a_lost_host_is_one_command(package):
    with Site() as site:
        site.nomad("volume mirror shop")
        site.check()
        home, second = site.pair()
        kept = set(site.acknowledged)
        site.outage(second.power_off)
        home.power_off()
        site.boot(second)
        wait("the primary to be down", lambda: site.status_of(home) == "down", 400, 2)
        status = site.asked().attempt("nomad status")[1]
        expect(("-force" in status, "volume restore" in status), (True, False))
        expect_in(site.nomad(f"node remove -yes {home.name}"), f"the mirror on {second.name} goes on", "writes since")
        await_write(site.acknowledged)
        expect(kept - set(map(int, sql(second, "select id from orders").split())), set())
        for host in site.running():
            mention = re.compile(f".*(?:{home.name}|{home.address}).*")
            eventually(lambda: expect(mention.findall(host.attempt("nomad status")[1]), []), 120, 2)


def cut(site, hosts, victim, seconds, directions):
    pairs = [pair for other in hosts if other is not victim for pair in ((victim, other), (other, victim))[directions]]
    for sender, receiver in pairs:
        sender.drop_packets(receiver)
    time.sleep(seconds)
    for sender, receiver in pairs:
        sender.drop_packets(receiver, False)


@marks.root
@marks.measures
@marks.lasts(8)
def test_no_acknowledged_write_is_lost(package):
    seed = int(os.environ.get("SEED", random.randrange(10**6)))
    print(f"SEED={seed}")
    chance = random.Random(seed)
    with Site() as site:
        site.nomad("volume mirror shop")
        for _ in range(int(os.environ.get("ACCIDENTS", 4))):
            pair = site.pair()
            victim, seconds = chance.choice([pair[0], *pair]), chance.choice([2, 8, 25, 25])
            kind = chance.choice(["power", "cut from all", "cut from all", "cut from its peer"])
            if kind == "power":
                victim.power_off()
                time.sleep(seconds)
                site.boot(victim)
            else:
                directions = chance.choice([slice(0, 2), slice(0, 1), slice(1, 2)])
                cut(site, site.hosts if kind == "cut from all" else pair, victim, seconds, directions)
            site.check()
            passed(f"{kind}: the {'primary' if victim is pair[0] else 'mirror'}, for {seconds} s",
                   f"{len(site.acknowledged)} writes, on {site.pair()[0].name}")
