"""The cluster, or one of its machines, goes back to an earlier state: by a backup, or by an old copy of a disk."""
import shutil

from harness import Steps, eventually, expect, expect_in, marks, wait
from harness.host import JOB, Host, form, printed_tokens, sleepers

CASES = Steps()


def run_service(server, name, seconds, group):
    """Returns when the task runs. `group` is more lines for the job's only group."""
    text = JOB.format(name=name, type="service", seconds=seconds).replace('task "main"', f'{group}\ntask "main"')
    (server.root / "job.hcl").write_text(text)
    server.ask("nomad job run -detach job.hcl")
    return wait("the task", lambda: sleepers(seconds))


def back_up(server, receiver):
    server.ask("nomad operator backup")
    shutil.copy(max((server.data / "backups").glob("*.tar")), receiver.root / "backup.tar")


def copy_disk(host):
    host.kill()
    host.run("cp -a /var/lib/nomadd copy")
    host.start()


def put_back_disk(host):
    host.kill()
    host.run("rm -rf /var/lib/nomadd && cp -a copy /var/lib/nomadd")


def return_founder(starts):
    """Each start of the old disk raises its term by one. The second reaches that of the other servers."""
    cluster = form(1, 0)
    founder = cluster.servers[0]
    copy_disk(founder)
    founder.ask("nomad var put -force later a=b")
    cluster.servers += [Host("second"), Host("third")]
    for server in cluster.servers[1:]:
        server.join(founder.token("server"))
    cluster.check()
    put_back_disk(founder)
    cluster.servers[1].ask("nomad var put -force away a=b")
    founder.run("nft 'table ip wall { chain in { type filter hook input priority 0; iifname eth0 drop; }; }'")
    for _ in range(starts):
        founder.kill()
        founder.start()
        founder.ask("nomad var put -force alone a=b")
    founder.run("nft flush ruleset")
    for server in cluster.servers:
        eventually(lambda: expect([each["Path"] for each in server.api("/v1/vars?stale") if "/" not in each["Path"]],
                                  ["away", "kept", "later"]), 180)
    expect_in(founder.journal.read_text(), "has led alone")
    cluster.check()


@CASES.add
def a_founder_goes_back():
    """A server whose disk is from the time when it was alone takes the state of the cluster that has grown since"""
    return_founder(starts=1)


@CASES.add
def a_founder_has_the_same_term():
    """Such a server also gives way when it leads in the same term as the leader of the grown cluster"""
    return_founder(starts=2)


@CASES.add
def a_founder_has_a_later_term():
    """Such a server also gives way when its term is the later one"""
    return_founder(starts=4)


@CASES.add
def a_founder_leaves_no_majority():
    """Such a server stops leading also when the others cannot elect without it, and its advice works"""
    cluster, second = form(1, 0), Host("second")
    founder = cluster.servers[0]
    copy_disk(founder)
    second.join(founder.token("server"))
    founder.await_cluster([founder, second])
    founder.ask("nomad var put -force later a=b")
    put_back_disk(founder)
    founder.start()

    def has_stepped_down():
        report = founder.run("nomad operator quorum || true")
        # Once it has stepped down, it may vote for the other server before anybody has read the advice.
        if f"The leader is {second.address}" in report:
            report = founder.journal.read_text()
        expect_in(report, "has grown since", "raft recover")

    eventually(has_stepped_down, 120)
    second.kill()
    second.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    second.start()
    founder.join(second.token("server"))
    founder.ask("nomad var get later")

    # The recovered server also goes on leading if the other one returns with data that is up to date.
    founder.await_cluster([founder, second])
    founder.kill()
    second.kill()
    second.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    second.start()
    founder.start()
    founder.await_cluster([founder, second])


@CASES.add
def a_sticky_disk_returns():
    """A restore that undoes two updates gives the sticky disk back to the allocation of the backup"""
    cluster = form(1, 1)
    server, client = cluster.servers[0], cluster.clients[0]
    sticky = "ephemeral_disk { sticky = true }"
    run_service(server, "db", 7001, sticky)
    rows = client.data / "alloc" / server.api("/v1/job/db/allocations")[0]["ID"] / "alloc/data/rows"
    rows.write_text("precious")
    back_up(server, server)
    for seconds in (7002, 7003):
        run_service(server, "db", seconds, sticky)
    expect(rows.exists(), False)
    server.run("nomad operator snapshot restore backup.tar")
    wait("the first version", lambda: sleepers(7001))
    expect(rows.exists() and rows.read_text(), "precious")


