"""`init` and `join` on machines that were set up before, under wrong clocks, and killed at every write."""
import concurrent.futures
import itertools
import shutil
import ssl
import time

from harness import Steps, eventually, expect, expect_in, marks, wait
from harness.host import JOB, Host, form, printed_tokens, sleepers

CASES = Steps()


def kill_at_every_write(host, prepare, verify):
    """Kills a command before each of its calls of fsync in turn, repeats it, and verifies the outcome.

    A file is synchronized before it gets its name and its directory afterwards, so this meets every state of the disk.
    `prepare` returns the command; `verify` gets the output of both runs.
    """
    for number in itertools.count(1):
        command = prepare()
        tracer = f"strace -o /dev/null -e trace=fsync -e inject=fsync:signal=KILL:when={number}"
        status, output = host.attempt(f"{tracer} {command} --no-start")
        if status == 0:
            # A loop that never killed anything would prove nothing.
            return expect(number > 10, True)
        expect((number, status), (number, 137))
        verify(output + host.run(command))


@CASES.add
def joins_are_killed():
    """`join` is killed at every write on a new client, and the token of one use still admits it"""
    server, machine = form(1, 0).servers[0], Host("machine")

    def as_client():
        machine.wipe()
        return f"nomadd join {server.token('client')}"

    def is_newest_node(_):
        node = max(server.api("/v1/nodes"), key=lambda node: node["CreateIndex"])
        expect((node["Status"], node["ID"].encode() in (machine.data / "client/client-state").read_bytes()),
               ("ready", True))

    kill_at_every_write(machine, as_client, is_newest_node)


@CASES.add
def a_moving_server_is_killed():
    """`join` is killed at every write on a server of another cluster, and loses none of that one's data"""
    server, machine = form(1, 0).servers[0], Host("machine")
    # The newcomer is ended again and again, so it must not get a vote.
    server.run("nomad operator autopilot set-config -server-stabilization-time 1h")
    machine.run("nomadd init --region other")
    machine.ask("nomad var put foreign is=here")
    machine.kill()
    machine.run("cp -a /etc/nomadd.d config && cp -a /var/lib/nomadd data")
    former = {name: (machine.data / "server" / name).read_bytes() for name in ("ca-key.pem", "node-id")}

    def as_server():
        machine.wipe()
        machine.run("cp -a config/. /etc/nomadd.d && cp -a data /var/lib/nomadd")
        return f"nomadd join {server.token('server')}"

    def has_moved(output):
        machine.await_state()
        [aside] = (machine.data / "server/set-aside").iterdir()
        expect_in(output, aside.name)
        expect({name: (aside / name).read_bytes() for name in former}, former)
        expect((aside / "raft/data.mdb").exists(), True)

    kill_at_every_write(machine, as_server, has_moved)


@CASES.add
def inits_are_killed():
    """`init` is killed at every write, with and without a backup, and every token that it then prints works"""
    lost, machine, joiner = form(1, 0).servers[0], Host("machine"), Host("joiner")
    lost.run("nomad operator snapshot save backup.snap")
    lost.kill()
    shutil.copy(lost.root / "backup.snap", machine.root)
    for options, query in (("", "nomad var put new is=here"), ("--from-backup backup.snap", "nomad var get kept")):
        def prepare():
            machine.wipe()
            return f"nomadd init {options}"

        def works(output):
            machine.ask(query)
            for token in printed_tokens(output).values():
                joiner.wipe()
                joiner.join(token, "--no-start")

        kill_at_every_write(machine, prepare, works)


def kill_before_writing(host, path, command):
    """Kills a command just before it replaces a file."""
    host.run(f"strace -o /dev/null -P {path}.tmp -e trace=fsync -e inject=fsync:signal=KILL {command}", 137)


@CASES.add
def a_restore_is_unfinished():
    """Nothing runs a backup's state under another CA after `init --from-backup` was killed"""
    lost, new = form(1, 0).servers[0], Host("new")
    lost.run("nomad operator backup && cp $(ls /var/lib/nomadd/backups/*.tar | tail -n 1) backup.tar")
    lost.kill()
    restore = f"nomadd init --from-backup {lost.root}/backup.tar"
    new.run("nomadd init --client --no-start")
    kill_before_writing(new, "/var/lib/nomadd/server/ca-key.pem", restore)
    for command in ("systemctl start nomadd", "nomadd init"):
        expect_in(new.run(command, 1), "--from-backup` has not finished")
    new.run(restore)
    expect((new.config / "tls/ca.pem").read_text(), (lost.config / "tls/ca.pem").read_text())
    new.await_state()

    # Over a running agent without a log, the command ends only when that agent serves the state.
    new.kill()
    new.run("rm -r /var/lib/nomadd/server/raft /var/lib/nomadd/server/node-id && systemctl start nomadd")
    new.run(f"{restore} && nomad var get kept")


