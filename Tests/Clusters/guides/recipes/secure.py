"""docs/guide/secure.md, docs/security/incidents.md, and the lost servers of docs/guide/recover.md"""
import functools
import json
import re
import shutil

from harness import Steps, eventually, expect, expect_in
from harness.host import Host, InstalledCluster, form, printed_tokens

from . import pages
from .pages import recipe

block = functools.partial(pages.block, "secure.md")
incident = functools.partial(pages.block, "../security/incidents.md")
recovery = functools.partial(pages.block, "recover.md")

PARTS = Steps()


def by_name(*hosts):
    return {host.name: host for host in hosts}


def secret(server):
    return (server.config / "management.token").read_text().strip()


def is_refused(server, token):
    expect_in(server.run(f"NOMAD_TOKEN={token} nomad operator api /v1/acl/tokens?stale=true"), "Permission denied")


@PARTS.add
@recipe(forming=block("server1# nomadd init --bootstrap-expect 3"), variables=block("export NOMAD_ADDR"),
        tokens=block("nomadd join-token client --uses"), ban=incident("nomad var put -namespace default nomadd/ban"))
def five_machines(forming, variables, tokens, ban):
    """A cluster is formed and used from a laptop, and a stolen client is banned and brought back"""
    cluster = InstalledCluster([Host(f"server{number}") for number in (1, 2, 3)], [Host("client1"), Host("client2")])
    first = cluster.servers[0]
    forming.play(by_name(*cluster.servers, *cluster.clients))
    cluster.begin_work()

    laptop = Host("laptop")
    shutil.copy(first.config / "tls/ca.pem", laptop.root)
    expect_in(variables.run(laptop, {"10.0.0.1": first.address, "…": secret(first)}, "nomad node status"), "client2")

    many, named = tokens.run(first, {"nomad.example.com": cluster.servers[2].address}).split()
    stolen = Host("stolen")
    expect_in(stolen.join(named), f"through {cluster.servers[2].address}")
    key = re.search(r"admitted a client: name=stolen \S+ key=(\w+)", cluster.servers[2].journal.read_text())[1]
    node = next(node["ID"] for node in first.api("/v1/nodes") if node["Name"] == "stolen")
    ban.run(first, {"5f1c0e7a9b3d2c48": key})
    for server in cluster.servers:
        eventually(lambda: server.api(f"/v1/var/nomadd/banned/{key}?stale=true"))
    expect_in(stolen.run(f"nomadd join {named}", 1), "already been used")
    former = (stolen.config / "tls/agent-key.pem").read_text()
    stolen.join(many)
    expect((stolen.config / "tls/agent-key.pem").read_text() != former, True)
    eventually(lambda: expect(first.api(f"/v1/node/{node}")["Status"], "ready"))
    first.await_cluster(cluster.servers, cluster.clients + [stolen])
    stolen.kill()


@PARTS.add
@recipe(firewall=incident("TRUSTED="), replacing=block("server1# OLD="))
def the_remedies_for_a_stolen_management_token_need_the_thief_shut_out(firewall, replacing):
    """The firewall keeps a thief out, and neither his lock nor the former CA's token lasts"""
    cluster = form(1, 1)
    server, thief, plain = cluster.servers[0], Host("thief"), Host("plain")
    hosts, stolen = [server, *cluster.clients], secret(server)

    def steal(host, command):
        login = f"NOMAD_ADDR=https://{host.address}:4646 NOMAD_SKIP_VERIFY=true NOMAD_TOKEN={stolen}"
        return thief.attempt(f"{login} {command}")

    (thief.root / "lock.json").write_text('{"Lock": {"TTL": "24h"}}')
    expect(steal(server, "nomad operator api -X PUT /v1/var/held?lock-acquire <lock.json")[0], 0)
    for host in hosts:
        expect_in(steal(host, "nomad acl token list")[1], "management")
        firewall.run(host, {"10.0.0.1, 10.0.0.2": ", ".join(each.address for each in hosts)})
        expect(steal(host, "timeout 2 nomad acl token list")[0], 124)
    server.run("nomadd rotate-ca --yes")
    replacing.play(by_name(server))
    expect_in(server.run("nomad var purge held", 1), "is locked")
    release = json.dumps({"Lock": {"ID": server.api("/v1/var/held")["Lock"]["ID"]}})
    server.run(f"echo '{release}' | nomad operator api -X PUT /v1/var/held?lock-release\nnomad var purge held")
    cluster.check()
    for host in hosts:
        host.run("nft delete table inet theft")
        expect_in(steal(host, "nomad acl token list")[1], "Permission denied")

    plain.run("setsid nomadd --server --bootstrap-expect 1 >log 2>&1 </dev/null & echo $! >pid")
    plain.ask("nomad namespace apply plain")
    plain.run("nomad operator snapshot save plain.snap\nkill $(cat pid)")
    shutil.copy(plain.root / "plain.snap", server.root)
    server.run("nomad operator snapshot restore plain.snap\nnomadd init")
    expect_in(server.ask("nomad namespace list"), "plain")
    is_refused(server, stolen)