@CASES.add
def replaced_work_is_not_repeated():
    """Batch work that a replacement has completed does not run again when a restore forgets that replacement"""
    cluster = form(1, 1)
    server, client = cluster.servers[0], cluster.clients[0]
    policy = 'restart { attempts = 0 }\nreschedule { delay = "5s" }\ntask "main"'
    first_runs = {"failed": 7001, "stopped": 7002}
    for name, seconds in first_runs.items():
        runs = client.root / name
        script = f"echo >>{runs}; [ $(wc -l <{runs}) -gt 1 ] || exec /bin/sleep {seconds}"
        text = JOB.format(name=name, type="batch", seconds=f'-c", "{script}').replace('"/bin/sleep"', '"/bin/sh"')
        (server.root / "job.hcl").write_text(text.replace('task "main"', policy))
        server.ask("nomad job run -detach job.hcl")
        wait("the first run", lambda: sleepers(seconds))
    back_up(server, server)
    server.ask("nomad alloc signal -s SIGKILL failed")
    server.ask("nomad alloc stop -detach stopped")

    def have_completed():
        for name in first_runs:
            newest = max(server.api(f"/v1/job/{name}/allocations"), key=lambda each: each["CreateIndex"])
            expect((newest["ClientStatus"], (client.root / name).read_text()), ("complete", "\n\n"))

    eventually(have_completed, 90)
    server.run("nomad operator snapshot restore backup.tar")
    eventually(have_completed, 90)
    server.ask("nomad job stop -purge -detach stopped && nomad job run -detach job.hcl")
    eventually(lambda: expect((client.root / "stopped").read_text(), "\n\n\n"))


@CASES.add
def a_deployment_awaits_its_clients():
    """A deployment in a backup does not fail while the rebuilt cluster waits for its clients"""
    cluster, new = form(1, 1), Host("new")
    server = cluster.servers[0]
    update = 'update {\nmin_healthy_time = "12s"\nhealthy_deadline = "29s"\nprogress_deadline = "30s"\n}'
    tasks = run_service(server, "web", 7001, update)
    back_up(server, new)
    server.kill()
    token = printed_tokens(new.run("nomadd init --from-backup backup.tar"))["c"]
    index = eventually(lambda: new.api("/v1/job/web/deployment")["ModifyIndex"])
    # The query returns early if the deadline ends the deployment.
    expect(new.api(f"'/v1/job/web/deployment?index={index}&wait=35s'")["Status"] == "failed", False)
    cluster.clients[0].join(token)
    eventually(lambda: expect(new.api("/v1/job/web/deployment")["Status"], "successful"))
    expect(sleepers(7001), tasks)


@CASES.add
def a_slow_clock_ends_no_wait():
    """A cluster that was rebuilt under a slow clock still waits for its clients once the clock is right"""
    cluster, new = form(1, 1), Host("new")
    back_up(cluster.servers[0], new)
    cluster.servers[0].kill()
    (new.config / "short.hcl").write_text('server { failover_heartbeat_ttl = "2s" }\n')
    expect_in(new.run("faketime -f -30m nomadd init --from-backup backup.tar --no-start --dc other"), "--dc dc1")
    new.run("systemctl start nomadd")
    index = eventually(lambda: new.api("/v1/nodes")[0]["ModifyIndex"])
    expect(new.api(f"'/v1/nodes?index={index}&wait=10s'")[0]["Status"], "initializing")


@CASES.add
def both_roles_are_confirmed():
    """One `join` brings back the client of a server whose disk is from before its node's secret was replaced"""
    first, both, third = form(1, 0).servers[0], Host("both"), Host("third")
    both.join(first.token("server"), "--client")
    third.join(first.token("server"))
    first.await_cluster([first, both, third], [both])
    copy_disk(both)
    first.ask("nomad node identity renew both")
    eventually(lambda: expect_in(first.run("nomad node status both"), "secret replaced"))
    put_back_disk(both)
    expect_in(both.join(first.token("server")), "becomes a new node")
    expect_in(both.join(first.token("server")), "is in the cluster")


@CASES.add
def a_repeated_rebuild_has_no_quorum():
    """`init --from-backup` fails on a rebuilt region that has lost its majority since, and its advice works"""
    lost, new, other = form(1, 0).servers[0], Host("new"), Host("other")
    back_up(lost, new)
    lost.kill()
    command = "nomadd init --from-backup backup.tar --bootstrap-expect 2"
    other.join(printed_tokens(new.run(command))["s"])
    new.await_cluster([new, other])
    other.wipe()
    new.kill()
    expect_in(new.run(command, 1), "no leader", "raft recover")
    new.kill()
    # Root makes these files again, and the service's user has to open them.
    new.run("cd /var/lib/nomadd/server && rm in-use raft/in-use raft/lock.mdb")
    new.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    new.start()
    expect_in(new.run(command), "is back")