@CASES.add
def copies_get_their_own_keys():
    """`join` replaces the key of a copy that has become a new node before, or whose first `join` was killed"""
    server, client = form(1, 0).servers[0], Host("client")
    client.join(server.token("client"))
    key = "tls/agent-key.pem"

    def copy_of(original, name):
        copy = Host(name)
        copy.run(f"cp -a {original.config}/. /etc/nomadd.d && cp -a {original.data} /var/lib")
        return copy

    booted, cleared = copy_of(client, "booted"), copy_of(client, "cleared")
    cleared.run(f"cat {client.root.parent}/machine-id > /etc/machine-id && rm /var/lib/nomadd/client/client-state")
    for copy in (booted, cleared):
        copy.run("systemctl start nomadd")
    server.await_cluster([server], [client, booted, cleared])
    for copy in (booted, cleared):
        copy.kill()
        token = server.token("client")
        copy.join(token)
        expect_in(copy.join(token), "the token was not needed")

    second, command = copy_of(server, "second"), f"nomadd join {server.token('server')} --no-start"
    kill_before_writing(second, f"/etc/nomadd.d/{key}", command)
    second.run(command)
    expect(len({(host.config / key).read_text() for host in (server, second, client, booted, cleared)}), 5)


@CASES.add
def settings_that_cannot_work():
    """A pipe among the settings is refused, and so is a `data_dir` in whose place the unit would begin without state"""
    host, start = Host("host"), "systemctl start nomadd"
    host.run("nomadd init --client && ln -s /dev/null /etc/nomadd.d/masked.hcl")
    host.kill()
    host.run("""mv /var/lib/nomadd /var/lib/big && echo 'data_dir = "/var/lib/big"' > /etc/nomadd.d/z.hcl""")
    expect_in(host.run(start, 1), "data_dir is /var/lib/big", "mount that at /var/lib/nomadd")
    host.run(f"cp -a /var/lib/big/. /var/lib/nomadd && {start}")
    host.ask("grep 'WARN.*data_dir is /var/lib/big' /run/journal")

    host.run("cd /etc/nomadd.d && rm options.hcl && mkfifo options.hcl")
    for command in ("config validate /etc/nomadd.d", "--config /etc/nomadd.d", "init"):
        expect_in(host.run(f"timeout 20 nomadd {command}", 1), "options.hcl is a pipe")


@CASES.add
def servers_return():
    """A server that was removed, renamed and moved, damaged or copied comes back by one `join`"""
    cluster = form()
    first, second, third = cluster.servers
    before = third.journal.read_text().count("Log data will stream")
    expect_in(third.join(first.token("server")), "is in the cluster")
    expect_in(third.run(f"nomadd join {first.token('server')} --name {second.name}", 1), "with --name")
    expect(third.journal.read_text().count("Log data will stream"), before)

    third.kill()
    first.ask("nomad server remove server3")
    expect_in(third.join(first.token("server")), "set aside", "removed from the cluster")
    cluster.check()

    # Meanwhile the gossip key changes, so the machine could not come back by itself.
    identity = (third.data / "server/node-id").read_text()
    third.kill()
    third.move()
    first.run("key=$(nomad operator gossip keyring generate)\n"
              "nomad operator gossip keyring install $key || true\nnomad operator gossip keyring use $key || true")
    expect("set aside" in third.join(first.token("server"), "--name renamed"), False)
    expect((third.data / "server/node-id").read_text(), identity)
    cluster.check()

    third.kill()
    third.run("cd /etc/nomadd.d && truncate -s 150 secure.hcl tls/agent.pem tls/agent-key.pem tls/ca.pem\n"
              "truncate -s 20 management.token /var/lib/nomadd/server/ca-key.pem")
    third.join(first.token("server"))
    expect((third.data / "server/node-id").read_text(), identity)
    cluster.check()

    second.kill()
    copy = Host("copy")
    copy.run(f"cp -a {second.config}/. /etc/nomadd.d && cp -a {second.data} /var/lib")
    second.start()
    expect_in(copy.run(f"nomadd join {first.token('server')} --name {second.name}", 1), "with --name")
    expect_in(copy.join(first.token("server"), "--name copy"), "copy of a server")
    cluster.servers.append(copy)
    cluster.check()


