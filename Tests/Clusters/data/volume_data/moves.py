"""A move is held at each of its steps, and one of the three agents involved is killed there."""
import contextlib
import functools
import os
import re
import signal
import subprocess

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait

from .hosts import Site, holding, listing

STEPS = ["record", "measure", "copy-live", "withhold", "stop", "copy-changed", "copy-rest", "adopt", "commit", "retire"]
# The program that the source runs in these steps, and a pattern of its arguments.
TOOLS = {"copy-live": ("rsync", "--partial"), "copy-changed": ("rsync", "--inplace"),
         "copy-rest": ("rsync", "--recursive?--delete")}

ACCIDENTS = Steps()


def agent(host):
    return host.run("cat /run/agent").strip()


@contextlib.contextmanager
def holding_call(host, call, *filters, in_workers=False):
    """The agent's system call does not return meanwhile."""
    filters += () if in_workers else ("-b", "execve")
    words = ["strace", "-f", "-o", os.devnull, f"--trace={call}", f"--inject={call}:delay_exit=600s"]
    with subprocess.Popen([*words, *filters, "-p", agent(host)], stderr=subprocess.PIPE, text=True) as tracer:
        try:
            expect_in(tracer.stderr.readline(), "attached")
            yield
        finally:
            tracer.kill()


class Move:
    """A move of the volume `db` to the other client."""

    def __init__(self, site):
        wait("earlier work", lambda: all(each["HasEnded"] for each in site.activities()))
        self.site, self.source = site, site.host("db")
        self.target = next(host for host in site.clients if host is not self.source)
        address = site.operator.api("/v1/status/leader")
        self.leader = next(host for host in site.servers if address.startswith(host.address + ":"))
        self.followers = [host for host in site.servers if host is not self.leader]
        site.operator = self.followers[0]
        self.old, self.new = (host.data / "host_volumes" / site.volume for host in (self.source, self.target))
        self.line, self.command = f"volume move db {self.target.name}", None
        self.offset = len(self.leader.journal.read_text())

    def steps(self):
        """Without a release there is no turn to wait for, so that step cannot be held, and is left out."""
        logged = re.findall(r"starting a step.*step=([\w-]+)", self.leader.journal.read_text()[self.offset:])
        return [step for step in logged if step != "awaitTurn"]

    def run_until(self, step, sign=lambda: True):
        self.command = self.command or self.site.begin(self.line)
        wait(f"the step {step}", lambda: self.command.done() or step in self.steps() and sign(), 90)
        expect(self.command.done() and self.command.result(), False)

    @contextlib.contextmanager
    def held_at(self, step):
        with contextlib.ExitStack() as holds:
            if step in TOOLS:
                self.run_until(step, holds.enter_context(holding(self.source, *TOOLS[step])).exists)
            elif step == "measure":
                holds.enter_context(holding_call(self.source, "syncfs", in_workers=True))
                self.run_until(step)
            elif step == "stop":
                self.source.run(f"install -m 666 /dev/null {self.old}/linger")
                holds.callback((self.old / "linger").unlink)
                self.run_until(step, (self.old / "linger").read_text)
            elif step in ("adopt", "retire"):
                # The directory has been renamed, and nothing else has been done.
                host, path = (self.target, ".work/{}/data") if step == "adopt" else (self.source, "{}")
                path = "/var/lib/nomadd/host_volumes/" + path.format(self.site.volume)
                holds.enter_context(holding_call(host, "/^rename", "-P", path))
                self.run_until(step, self.new.exists if step == "adopt" else lambda: not self.old.exists())
            else:
                # No write is committed while the followers wait for their disks.
                before = {"withhold": "copy-live", "commit": "copy-rest"}.get(step)
                with self.held_at(before) if before else contextlib.nullcontext():
                    for host in self.followers:
                        holds.enter_context(holding_call(host, "fdatasync"))
                self.run_until(step)
            yield

    def repeat(self):
        eventually(lambda: self.site.nomad(self.line), 60, 1)
        expect(self.site.await_counting("db").name, self.target.name)
        expect(listing(self.new), self.site.content)
        # A lost write or a second writer would use a number again.
        logs = [file for host in self.site.clients for file in host.data.glob("alloc/*/alloc/logs/t.stdout.0")]
        numbers = [number for file in logs for number in file.read_text().split("\n")[:-1]]
        expect(len(set(numbers)), max(1, len(numbers)))


def kill(victim, step, site):
    move = Move(site)
    host = getattr(move, victim)
    with move.held_at(step):
        os.kill(int(agent(host)), signal.SIGKILL)
        # Withholding takes no time, so what is held there is the write that stops the tasks.
        reached = [each for each in move.steps() if (step, each) != ("withhold", "stop")]
    host.kill()
    host.start()
    status, output = move.command.result()
    expect(reached, STEPS[:STEPS.index(step) + 1])
    has_moved = site.await_counting("db") is move.target
    print(f"    on the {'target' if has_moved else 'source'}: {output.splitlines()[-1]}")
    expect(has_moved or status != 0, True)
    move.repeat()
    expect("cannot restore a volume" in host.journal.read_text(), False)


@ACCIDENTS.add
def full_target(site):
    move, before = Move(site), site.running("db")[0]["ID"]
    move.target.run("mount --mkdir -t tmpfs -o size=1m none /var/lib/nomadd/host_volumes/.work")
    output = site.nomad(move.line, 1)
    move.target.run("umount /var/lib/nomadd/host_volumes/.work")
    expect_in(output, "free disk space")
    expect([(each["ID"], each["DesiredStatus"]) for each in site.running("db")], [(before, "run")])


@ACCIDENTS.add
def cancel_and_repeat(site):
    """The second move sends little, and yet finds a difference that size and time do not show."""
    move = Move(site)
    with move.held_at("copy-changed"):
        site.nomad(f"volume move db {move.source.name}")
        expect_in(move.command.result()[1], "was cancelled")
    expect(site.await_counting("db").name, move.source.name)
    move.target.run(f"""cd /var/lib/nomadd/host_volumes/.work/{site.volume}/data/still
        echo y >'#odd name'; touch -r {move.old}/still/*name *name""")
    move.repeat()
    first, _, last = [each["SentBytes"] for each in site.activities() if each["Action"] == "move"][-3:]
    expect(last < first / 10, True)


@marks.root
@marks.lasts(10)
def test_interrupted_moves(options):
    site = Site(options, 3)
    site.start_counter(KillTimeout=30 * 10**9)
    in_turn(ACCIDENTS, site)
    in_turn({f"{victim} at {step}": functools.partial(kill, victim, step)
             for victim in ("source", "target", "leader") for step in STEPS}, site)