@CASES.add
def another_region_follows_a_recovery():
    """A further region admits no third one, and sends nothing to the servers that a recovery of the first gave up"""
    cluster, west = form(3, 0), Host("west")
    survivor, *lost = cluster.servers
    west.run(f"nomadd init --region west --federate-with {survivor.token('server')}")
    west.ask("nomad var list")
    third = f"nomadd init --region east --federate-with {west.token('server')}"
    expect_in(Host("east").run(third, 1), 'copies its ACLs from "global"')
    for server in cluster.servers:
        server.kill()
    survivor.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    survivor.start()
    survivor.ask("nomad var put -force recovered a=b")

    def clusters():
        members = west.api("/v1/agent/members")["Members"]
        return [value for each in members if each["Status"] == "alive" and each["Name"].endswith(".global")
                for key, value in each["Tags"].items() if "cluster" in key]

    for server in lost:
        server.start()
    lost[0].ask("nomad var get kept")
    wait("both sides in gossip", lambda: len(clusters()) == 3 and len(set(clusters())) == 2, 240, 1)
    # Two of three servers lack the variable, so twelve reads in a row would not pass by chance.
    eventually(lambda: west.run("for _ in $(seq 12); do nomad var get -region global recovered; done"), 30)


@CASES.add
def a_region_is_rebuilt_in_place():
    """A further region comes back at once under its name and address, and each `--federate-with` can be repeated"""
    first, west = form(1, 0).servers[0], Host("west")
    west.run(f"nomadd init --region west --federate-with {first.token('server')}")
    back_up(west, west)
    west.wipe()
    rebuild = f"nomadd init --from-backup backup.tar --federate-with {first.token('server')}"
    for option in ("--no-start", "", ""):
        west.run(f"{rebuild} {option}")
    reverse = f"nomadd init --federate-with {west.token('server')}"
    first.run(f"{reverse} && {reverse}")
    first.ask("nomad var put -force -region west rebuilt a=b")
    back_up(first, first)
    first.wipe()
    expect_in(first.run("nomadd init --from-backup backup.tar"), "copied their ACLs from this one: west")


@CASES.add
def a_deleted_global_token_stays_deleted():
    """Neither a restore nor a rebuild of a further region brings back a token that the first region has deleted"""
    first, west = form(1, 0).servers[0], Host("west")
    west.run(f"nomadd init --region west --federate-with {first.token('server')}")
    create = "nomad acl token create -type management -global -t '{{.AccessorID}} {{.SecretID}}'"
    accessor, secret = first.ask(create).split()
    use = f"NOMAD_TOKEN={secret} nomad acl token list"
    west.ask(use)
    back_up(west, west)
    first.run(f"nomad acl token delete {accessor}")
    west.run("nomad operator snapshot restore backup.tar && nomad acl token list")
    west.run(use, 1)

    west.wipe()
    west.run(f"nomadd init --from-backup backup.tar --federate-with {first.token('server')} --no-start")
    first.kill()
    west.start()
    eventually(lambda: expect_in(west.attempt(use)[1], "restored from a backup"))
    first.start()
    eventually(lambda: west.run("nomad acl token list"), 180, 1)
    west.run(use, 1)


@CASES.add
def a_stopped_server_is_mended():
    """`init` on a stopped server replaces an altered management token, and says that its options are lost"""
    server = form(1, 0).servers[0]
    server.kill()
    (server.config / "management.token").write_text("00000000-0000-0000-0000-000000000001\n")
    (server.config / "options.hcl").write_text("")
    expect_in(server.run("nomadd init"), "has lost its settings")
    server.ask("nomad var get kept")
    server.kill()
    server.run("rm -r /var/lib/nomadd/server/*")
    expect_in(server.run("timeout 20 nomadd --config /etc/nomadd.d", 1), "nomadd rebuild")


@CASES.add
def a_shut_out_server_is_told():
    """`init` fails on a server that has missed `rotate-ca`, and its advice works"""
    cluster = form(3, 0)
    first, _, away = cluster.servers
    away.kill()
    first.ask("nomad server remove server3")
    first.ask("nomadd rotate-ca --yes")
    expect_in(away.run("nomadd init", 1), "no leader", "nomadd join")
    away.join(first.token("server"))
    cluster.check()