@CASES.add
def all_servers_move():
    """Servers that have all moved say that they have no quorum, and the advice brings them together"""
    cluster = form(3, 0)
    first, *others = cluster.servers
    for server in cluster.servers:
        server.kill()
        server.move()
    for server in cluster.servers:
        server.start()
    eventually(lambda: expect_in(first.attempt("nomad status")[1], "1 of 3 servers can be reached"), 30)
    expect_in(first.run("nomad operator quorum"), "new addresses", "nomad server join")
    first.run("nomad server join " + " ".join(server.address for server in others))
    cluster.check()


@CASES.add
def clients_change():
    """A running client becomes a server with its tasks, and leaves them for another cluster only when told to"""
    cluster, other = form(1, 2), form(1, 0, "--region other")
    server, (promoted, leaver) = cluster.servers[0], cluster.clients
    promoted.join(server.token("server"))
    cluster.servers.append(promoted)
    cluster.check()

    token = other.servers[0].token("client")
    expect_in(leaver.run(f"nomadd join {token}", 1), "--abandon-tasks")
    cluster.check()
    expect_in(leaver.join(token, "--abandon-tasks"), "set aside")
    other.servers[0].await_cluster(other.servers, [leaver])

    # Nothing confirms it, so it does not end with 0.
    other.servers[0].kill()
    expect_in(leaver.run(f"nomadd join {token}", 1), "no server confirms")


@CASES.add
def a_blocked_server():
    """`join` does not end with 0 while a firewall keeps the server out"""
    server, machine = form(1, 0).servers[0], Host("machine")
    server.run("nft add table ip wall\nnft add chain ip wall in '{ type filter hook input priority 0; }'\n"
               "nft add rule ip wall in th dport 4648 drop")
    token = server.token("server")
    expect_in(machine.run(f"nomadd join {token}", 1), "is not in the cluster", "4648")
    server.run("nft delete table ip wall")
    machine.join(token)
    server.await_cluster([server, machine])


@CASES.add
def the_data_is_lost():
    """`init` with the CA's key alone begins with one server, whatever was configured; its region can be mended"""
    cluster = form(options="--region eu")
    first = cluster.servers[0]
    first.run("nomad operator snapshot save backup.snap && cp /var/lib/nomadd/server/ca-key.pem .")
    for server in cluster.servers:
        server.kill()
    first.run("rm -r /var/lib/nomadd/server/raft")
    expect_in(first.run("nomadd init", 1), "has none of its state")
    first.run("rm -r /var/lib/nomadd")
    expect_in(first.run("nomadd init", 1), "--from-backup")
    first.run("install -D ca-key.pem /var/lib/nomadd/server/ca-key.pem")
    printed = printed_tokens(first.run("nomadd init"))
    first.ask("nomad operator snapshot restore backup.snap")
    expect_in(first.run("nomadd init --from-backup backup.snap", 1), "holds a server's state")
    cluster.servers[1].join(printed["s"])
    cluster.clients[0].join(printed["c"])
    del cluster.servers[2]
    cluster.check()

    for server in cluster.servers:
        server.kill()
    new = Host("new")
    new.run(f"install -D {first.root}/ca-key.pem /var/lib/nomadd/server/ca-key.pem && nomadd init")
    new.ask(f"nomad operator snapshot restore {first.root}/backup.snap")
    cluster.clients[0].join(printed_tokens(new.run("nomadd init --region eu"))["c"])
    cluster.servers = [new]
    cluster.check()


@CASES.add
def wrong_clocks():
    """`init` refuses a clock that was never set, and does not report success with a CA that nobody can trust"""
    server, client = Host("server"), Host("client")
    expect_in(server.run("faketime 1970-01-02 nomadd init", 1), "set the clock")
    expect((server.config / "tls").exists(), False)
    server.run("faketime -f +400d nomadd init --no-start")
    expect_in(server.run("nomadd init", 1), "--new-ca")
    expect_in(server.run("nomadd join-token client", 1), "--new-ca")
    token = printed_tokens(server.run("nomadd init --new-ca"))["c"]
    expect_in(client.run(f"faketime -f +10m nomadd join {token} --no-start"), "s ahead of the server's")
    expect("the server's" in client.join(token), False)
    server.await_cluster([server], [client])
    tasks = server.run_job("steady", 200000, 1)
    expect_in(server.run("nomadd init --new-ca"), "it is kept")
    expect_in(server.run("faketime -f +4000d nomadd init", 1), "--new-ca")
    wait("the task", lambda: sleepers(200000) == tasks)