@PARTS.add
@recipe(replacing=block("server1# OLD="), joining=recovery("server1# nomadd join-token server | cat"))
def a_server_was_lost(replacing, joining):
    """A wiped and a replaced server come back, and the deleted first management token does not"""
    cluster = form()
    first, second, third = cluster.servers
    deleted = secret(first)
    replacing.play(by_name(first))
    shutil.copy(first.config / "management.token", second.config)

    third.kill()
    shutil.rmtree(third.data)
    expect_in(third.run("systemctl start nomadd", 1), "nomadd join")
    joining.play(by_name(first, third))
    cluster.check()
    is_refused(third, deleted)

    # The log is lost again, and no leader can send it.
    for server in cluster.servers:
        server.kill()
    shutil.move(third.data / "server/raft", third.root)
    third.start()
    expect_in(third.run(f"NOMAD_TOKEN={deleted} nomad operator gossip keyring list", 1), "Permission denied")
    third.kill()
    first.start()
    second.start()

    cluster.servers[2] = Host("server3")
    first.ask("nomad var put leader is=back")
    joining.play(by_name(first, cluster.servers[2]))
    cluster.check()


@PARTS.add
@recipe(restoring=recovery("new1# nomadd init --from-backup /root/cluster.backup"))
def all_servers_were_lost(restoring):
    """One command brings the cluster back elsewhere, and the lost servers do not mix with it"""
    cluster = form()
    lost, new = cluster.servers, [Host(f"new{number}") for number in (1, 2, 3)]
    lost[0].run("nomad acl token create -type management -name root -t '{{.SecretID}}' >new.token\n"
                "old=$(nomad acl token self | awk '/^Accessor ID/ { print $4 }')\n"
                "cp new.token /etc/nomadd.d/management.token\nnomad acl token delete $old")
    shutil.copy(make_backup(lost[0]), new[0].root / "cluster.backup")
    lost[0].run("nomad var put later than=backup")
    for server in lost:
        server.kill()

    printed = printed_tokens(restoring.play(by_name(*new, *cluster.clients)))
    cluster.servers = new
    cluster.check()
    expect((secret(new[2]), (new[0].config / "tls/ca.pem").read_text()),
           (secret(lost[0]), (lost[0].config / "tls/ca.pem").read_text()))

    new[0].run("nomad var put since the=restore")
    expect_in(new[0].run("nomadd init --from-backup cluster.backup"), "restored from that backup before")
    for server in lost[:2]:
        server.start()
    lost[0].ask("nomad var put written by=the-old-cluster")
    expect_in(lost[0].run(f"nomad server join {new[0].address}", 1), "cannot be joined")
    cluster.check()
    expect([name["Path"] for name in new[0].api("/v1/vars") if "/" not in name["Path"]], ["kept", "since"])

    lost[1].kill()
    expect_in(lost[0].run(f"nomadd join {printed['s']}"), "set aside", "belongs to another cluster")
    cluster.servers.append(lost[0])
    cluster.check()


def make_backup(server):
    """Returns the path of a backup that holds all writes so far."""
    path = re.search(r"Backup written to (\S+)", server.ask("nomad operator backup"))[1]
    server.run(f"cp {path} cluster.backup")
    return server.root / "cluster.backup"


@PARTS.add
@recipe(restoring=recovery("new1# install -D"))
def only_a_snapshot_is_left(restoring):
    """A snapshot brings another region than `global` back, with the CA's key and without it"""
    cluster = form(1, options="--region eu")
    lost, client = cluster.servers[0], cluster.clients[0]
    lost.run("nomad operator snapshot save backup.snap")
    lost.kill()
    new = Host("new1")
    shutil.copy(lost.root / "backup.snap", new.root)
    shutil.copy(lost.data / "server/ca-key.pem", new.root)
    client.join(printed_tokens(restoring.play(by_name(new)))["c"])
    cluster.servers = [new]
    cluster.check()

    new.run("rm backup.snap && nomad operator snapshot save backup.snap")
    new.kill()
    last = Host("last")
    shutil.copy(new.root / "backup.snap", last.root)
    printed = printed_tokens(last.run("nomadd init --from-backup backup.snap --region eu"))
    expect_in(client.join(printed["c"]), "set aside")
    cluster.servers = [last]
    cluster.check()


