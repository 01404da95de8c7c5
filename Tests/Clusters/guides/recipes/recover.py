"""docs/guide/recover.md"""
import functools

from harness import Steps, expect_in
from harness.host import Host, InstalledCluster, form, printed_tokens

from . import pages
from .pages import recipe

block = functools.partial(pages.block, "recover.md")
pages.mere_output("recover.md", "server {\n  backup {")

PARTS = Steps()


@PARTS.add
@recipe(report=block("$ nomad operator quorum"), snapshots=block("nomad operator snapshot save"))
def diagnosis_and_snapshots(report, snapshots):
    """Root asks why there is no leader, and saves and restores a snapshot"""
    cluster = InstalledCluster([Host(f"s{number}") for number in (1, 2, 3)], [Host("client1")])
    first, second, third = cluster.servers
    printed = printed_tokens(first.run("nomadd init --bootstrap-expect 3"))
    second.join(printed["s"])
    expect_in(cluster.clients[0].join(printed["c"]), "no leader yet")
    report.play({"$": second})
    third.join(printed["s"])
    cluster.begin_work()
    snapshots.run(third)
    cluster.check()


@PARTS.add
@recipe(looking=block("systemctl stop nomadd"), recovering=block("nomadd operator raft recover … -yes"),
        joining=block("server1# nomadd join-token server --uses"))
def a_lost_majority(looking, recovering, joining):
    """One server of three goes on, and is joined by a new machine and by a lost one with its old data"""
    cluster = form()
    first, second, third = cluster.servers
    second.kill()
    third.kill()
    expect_in(looking.run(first), "Nothing was written")
    recovering.run(first)
    cluster.servers[2] = Host("server4")
    output = joining.play({"server1": first, "server2": second, "server3": cluster.servers[2]})
    expect_in(output, "set aside", "belongs to another cluster")
    cluster.check()