@CASES.add
def a_restore_is_repeated():
    """Nodes of a backup get no work until they are back, and `init --from-backup` again keeps the keys of today"""
    cluster, new = form(1, 2), Host("new")
    lost, (back, away) = cluster.servers[0], cluster.clients
    lost.run("nomad operator backup && cp $(ls /var/lib/nomadd/backups/*.tar | tail -n 1) backup.tar")
    lost.kill()
    restore = f"nomadd init --from-backup {lost.root}/backup.tar"
    new.run(restore)
    token = printed_tokens(new.run(restore))["c"]
    # Clients that have lost their certificates need a use of the token each.
    for name in ("first", "second"):
        Host(name).join(token, "--no-start")
    back.join(token)
    eventually(lambda: expect_in(new.attempt("nomad status")[1], "has not found the restored cluster", away.address))
    new.run_job("fresh", 200001, 1)
    expect(len(new.api("/v1/job/fresh/allocations")), 1)
    away.join(token)
    expect([lost.address in (each.config / "options.hcl").read_text() for each in (back, away)], [False, False])
    wait("the new job on the second node", lambda: len(sleepers(200001)) == 2)
    cluster.servers = [new]

    new.run("nomadd rotate-ca --yes\nkey=$(nomad operator gossip keyring generate)\n"
            "nomad operator gossip keyring install $key && nomad operator gossip keyring use $key")
    files = [new.config / "tls/ca.pem", new.data / "server/ca-key.pem", new.data / "server/serf.keyring"]
    before = [file.read_text() for file in files]
    expect_in(new.run(restore), "keeps what it has written")
    expect([file.read_text() for file in files], before)
    cluster.check()

    # The snapshot brings the first management token back, and ends the one that has replaced it.
    new.run("nomad operator snapshot save before.snap\n"
            "old=$(nomad acl token self | awk '/^Accessor ID/ { print $4 }')\n"
            "nomad acl token create -type management -t '{{.SecretID}}' > token\n"
            "cp token /etc/nomadd.d/management.token && nomad acl token delete $old")
    expect_in(new.run("nomad operator snapshot restore before.snap"), "'nomadd init' puts a valid one")
    new.run("nomad acl token list", 1)
    new.run("nomadd init && nomad acl token list")


@CASES.add
def regions_are_connected_again():
    """A region that has lost its replication token, its servers or the CA says so, and `--federate-with` mends it"""
    home, west = form(1, 0).servers[0], Host("west")

    def federate(host, other=home, options=""):
        return host.run(f"nomadd init {options} --federate-with {other.token('server')}")

    def replicates(host):
        secret = home.ask("nomad acl token create -type management -global -t '{{.SecretID}}'").strip()
        eventually(lambda: host.run(f"NOMAD_TOKEN={secret} nomad acl token list"), 120, 1)

    home.run("nomad operator snapshot save before.snap")
    federate(west, options="--region west")
    replicates(west)
    starts = west.journal.read_text().count("Log data will stream")
    federate(west)
    expect(west.journal.read_text().count("Log data will stream"), starts)

    home.run("nomad operator snapshot restore before.snap")
    wait("the verdict", lambda: "are not being replicated" in west.attempt("nomad status")[1], 150, 1)
    federate(west)
    replicates(west)
    wait("its end", lambda: "are not being replicated" not in west.attempt("nomad status")[1], 60, 1)

    west.kill()
    expect_in(west.run("rm /etc/nomadd.d/secure.hcl && nomadd init", 1), "the server runs", "--federate-with")
    wait("the verdict", lambda: "are not being replicated" in west.attempt("nomad status")[1], 150, 1)
    federate(west)
    replicates(west)

    # The region misses the second half of a change of the gossip key.
    former = (home.data / "server/serf.keyring").read_text().split('"')[1]
    home.run("nomad operator gossip keyring generate > key && nomad operator gossip keyring install $(cat key)")
    west.kill()
    home.attempt("nomad operator gossip keyring use $(cat key)")
    home.attempt(f"nomad operator gossip keyring remove {former}")
    west.start()
    federate(west)
    replicates(west)

    for absent, present, region in ((west, home, "west"), (home, west, "global")):
        absent.kill()
        expect_in(present.run(f"nomadd rotate-ca --yes --without {region}"), "--federate-with")
        token = present.token("server")
        expect_in(absent.run(f"nomadd join {token}", 1), "--federate-with")
        absent.run(f"nomadd init --federate-with {token}")
        replicates(west)
    home.await_state()

    west.ask("nomad operator backup")
    west.kill()
    home.ask("nomad server force-leave -prune west.west")
    new, backup = Host("west2"), sorted(west.data.glob("backups/*.tar"))[-1]
    expect_in(home.run(f"nomad operator snapshot restore {backup}", 1), '"west"', "-force")
    home.await_state()
    expect_in(new.run(f"nomadd init --from-backup {backup}", 1), "--federate-with")
    federate(new, options=f"--from-backup {backup}")
    replicates(new)

    # The first region is gone for good, and the further one goes on alone.
    home.kill()
    new.run("sed -i '/authoritative_region/d; /replication_token/d' /etc/nomadd.d/secure.hcl")
    new.kill()
    new.start()
    eventually(lambda: expect_in(new.attempt("nomad acl bootstrap")[1], "reset index: 0"))
    new.run("echo 0 > /var/lib/nomadd/server/acl-bootstrap-reset && nomad acl bootstrap")
    wait("its end", lambda: "are not being replicated" not in new.attempt("nomad status")[1], 150, 1)
    new.run("nomad acl token create -type management -global")