def a_write_from_another_region_is_marked_as_forwarded(home, other):
    def marks():
        lines = (home.data / "audit/audit.log").read_text().split("\n")[:-1]
        return {json.loads(line).get("forwarded") for line in lines if "from-afar" in line}

    other.ask("nomad var put -force -region global from-afar a=b")
    eventually(lambda: expect(marks(), {True}))


def a_deleted_replication_token_stays_deleted(home, west):
    accessor = next(token["AccessorID"] for token in home.api("/v1/acl/tokens") if "Replication" in token["Name"])
    stolen = home.api(f"/v1/acl/token/{accessor}")["SecretID"]
    later = home.run("nomad acl token create -type management -global -t '{{.AccessorID}} {{.SecretID}}'").split()
    west[0].ask(f"NOMAD_TOKEN={later[1]} nomad acl token list")
    home.run(f"nomad acl token delete {accessor} && nomad acl token delete {later[0]}")
    for server in west:
        eventually(lambda: is_refused(server, later[1]), 90)
    eventually(lambda: expect_in(west[0].attempt("nomad status")[1], "are suspended", "--federate-with"))

    west[0].run(f"nomadd init --federate-with {home.token('server')}")
    eventually(lambda: is_refused(west[0], stolen))
    for server in west[1:]:
        server.run(f"nomadd join {west[0].token('server')}")
    for server in [home, *west]:
        eventually(lambda: server.run("nomad acl token list"), 120)
        for token in (stolen, later[1]):
            eventually(lambda: is_refused(server, token))


@PARTS.add
@recipe(founding=block("server1# nomadd join-token server…west1#"))
def a_second_region(founding):
    """A second region follows the tokens of the first, whichever of its servers leads"""
    cluster = form(1)
    home, west = cluster.servers[0], [Host(f"west{number}") for number in (1, 2, 3)]
    founding.play(by_name(home, *west))
    west[0].await_cluster(west)
    expect(secret(west[0]), secret(home))
    west[0].run("systemctl restart nomadd")
    west[0].await_cluster(west)

    for server in west[1:]:
        if not any(each["Leader"] and server.address in each["Address"]
                   for each in server.api("/v1/operator/raft/configuration")["Servers"]):
            server.ask(f"nomad operator raft transfer-leadership -peer-address {server.address}:4647")
        created = home.run("nomad acl token create -type management -global -t '{{.AccessorID}} {{.SecretID}}'").split()
        server.ask(f"NOMAD_TOKEN={created[1]} nomad acl token list")
        home.run(f"nomad acl token delete {created[0]}")
        eventually(lambda: is_refused(server, created[1]))
    expect(sorted(token["Name"] for token in west[2].api("/v1/acl/tokens")),
           ["Bootstrap Token", "Replication to region west"])
    expect_in(west[1].run("nomad job status -region global"), "steady")
    a_write_from_another_region_is_marked_as_forwarded(home, west[1])
    a_deleted_replication_token_stays_deleted(home, west)

    # A client of the first region has the right CA, but must not lose its tasks to the second by mistake.
    expect_in(cluster.clients[0].run(f"nomadd join {west[0].token('client')}", 1), "--abandon-tasks")
    cluster.check()


@PARTS.add
@recipe()
def a_forgotten_region_is_not_left_out_silently():
    """A region that was down during a restart still blocks the CA's rotation, whichever of two it is"""
    home, west = form(1, 0).servers[0], Host("west")
    west.run(f"nomadd init --bootstrap-expect 1 --region west --federate-with {home.token('server')}")
    west.ask("nomad var list")
    for server, other, region in ((home, west, "west"), (west, home, "global")):
        other.kill()
        server.run("systemctl restart nomadd")
        server.ask("nomad var list")
        expect_in(server.run("nomadd rotate-ca --yes", 1), f"--without {region}")
    expect_in(west.run("nomadd rotate-ca --yes --without global").partition("are excluded")[2], "global")


@PARTS.add
@recipe(rotating=block("server1# nomadd rotate-ca"))
def replacing_the_ca(rotating):
    """The CA is replaced under the packaged services, and the client that was away returns with one join"""
    cluster = form()
    first, away = cluster.servers[0], Host("client2")
    # In a pool of its own it gets no task that it would lose while it is away.
    away.join(first.token("client"), "--node-pool spare")
    away.kill()
    former = (first.config / "tls/ca.pem").read_text()
    expect_in(rotating.play(by_name(first)).partition("These hosts are excluded")[2], "client2")
    cluster.check()
    away.join(first.token("client"))
    first.await_cluster(cluster.servers, cluster.clients + [away])
    expect({(host.config / "tls/ca.pem").read_text() == former for host in [*cluster.servers, away]}, {False})
