"""Every file of a data directory is damaged in every way: on a single server, on one of three, and on a client.

Each case writes, kills the agent, damages one file and starts the agent again. That must then serve all that was
acknowledged, or end with status 1 and name the file. The remedy that it prints is followed, and must work.
--only selects files.
"""
import os
import random
import re
import shutil
import subprocess
import time

from harness import Agent, Failure, eventually, expect, expect_in, marks, processes, reported, sandbox, steps, wait
from harness.secure import SecureServer

BLOCK = 4096
# Each case takes a snapshot and shortens the log.
SMALL_LOG = 'raft_snapshot_threshold = 12\nraft_trailing_logs = 6\nraft_snapshot_interval = "10ms"'
KEY = "5vWbNzTBzZUdJxF3FEEJfkGVKWhlh3Dqk0qDk6CR0Fs="
WAYS = ("missing", "empty", "cut", "changed byte", "zeroed block", "older copy", "directory", "pipe")
# These files exist only between the writing of a new one and the removal of the oldest.
PASSING = {"server/raft/snapshots/2", "backups/1"}


def damage(path, way, older, draw):
    content = path.read_bytes()
    used = len(content.rstrip(b"\0"))
    if way in ("missing", "directory", "pipe"):
        path.unlink()
        if way == "directory":
            path.mkdir()
        if way == "pipe":
            os.mkfifo(path)
        return
    changed = bytearray(content)
    if way == "changed byte" and used:
        changed[draw.choice([offset for offset in range(used) if content[offset]])] ^= 1
    if way == "zeroed block" and used:
        start = draw.choice([0, (used - 1) // BLOCK * BLOCK, draw.randrange(used) // BLOCK * BLOCK])
        changed[start:start + BLOCK] = bytes(len(content[start:start + BLOCK]))
    path.write_bytes({"empty": b"", "cut": content[:used * 3 // 4], "older copy": older}.get(way, changed))


def files(agent):
    """Every file by its role. Where names change, the role is the folder and the rank from the newest."""
    found = {}
    for path in sorted(agent.data.rglob("*"), reverse=True):
        parts = path.relative_to(agent.data).parts
        if not path.is_file() or parts[0] == "alloc" or "damaged" in parts or path.suffix in (".tmp", ".damaged"):
            continue
        role = "/".join(parts)
        # This is the empty lock of `init` and `join`, which no agent writes again.
        if role == "setting-up":
            continue
        # No agent reads its audit log; the suite `access` damages that.
        if parts[0] == "audit":
            continue
        # No start depends on history, and SQLite's journals come and go. Its own suites damage these files.
        if path.name.startswith(("usage.db", "timeline.db")):
            continue
        if path.parent.name in ("snapshots", "backups", "allocations", "tasks"):
            folder = "/".join(parts[:-1])
            role = f"{folder}/{sum(each.startswith(folder) for each in found)}"
        found[role] = path
    return found


class Subject:
    """An agent whose files are damaged. Subclasses say how it is kept busy, and what it must still have."""

    def __init__(self, options):
        self.options, self.agent = options, None
        self.acknowledged, self.count = set(), 0

    def write(self, server, count):
        for _ in range(count):
            self.count += 1
            eventually(lambda: server.ask(f"var/v{self.count}", {"Items": {"text": "x" * 200}}, "PUT"), 60, 0.05)
            self.acknowledged.add(f"v{self.count}")

    def has_all(self):
        lacking = self.acknowledged - {each["Path"] for each in self.agent.ask("vars?stale")}
        expect(sorted(lacking), [])

    def start(self):
        """Returns what the agent has printed if it refuses to start, and None if it runs."""
        offset = self.agent.log.stat().st_size
        self.agent.start()
        if self.agent.runs:
            return None
        printed = self.agent.log.read_bytes()[offset:].decode(errors="replace")
        expect((self.agent.process.returncode, printed), (1, printed))
        return printed

    def follow(self, refusal, path):
        """Does what the message says."""
        if command := re.search(r"'nomadd (operator raft recover [^']*)'", refusal):
            plan = subprocess.run([self.options.nomadd, *command[1].split(), "-yes"], capture_output=True, text=True)
            expect((plan.returncode, plan.stderr), (0, ""))
            if " are lost" in plan.stdout:
                self.accept_loss()
        elif command := re.search(r"'(tar -xf BACKUP [^']*)'", refusal):
            sandbox.shell(command[1].replace("BACKUP", str(files(self.agent)["backups/0"])))
        elif re.search("remove (it|this one file)", refusal):
            path.unlink()
        else:
            raise Failure(f"no remedy in {refusal!r}")

    def accept_loss(self):
        raise Failure("this agent must lose nothing")

    def play(self, role, way):
        """Returns what has become of the case."""

        # A backup that the last case has damaged is set aside a moment after the start, and must then be made again.
        def current():
            self.prepare()
            if not (found := files(self.agent).get(role)):
                raise Failure(f"there is no {role}")
            return found.read_bytes()

        older = eventually(current)
        self.work()
        self.agent.kill()
        path = files(self.agent)[role]
        precious = {each: each.read_bytes() for name, each in files(self.agent).items()
                    if name in ("server/ca-key.pem", "backups/0") and name != role}
        damage(path, way, older, random.Random(f"{self.options.seed} {role} {way}"))
        offset = self.agent.log.stat().st_size
        if refusal := self.start():
            expect_in(refusal, str(path.parent if path.parent.name == "snapshots" else path))
            self.follow(refusal, path)
            expect(self.start(), None)
        eventually(self.check, 90, 0.1)
        expect({each: each.read_bytes() for each in precious}, precious)
        is_named = str(path.parent).encode() + b"/" in self.agent.log.read_bytes()[offset:]
        shutil.rmtree(self.agent.data / role.split("/")[0] / "damaged", ignore_errors=True)
        return "refused" if refusal else "mended" if is_named else "harmless"

    def prepare(self):
        """Makes sure that every file exists."""

    def run(self, share=0, shares=1):
        print(f"{'':34}", *(f"{way:12}" for way in WAYS))
        self.prepare()
        for role in sorted(files(self.agent).keys() - PASSING)[share::shares]:
            if not steps.is_chosen(role):
                continue
            outcomes = []
            for way in WAYS:
                try:
                    with reported(f"{self.agent.name} {role} {way}"):
                        outcomes.append(self.play(role, way))
                except (Failure, KeyError) as failure:
                    raise Failure(f"{self.agent.name}: {role}, {way}: {failure!r}") from failure
            print(f"{self.agent.name:7} {role:26}", *(f"{each:12}" for each in outcomes))


class Single(Subject):
    def __init__(self, options):
        super().__init__(options)
        settings = f"server {{\n{SMALL_LOG}\nbackup {{ retain = 1 }}\n}}"
        self.agent = SecureServer(options.nomadd, "single", "127.0.1.1", settings).start()
        self.backed_up, self.written_once = set(), {}

    def prepare(self):
        while "server/raft/snapshots/1" not in files(self.agent):
            self.write(self.agent, 4)
        if "backups/0" not in files(self.agent):
            self.agent.ask("operator/backup", {}, "PUT")
        # The server does not write these again, so they are put back for the next case.
        for name in ("bootstrap", "join-uses"):
            path = self.agent.data / "server" / name
            if name not in self.written_once and path.exists():
                self.written_once[name] = path.read_bytes()
            if name in self.written_once:
                path.write_bytes(self.written_once[name])

    def work(self):
        self.write(self.agent, 8)
        self.agent.ask("operator/backup", {}, "PUT")
        self.backed_up = set(self.acknowledged)
        self.write(self.agent, 7)

    def accept_loss(self):
        self.acknowledged = set(self.backed_up)

    def check(self):
        self.has_all()
        self.write(self.agent, 1)


class OneOfThree(Subject):
    def __init__(self, options):
        super().__init__(options)
        settings = f"""server {{
            enabled = true
            bootstrap_expect = 3
            encrypt = "{KEY}"
            retry_join = ["127.0.2.1", "127.0.2.2"]
            backup {{ enabled = false }}
            {SMALL_LOG}
            }}
            autopilot {{ server_stabilization_time = "10ms" }}"""
        self.servers = [Agent([options.nomadd], f"three{n}", f"127.0.2.{n}", settings).start() for n in (1, 2, 3)]
        self.agent = self.servers[2]
        wait("the promise", lambda: "server/bootstrap" in files(self.agent))
        self.write(self.servers[0], 1)
        self.promise = (self.agent.data / "server/bootstrap").read_bytes()

    def prepare(self):
        while "server/raft/snapshots/1" not in files(self.agent):
            self.write(self.servers[0], 4)
        (self.agent.data / "server/bootstrap").write_bytes(self.promise)

    def work(self):
        self.write(self.servers[0], 15)
        eventually(self.has_all, 60, 0.05)

    def follow(self, refusal, path):
        expect_in(refusal, "copy it from another server")
        shutil.copy(self.servers[0].data / path.relative_to(self.agent.data), path)

    def check(self):
        keys = [server.data / "server/serf.keyring" for server in self.servers]
        if keys[2].read_bytes() != keys[0].read_bytes():
            # A key with a changed letter is still a key, so the server can only warn.
            expect_in(self.agent.log.read_text(), f"{keys[2]} has a different primary key", "copy the file")
            self.agent.kill()
            shutil.copy(keys[0], keys[2])
            self.start()
        self.has_all()
        voters = [each["ID"] for each in self.servers[0].ask("operator/raft/configuration")["Servers"] if each["Voter"]]
        expect(sorted(voters), sorted((server.data / "server/node-id").read_text() for server in self.servers))
        expect([server.runs for server in self.servers], [True] * 3)


class Client(Subject):
    COMMAND = "sleep 86399"

    def __init__(self, options):
        super().__init__(options)
        self.server = Agent([options.nomadd], "boss", "127.0.3.1", "server {\nenabled = true\nbootstrap_expect = 1\n}")
        self.server.start()
        settings = """client {
            enabled = true
            servers = ["127.0.3.1"]
            options { "driver.raw_exec.enable" = "1" }
            }"""
        self.agent = Agent([options.nomadd], "client", "127.0.3.2", settings).start()
        program, seconds = self.COMMAND.split()
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": program, "args": [seconds]}}
        group = {"Name": "g", "Tasks": [task], "RestartPolicy": {"Attempts": 1000, "Delay": 10 ** 8}}
        job = {"ID": "stay", "Type": "system", "TaskGroups": [group]}
        eventually(lambda: self.server.ask("jobs", {"Job": job}))

    def prepare(self):
        eventually(self.check)
        wait("its records", lambda: {"client/allocations/0", "client/tasks/0"} <= set(files(self.agent)))

    def work(self):
        self.count += 1
        self.agent.ask("client/metadata", {"Meta": {"count": str(self.count)}})

    def check(self):
        """The node is ready, and its task runs once, as the servers believe."""
        node = self.agent.ask("agent/self")["stats"]["client"]["node_id"]
        expect(self.server.ask(f"node/{node}")["Status"], "ready")
        running = [each for each in self.server.ask(f"node/{node}/allocations") if each["ClientStatus"] == "running"]
        expect(len(running), 1)
        state = self.agent.ask(f"client/allocation/{running[0]['ID']}/stats")
        expect(list(state["Tasks"]), ["t"])
        expect(sum(line.strip().endswith(self.COMMAND) for line in processes().values()), 1)


class Accidents(Single):
    """Cases that are not one file and one way."""

    def run(self):
        self.agent.kill()
        self.agent = SecureServer(self.options.nomadd, "alone", "127.0.4.1").start()
        server = self.agent.data / "server"
        for case in (self.earlier_version, self.whole_store, self.backup_elsewhere, self.cut_while_running,
                     self.journal_and_mark, self.journal_and_both_marks):
            self.work()
            case(server)
            eventually(self.check)
            print(f"{self.agent.name:7} {case.__doc__}")

    def earlier_version(self, server):
        """without a high-water mark: a changed ID is mended, and `recover -self` writes a file that is accepted"""
        own = (server / "node-id").read_text()
        for words in ([], ["-self", f"{self.agent.address}:4647"]):
            self.agent.kill()
            (server / "high-water").unlink()
            (server / "node-id").write_text(("1" if own[0] == "0" else "0") + own[1:])
            if words:
                command = [self.options.nomadd, "operator", "raft", "recover", "-data-dir", server, "-yes", *words]
                subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            expect(self.start(), None)
            eventually(self.check)
            expect((server / "node-id").read_text(), own)

    def whole_store(self, server):
        """without its whole raft directory the server goes on from its backup, once the operator has agreed"""
        self.agent.kill()
        shutil.rmtree(server / "raft")
        self.follow(self.start(), None)
        expect(self.start(), None)

    def journal_and_mark(self, server):
        """a journal and a high-water mark that are both put back from an older copy are noticed"""
        older = {name: (server / name).read_bytes() for name in ("raft/journal", "high-water")}
        self.work()
        self.agent.kill()
        for name, content in older.items():
            (server / name).write_bytes(content)
        refusal = self.start() or "it has started"
        expect_in(refusal, f"{server}/raft/journal", "were applied")
        self.follow(refusal, None)
        expect(self.start(), None)

    def journal_and_both_marks(self, server):
        """a young server notices that its journal is gone, although both marks are gone too"""
        self.agent.kill()
        self.agent = SecureServer(self.options.nomadd, "young", "127.0.4.2").start()
        self.acknowledged = set()
        self.work()
        self.agent.kill()
        for name in ("raft/journal", "raft/commit-mark", "high-water"):
            (self.agent.data / "server" / name).unlink()
        refusal = self.start() or "it has started"
        expect_in(refusal, "raft/journal", "missing")
        self.follow(refusal, None)
        expect(self.start(), None)

    def backup_elsewhere(self, server):
        """a server that cannot find the backup which `recover` has planned with does not go on from an older one"""
        self.agent.kill()
        newest, elsewhere = files(self.agent)["backups/0"], server.parent.parent / "elsewhere"
        elsewhere.mkdir()
        moved = shutil.move(newest, elsewhere)
        shutil.rmtree(server / "raft")
        expect_in(self.start(), "raft recover")
        self.follow(f"'nomadd operator raft recover -data-dir {server} -backup-dir {elsewhere}'", None)
        expect_in(self.start(), "the recovery was planned with the state up to index", str(newest.parent))
        shutil.move(moved, newest)
        expect(self.start(), None)

    def cut_while_running(self, server):
        """a log that is cut under a running server ends it with a message, not with a signal"""
        os.truncate(server / "raft/data.mdb", 0)

        def has_ended():
            try:
                self.agent.ask("var/large", {"Items": {"text": "x" * 60000 + str(time.time())}}, "PUT")
            except Failure:
                return not self.agent.runs

        wait("its end", has_ended, pause=0)
        expect(self.agent.process.returncode, 1)
        expect_in(self.agent.log.read_text(), f"{server}/raft/data.mdb was probably cut")
        self.follow(self.start(), None)
        expect(self.start(), None)


class AllOfThree(OneOfThree):
    def run(self):
        self.work()
        for server in self.servers:
            server.kill()
        for server in self.servers:
            (server.data / "server/raft/journal").write_bytes(b"")
            server.start()
        wait("three members", lambda: len(self.agent.ask("agent/members")["Members"]) == 3)
        for server in self.servers:
            eventually(lambda: expect_in(server.ask("operator/quorum")["Summary"], "has formed before"))
        self.agent.kill()
        # Its journal was moved aside as it was, so the last writes are lost. Those of `prepare` are in a snapshot.
        Subject.follow(self, f"'nomadd operator raft recover -data-dir {self.agent.data}'", None)
        expect(self.start(), None)
        eventually(self.check)
        print("three servers that are all damaged wait, and one is recovered from what it has set aside")

    def work(self):
        self.prepare()
        self.kept = set(self.acknowledged)
        super().work()

    def accept_loss(self):
        self.acknowledged = self.kept


def add_route():
    """With a default route the client remembers its addresses."""
    sandbox.shell("""ip link add out up type veth peer name back && ip link set back up
        ip address add 10.0.0.1/24 dev out && ip route add default via 10.0.0.2""")


@marks.each("subject", [Accidents, AllOfThree], [(marks.lasts(3), [Single, Client])])
def test_damage(options, subject):
    add_route()
    subject(options).run()


@marks.lasts(5)
@marks.each("share", range(4))
def test_one_of_three(options, share):
    """A server that returns mostly waits for its vote, so several clusters share the files."""
    add_route()
    OneOfThree(options).run(share, 4)
