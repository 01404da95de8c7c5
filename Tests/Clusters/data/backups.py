"""The backups that servers keep: their files, their command, what the overview says, and that Nomad restores them."""
import json
import pathlib
import re
import signal

from harness import Agent, Steps, eventually, expect, expect_in, marks, processes, sandbox, wait
from harness.secure import SecureServer

PARTS = Steps()


def put(server, path):
    eventually(lambda: server.ask(f"var/{path}", {"Items": {"secret": path}}, "PUT"))


def backups(server):
    return sorted((server.data / "backups").glob("*.tar"))


def gauge(server, name):
    return next((each["Value"] for each in server.ask("metrics")["Gauges"] if each["Name"].endswith(name)), None)


def says(options, server, *parts):
    eventually(lambda: expect_in(server.run(options.cli, ["status"]), *parts))


def a_servers_backup_holds_everything_and_is_private(options):
    """A server without any setting, and with only the writable paths of its systemd unit, keeps a complete backup"""
    data = f"{sandbox.HOME}/plain"
    confine = (f"mount --bind {sandbox.HOME} {sandbox.HOME} && mount --bind {data} {data} && "
               f'mount -o remount,bind,ro {sandbox.HOME} && exec "$@"')
    server = SecureServer(options.nomadd, "plain", "127.0.0.1", wrapper=["unshare", "-m", "sh", "-c", confine, "sh"])
    put(server.start(), "early")
    first, = wait("a backup", lambda: backups(server))
    expect([oct(path.stat().st_mode)[-3:] for path in (first, first.parent)], ["600", "700"])
    says(options, server, "Last backup of the state: ", "ago, on plain")
    expect((gauge(server, "backup.healthy"), gauge(server, "backup.age_seconds") < 300), (1, True))
    expect(json.loads(server.request("/v1/overview", headers={"X-Nomad-Token": ""})[2])["Backups"], [])
    expect(server.request("/v1/operator/backup", b"", "PUT", {"X-Nomad-Token": ""})[0], 403)

    # The first backup came by the clock, perhaps before the variable.
    early = server.ask("operator/backup", {}, "PUT")["Path"]
    put(server, "late")
    path = re.search(r"written to (\S+) on plain", server.run(options.cli, ["operator", "backup"]))[1]
    unpacked = pathlib.Path(sandbox.HOME, "unpacked")
    sandbox.shell(f"mkdir {unpacked} && cd {unpacked} && tar -xf {path} && sha256sum -c SHA256SUMS")
    expect((unpacked / "ca-key.pem").read_text(), (server.data / "server/ca-key.pem").read_text())
    expect(*(json.loads((folder / "serf.keyring").read_text()) for folder in (unpacked, server.data / "server")))
    expect_in(server.run(options.cli, ["operator", "snapshot", "inspect", path]), "Index")
    server.run(options.cli, ["operator", "snapshot", "restore", early])
    expect([each["Path"] for each in server.ask("vars")], ["early"])

    (server.data / "server/ca-key.pem").write_text("no key")
    expect_in(server.run(options.cli, ["operator", "backup"], status=1), "ca-key.pem")
    says(options, server, "Backing up fails on plain", "ca-key.pem")
    server.kill()
    if options.nomad:
        settings = "server {\nenabled = true\nbootstrap_expect = 1\n}\nacl { enabled = true }\n"
        settings += 'advertise {\nhttp = "127.0.0.2"\nrpc = "127.0.0.2"\nserf = "127.0.0.2"\n}'
        theirs = Agent([options.nomad, "agent"], "theirs", "127.0.0.2", settings).start()
        theirs.token = eventually(lambda: theirs.ask("acl/bootstrap", {}))["SecretID"]
        theirs.run(options.nomad, ["operator", "snapshot", "restore", str(unpacked / "snapshot.snap")])
        theirs.token = server.token
        expect(eventually(lambda: theirs.ask("var/late"))["Items"], {"secret": "late"})
        redacted = str(unpacked / "redacted.snap")
        theirs.run(options.nomad, ["operator", "snapshot", "save", "-redact", redacted])
        theirs.kill()
        print("Nomad has restored its snapshot, with the token and the variable")
        rebuild = ["init", "--from-backup", redacted, "--no-start", "--bind", "127.0.0.3",
                   "--config", f"{unpacked}/config", "--data-dir", f"{unpacked}/data"]
        expect_in(server.run(options.nomadd, rebuild, status=1), "is redacted")