@CASES.add
def clients_are_copied_or_damaged():
    """`join` makes a copied client a node with a key of its own, and a damaged `secure.hcl` opens no agent"""
    cluster = form(1, 1)
    server, original = cluster.servers[0], cluster.clients[0]
    copy = Host("copy")
    copy.run(f"cp -a {original.config}/. /etc/nomadd.d && cp -a {original.data} /var/lib\n"
             f"cat {original.root.parent}/machine-id > /etc/machine-id")
    # The copy's records name the original's processes, as they could not on another machine.
    copy.run("rm -rf /var/lib/nomadd/client/tasks")
    server.run("nomad job stop -detach steady")
    # After this the copy's certificate counts no more, so its `join` needs the one use of the token.
    server.run("nomadd rotate-ca --yes")
    expect_in(copy.join(server.token("client")), "becomes a new node")
    server.await_cluster([server], [original, copy])
    expect(len({(host.config / "tls/agent-key.pem").read_text() for host in (original, copy)}), 2)

    for host, role, damage in ((copy, "client", ": > secure.hcl"), (copy, "client", "rm secure.hcl"),
                               (server, "server", "sed -i '/^acl {/,/^}/d' secure.hcl")):
        token = server.token(role)
        host.kill()
        host.run(f"cd /etc/nomadd.d && {damage}")
        expect_in(host.run("timeout 20 nomadd --config /etc/nomadd.d", 1), "secure.hcl is missing or damaged")
        host.run("nomadd init" if role == "server" else f"nomadd join {token}")
        server.await_cluster([server], [original, copy])

    copy.join(server.token("server"))
    copy.kill()
    copy.run("sed -i '/^server {/,/^}/d' /etc/nomadd.d/options.hcl")
    expect_in(copy.run(f"nomadd join {server.token('client')}", 1), "must not keep the CA's key")
    copy.run("rm -r /var/lib/nomadd/server")
    expect_in(copy.run(f"nomadd join {server.token('client')}", 1), "must not keep the CA's key")