@CASES.add
def a_foreign_backup_is_refused():
    """A cluster with jobs takes another one's backup only by force, and its own also after a recovery"""
    cluster, stranger = form(1, 1), Host("stranger")
    server, client = cluster.servers[0], cluster.clients[0]
    restore = "nomad operator snapshot restore"
    back_up(server, server)
    server.kill()
    server.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    server.start()
    server.ask(f"{restore} backup.tar")
    stranger.run("nomadd init")
    back_up(stranger, client)
    expect_in(client.run("nomadd init --from-backup backup.tar", 1), "another cluster", "--abandon-tasks")
    cluster.check()
    back_up(stranger, server)
    expect_in(server.run(f"{restore} backup.tar", 1), "another cluster", "-force")
    server.run(f"nomad var get kept && {restore} -force backup.tar")


@CASES.add
def a_filling_disk_is_announced():
    """Every server says when the disk of one is nearly full, until it has room again"""
    first, small = form(1, 0).servers[0], Host("small")
    small.run("mkdir -p /var/lib/nomadd && mount -t tmpfs -o size=200m,mode=700 small /var/lib/nomadd")
    small.join(first.token("server"))
    verdict = "The disk is nearly full on small"
    eventually(lambda: expect_in(first.attempt("nomad status")[1], verdict))
    small.run("mount -o remount,size=1g /var/lib/nomadd")
    eventually(lambda: expect(verdict in first.run("nomad status"), False))


@CASES.add
def a_recovery_is_withdrawn():
    """One `join` brings back a server on which a recovery was prepared although the majority runs"""
    cluster = form(3, 0)
    first, _, hasty = cluster.servers
    hasty.kill()
    hasty.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    first.ask("nomad var put -force meanwhile a=b")
    expect_in(hasty.join(first.token("server")), "set aside", "a recovery was prepared")
    cluster.check()


@CASES.add
def a_server_is_lost_during_a_rotation():
    """A repeated `rotate-ca` does not keep a key that a server has which was removed meanwhile"""
    first, _, lost = form(3, 0).servers
    # The command removes its plan last, and a link to that is what an interruption just before would have left.
    plan = "/var/lib/nomadd/server/ca-rotation"
    first.run(f"nomadd rotate-ca --yes & until ln {plan} {plan}.kept 2>/dev/null; do kill -0 $! || exit 1; done\n"
              f"wait $! && mv {plan}.kept {plan}")
    lost.kill()
    first.ask("nomad server remove server3")
    expect_in(first.ask("nomadd rotate-ca --yes"), "another CA is made")
    key = "openssl pkey -in /var/lib/nomadd/server/ca-key.pem -pubout"
    expect(first.run(key) == lost.run(key), False)


@CASES.add
def a_resumed_rotation_ends_what_came_between_its_runs():
    """A token, a server and a client of the interrupted run's CA are refused after a repeated `rotate-ca`"""
    first, second = form(2, 0).servers
    key_file = "/var/lib/nomadd/server/ca-key.pem"
    first.run("nomadd rotate-ca --yes --prepare && cp /etc/nomadd.d/tls/ca.pem prepared.pem")
    second.run(f"mkdir -p {key_file}.tmp/in-the-way")
    expect_in(first.run("nomadd rotate-ca --yes --wait 3s", 1), "not finished")
    second.run(f"rm -r {key_file}.tmp")
    # A CA that was only prepared is kept.
    first.run("openssl verify -CAfile prepared.pem /etc/nomadd.d/tls/agent.pem")

    late, client, token = Host("late"), Host("client"), first.token("client")
    late.join(first.token("server"))
    client.join(first.token("client"))
    first.await_cluster([first, second, late], [client])
    expect_in(first.run("nomadd rotate-ca --yes --without late --without client"), "another CA is made")
    expect_in(Host("stranger").run(f"nomadd join {token}", 1), "rotate-ca")
    for host, status in ((second, 0), (late, 2), (client, 2)):
        first.run(f"openssl verify -CAfile /etc/nomadd.d/tls/ca.pem {host.config}/tls/agent.pem", status)
    key = f"openssl pkey -in {key_file} -pubout"
    expect([first.run(key) == host.run(key) for host in (second, late)], [True, False])
    first.ask("nomad var put -force after rotation=true")


@CASES.add
def a_rotation_began_under_a_wrong_clock():
    """A `rotate-ca` that has failed for its clock succeeds once that is right"""
    cluster = form(1, 1)
    server = cluster.servers[0]
    server.run("FAKETIME_DONT_FAKE_MONOTONIC=1 faketime -f +3d nomadd rotate-ca --yes --wait 2s", 1)
    expect_in(server.run("nomadd rotate-ca --yes"), "another one is made")
    cluster.check()


@marks.root
@marks.lasts(1)
@marks.each("case", CASES)
def test_rollback(package, case):
    case()