@PARTS.add
def command(options):
    """The command gets each file; when it fails or hangs on one server, the others say so"""
    home = pathlib.Path(sandbox.HOME)
    script, remote = home / "carry", home / "remote"
    remote.mkdir()
    script.write_text(f'cp "$1" {remote}')
    plain = 'server {\nenabled = true\nbootstrap_expect = 3\nretry_join = ["127.0.1.1"]\n%s\n}'
    block = f'backup {{\nretain = 2\ncommand = ["sh", "{script}", "{{file}}", "more"]\ncommand_timeout = "%s"\n}}'
    servers = [Agent([options.nomadd], f"s{n}", f"127.0.1.{n}", plain % (block % "5s" if n == 3 else "")).start()
               for n in (1, 2, 3)]
    first, third = servers[0], servers[2]
    for count in range(3):
        put(first, f"v{count}")
        path = pathlib.Path(third.ask("operator/backup", {}, "PUT")["Path"])
        expect((remote / path.name).read_bytes(), path.read_bytes())
        expect_in(third.run(options.cli, ["operator", "snapshot", "state", str(path)]), f'"v{count}"')
    expect(len(backups(third)), 2)

    script.write_text("seq 500000; echo the bucket is gone >&2; exit 3")
    expect_in(third.run(options.cli, ["operator", "backup"], status=1), "was written, but", "exit status 3")
    says(options, first, "Backing up fails on s3", "the bucket is gone")
    expect(gauge(third, "backup.healthy"), 0)

    def hangs():
        return any("sleep 4321" in line for line in processes().values())

    script.write_text("sleep 4321; true")
    expect_in(third.run(options.cli, ["operator", "backup"], status=1), "has not ended within 5 seconds")
    wait("the end of all that it has started", lambda: not hangs())
    third.kill()
    third.settings = plain % (block % "1h")
    kept = backups(third)
    third.start()
    wait("the command, for the backup that it has not copied", hangs)
    third.process.send_signal(signal.SIGTERM)
    third.process.wait(60)
    wait("its end with the agent", lambda: not hangs())
    script.write_text(f'cp "$1" {remote}')
    third.start()
    wait("the copy", (remote / kept[-1].name).exists)
    eventually(lambda: expect("Backing up" in first.run(options.cli, ["status"]), False))
    expect(backups(third), kept)
    for server in servers:
        server.kill()


@PARTS.add
def full_disk(options):
    """A backup does not take the last room of a disk"""
    folder = pathlib.Path(sandbox.HOME, "small")
    sandbox.shell(f"mkdir {folder} && mount -t tmpfs -o size=8m small {folder}")
    backup = {"directory": str(folder), "interval": "1s"}
    settings = {"server": {"enabled": True, "bootstrap_expect": 1, "backup": backup}}
    server = Agent([options.nomadd], "full", "127.0.2.1", settings).start()
    says(options, server, "Backing up fails on full", f"{folder} has 8 MiB free")
    sandbox.shell(f"mount -o remount,size=64m {folder}")
    wait("five backups and a sixth", lambda: any("-000006-" in path.name for path in folder.glob("*.tar")))
    eventually(lambda: expect(len(list(folder.glob("*.tar"))), 5))
    expect("Backing up" in server.run(options.cli, ["status"]), False)
    server.kill()


@marks.each("part", PARTS, [(marks.peers("nomad"), [a_servers_backup_holds_everything_and_is_private])])
def test_backups(options, part):
    part(options)