@CASES.add
def a_server_is_not_what_the_others_think():
    """`join` looks at the server itself: its cluster, its certificate's signature, and whether the leader reaches it"""
    cluster = form(3, 0)
    first, _, third = cluster.servers
    third.kill()
    third.run("cp /var/lib/nomadd/server/ca-key.pem . && rm -r /var/lib/nomadd/server\n"
              "mkdir /var/lib/nomadd/server && cp ca-key.pem /var/lib/nomadd/server && nomadd init")
    expect_in(third.join(first.ask("nomadd join-token server").strip()), "set aside")
    cluster.check()

    certificate = third.config / "tls/agent.pem"
    signed = bytearray(ssl.PEM_cert_to_DER_cert(certificate.read_text()))
    signed[-2] ^= 1
    third.kill()
    certificate.write_text(ssl.DER_cert_to_PEM_cert(bytes(signed)))
    third.start()
    cluster.check()

    third.kill()
    third.run("nft add table ip wall\nnft add chain ip wall in '{ type filter hook input priority 0; }'\n"
              "nft add rule ip wall in iif eth0 tcp dport 4647 drop")
    new = Host("new")
    new.run(third.run("echo 'nft -f - <<END'; nft list ruleset; echo END"))
    # Each of the two waits for its time to pass.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        said = [pool.submit(host.run, f"nomadd join {first.token('server')}", 1) for host in (third, new)]
    expect_in(said[0].result(), "does not hear from the leader")
    expect_in(said[1].result(), "has not received the cluster's state")
    third.run("nft delete table ip wall")
    eventually(lambda: expect_in(first.attempt("nomad status")[1], "The leader's log does not reach new."))
    new.run("nft delete table ip wall")
    cluster.servers.append(new)
    cluster.check()


@CASES.add
def a_single_machine_is_copied():
    """The copy of a server that is also the only client does not start, and `join` makes it a machine of its own"""
    original, copy = Host("original"), Host("copy")
    original.run("nomadd init --client")
    original.await_cluster([original], [original])
    original.kill()
    copy.run(f"cp -a {original.config}/. /etc/nomadd.d && cp -a {original.data} /var/lib\n"
             f"cat {original.root.parent}/machine-id > /etc/machine-id")
    original.start()
    start = "timeout 20 nomadd --config /etc/nomadd.d"
    expect_in(copy.run(start, 1), f"is a copy of the server at {original.address}")
    original.kill()
    expect_in(copy.run(start, 1), "is a copy")

    # Its options are lost meanwhile, and with them the only setting that makes it a client.
    original.run("rm /etc/nomadd.d/options.hcl && nomadd init")
    original.await_cluster([original], [original])
    expect_in(copy.join(original.token("server")), "copy of a server", "becomes a new node")
    original.await_cluster([original, copy], [original, copy])


@CASES.add
def the_original_returns():
    """The copy of a single server that was off says what it is once that one is back, and `join` mends it"""
    original, copy = Host("original"), Host("copy")
    original.run("nomadd init --client")
    original.await_cluster([original], [original])
    original.kill()
    copy.run(f"cp -a {original.config}/. /etc/nomadd.d && cp -a {original.data} /var/lib\n"
             f"cat {original.root.parent}/machine-id > /etc/machine-id\n"
             "systemctl start nomadd")
    copy.await_cluster([copy], [copy])
    verdict = "This server is a copy"
    expect(verdict in copy.attempt("nomad status")[1], False)

    copy.kill()
    copy.start()
    original.start()
    eventually(lambda: expect_in(copy.attempt("nomad status")[1], verdict, "nomadd join"))
    expect_in(copy.journal.read_text(), f"original is running: address={original.address}")
    expect_in(copy.join(original.token("server")), "copy of a server", "becomes a new node")
    original.await_cluster([original, copy], [original, copy])
    expect(verdict in copy.attempt("nomad status")[1], False)


@CASES.add
def a_displaced_server_returns():
    """A server whose copy has taken its place is named on both sides, until `join` makes it a server of its own"""
    cluster = form(3, 0)
    first, second, original = cluster.servers
    original.kill()
    copy = Host(original.name)
    copy.run(f"cp -a {original.config}/. /etc/nomadd.d && cp -a {original.data} /var/lib && systemctl start nomadd")
    first.await_cluster([first, second, copy])
    verdict = "Two running servers have the name server3"
    expect(verdict in first.attempt("nomad status")[1], False)

    original.start()
    for server in (first, second, original):
        eventually(lambda: expect_in(server.attempt("nomad status")[1], verdict, original.address, copy.address), 240)
    expect_in(original.join(first.token("server"), "--name server4"), "copy of a server")
    first.await_cluster([first, second, copy, original])
    wait("the end of the verdict", lambda: verdict not in first.run("nomad status"))


@CASES.add
def a_gossip_key_is_altered():
    """`join` mends the gossip key of a running server that the others still count as alive, whoever's token it has"""
    cluster = form(3, 0)
    first, _, third = cluster.servers
    keyring = third.data / "server/serf.keyring"
    right, wrong = keyring.read_text(), f'["{"A" * 43}="]'
    for issuer, running, stored in ((first, wrong, wrong), (first, right, wrong), (third, wrong, right)):
        third.kill()
        keyring.write_text(running)
        third.start()
        keyring.write_text(stored)
        third.await_state()
        expect_in(third.join(issuer.token("server")), "Joined as a server")
        expect(keyring.read_text(), right)
        first.ask("nomad operator gossip keyring list")
        cluster.check()


@CASES.add
def an_old_image_is_started():
    """An image from before `rotate-ca` does not start beside its original, and a client's old disk needs one `join`"""
    cluster, image = form(1, 1), Host("image")
    server, client = cluster.servers[0], cluster.clients[0]
    server.kill()
    image.run(f"cp -a {server.config}/. /etc/nomadd.d && cp -a {server.data} /var/lib")
    server.start()
    cluster.check()
    server.run("nomadd rotate-ca --yes")
    expect_in(image.run("timeout 20 nomadd --config /etc/nomadd.d", 1), "may be a copy", server.address)

    server.run_job("service", 200002, 1, "service")
    client.run("cp /var/lib/nomadd/client/client-state old-state && rm /etc/nomadd.d/tls/agent-key.pem")
    # A new key brings a new secret with it.
    client.join(server.token("client"))
    client.kill()
    server.run("nomad job stop -detach service && nomad job stop -detach steady")
    client.run("cp old-state /var/lib/nomadd/client/client-state")
    client.start()
    eventually(lambda: expect_in(client.attempt("nomad operator api /v1/agent/health")[1], "another secret"))
    # A copy with the newer secret may be running the same allocation.
    wait("the end of the former node's task", lambda: not sleepers(200002))
    expect_in(client.join(server.token("client")), "becomes a new node")


@CASES.add
def the_lost_servers_return():
    """Two servers of five are recovered; the three lost ones start again, and get neither them nor the client"""
    cluster = form(5, 1)
    kept, lost, client = cluster.servers[3:], cluster.servers[:3], cluster.clients[0]
    for server in cluster.servers:
        server.await_state()
    for server in cluster.servers:
        server.kill()
    for server, other in (kept, reversed(kept)):
        server.run(f"nomadd operator raft recover -data-dir /var/lib/nomadd -keep {other.address}:4647 -yes")
        server.start()
    cluster.servers = kept
    cluster.check()
    tasks = kept[0].run_job("later", 200003, 1)

    for server in (*kept, client):
        server.kill()
    for server in lost:
        server.start()
    lost[0].ask("nomad var put theirs value=acknowledged")
    client.start()
    wait("the refusal", lambda: "is a server of another cluster" in client.journal.read_text().rpartition("==>")[2])
    for server in kept:
        server.start()
    cluster.check()
    expect(sleepers(200003), tasks)
    for server in lost:
        eventually(lambda: expect(server.api("/v1/var/theirs")["Items"], {"value": "acknowledged"}))


@CASES.add
def a_cluster_is_recovered_twice():
    """A recovery makes up for no periodic launch, and a client that has missed the first of two knows the later one"""
    cluster = form(3, 1)
    *lost, kept = cluster.servers
    client = cluster.clients[0]
    due = int(time.time()) + 8
    periodic = time.strftime('periodic { crons = ["%S %M %H * * * *"] }\n  group', time.gmtime(due))
    job = JOB.format(name="daily", type="batch", seconds=0).replace("group", periodic)
    (kept.root / "daily.hcl").write_text(job)
    kept.ask("nomad job run daily.hcl")
    eventually(lambda: kept.api("/v1/job/daily?stale=true"))

    def recover():
        kept.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
        kept.start()

    for machine in (client, *cluster.servers):
        machine.kill()
    latest = max(due, time.time())
    wait("the launch to be due", lambda: time.time() > latest + 1)
    recovered_at = int(time.time())
    recover()
    for server in lost:
        server.join(kept.ask("nomadd join-token server").strip())
    eventually(lambda: expect(len(kept.voters()), 3), 180, 1)
    launches = [int(job["ID"].rpartition("-")[2]) for job in kept.api("/v1/jobs?prefix=daily/")]
    expect([launch for launch in launches if launch >= recovered_at], [])

    for server in cluster.servers:
        server.kill()
    recover()
    client.start()
    cluster.servers = [kept]
    cluster.check()

    for machine in (kept, client):
        machine.kill()
    for server in lost:
        server.start()
    lost[0].ask("nomad var put theirs value=acknowledged")
    client.start()
    wait("the refusal", lambda: "is a server of another cluster" in client.journal.read_text().rpartition("==>")[2])
    kept.start()
    cluster.check()


@CASES.add
def a_majority_was_only_cut_off():
    """A server that is recovered alone leaves the writes of a majority as they are, and `join` brings it back"""
    cluster = form(3, 0)
    first, second, third = cluster.servers
    third.kill()
    first.ask("nomad var put later value=acknowledged")
    third.run("nomadd operator raft recover -data-dir /var/lib/nomadd -yes")
    third.start()
    wait("the refusal", lambda: any("belongs to cluster" in each.journal.read_text() for each in cluster.servers), 90)
    eventually(lambda: expect(third.voters(), [third.address]))
    for server in (first, second):
        expect(eventually(lambda: server.api("/v1/var/later"))["Items"], {"value": "acknowledged"})
    expect_in(third.join(first.token("server")), "belongs to another cluster")
    cluster.check()
    expect(third.api("/v1/var/later")["Items"], {"value": "acknowledged"})


@CASES.add
def an_abandoned_backup():
    """A backup of servers that a recovery has given up does not replace what was written since, whatever its index"""
    kept, lost, third = form(3, 0).servers
    recover = "nomadd operator raft recover -data-dir /var/lib/nomadd -yes"
    kept.kill()
    lost.ask("nomad var put abandoned value=0")
    lost.run("for n in $(seq 60); do nomad var put -force abandoned value=$n; done")
    lost.run("nomad operator backup && cp $(ls /var/lib/nomadd/backups/*.tar | tail -n 1) backup.tar")
    for server in (lost, third):
        server.kill()
    kept.run(recover)
    kept.start()
    kept.ask("nomad var put -force since value=recovery")
    kept.ask("nomad operator backup")
    kept.kill()
    kept.run(f"install -m 644 {lost.root}/backup.tar /var/lib/nomadd/backups/abandoned.tar\n"
             f"truncate -s 0 /var/lib/nomadd/server/raft/data.mdb\n{recover}")
    kept.start()
    expect(eventually(lambda: kept.api("/v1/var/since"))["Items"], {"value": "recovery"})


@CASES.add
def a_former_ca_stays_replaced():
    """`init` does not return to the CA that a rotation has replaced, and `--new-ca` keeps the state"""
    cluster = form(1, 1)
    server, client = cluster.servers[0], cluster.clients[0]
    former = (server.config / "tls/ca.pem").read_text()
    server.run("cp /var/lib/nomadd/server/ca-key.pem former.pem && nomadd rotate-ca --yes")
    server.kill()
    expect_in(server.run("cp former.pem /var/lib/nomadd/server/ca-key.pem && nomadd init", 1), "--new-ca")
    client.join(printed_tokens(server.run("nomadd init --new-ca"))["c"])
    expect(former in (server.config / "tls/ca.pem").read_text(), False)
    cluster.check()


@CASES.add
def a_rotation_meets_other_changes():
    """A server that joins during a rotation is not shut out, and one that has missed it restores the quorum"""
    cluster = form(1, 0)
    first, second, third = cluster.servers[0], Host("server2"), Host("server3")
    first.run("mkfifo answer")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rotation = pool.submit(first.run, "nomadd rotate-ca <> answer > list 2>&1", 1)
        eventually(lambda: first.run("grep -q 'Type yes' list"))
        for server in (second, third):
            server.join(first.token("server"))
        first.run("echo yes > answer")
        rotation.result()
    expect_in(first.run("cat list"), "has joined after the list was made")
    cluster.servers += [second, third]
    cluster.check()

    third.kill()
    expect_in(first.run("nomadd rotate-ca --yes"), "replaced on 2 of the servers")
    for server in (first, second):
        eventually(lambda: server.run("tar -xOf $(ls /var/lib/nomadd/backups/*.tar | tail -n 1) ca-key.pem"
                                      " | cmp - /var/lib/nomadd/server/ca-key.pem"))
    first.kill()
    wait("the leader to be gone", lambda: not second.api("/v1/operator/quorum")["Leader"])
    token = second.token("server")
    third.join(token)
    second.ask("nomad var put -force back again=true")
    expect_in(Host("stranger").run(f"nomadd join {token}", 1), "already been used")
    first.start()
    cluster.check()


@marks.root
@marks.lasts(2)
@marks.each("case", CASES)
def test_mending(package, case):
    case()
