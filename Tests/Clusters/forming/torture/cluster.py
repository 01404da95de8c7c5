"""The machines of a cluster. Each has a network namespace connected to a common bridge, its own disk in memory, a clock
with its own start, and an agent.

Everything runs in the namespaces of the round that created it (see __init__.py) and vanishes with it.
"""
import contextlib
import json
import os
import signal
import subprocess
import time
import uuid

from harness import Agent, Authority, Cluster, Failure, eventually, sandbox

from .jobs import DATACENTER

FAKETIME = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"
DISK_MEGABYTES = 512


def run(*words, text=None):
    subprocess.run(words, input=text, check=True, text=True, stdout=subprocess.DEVNULL)


class Host(Agent):
    def __init__(self, cluster, name, number, is_server):
        self.cluster, self.number, self.is_server = cluster, number, is_server
        # The machine keeps its address, even when its server gets another name.
        self.machine, address, uptime = name, f"10.0.0.{number}", str(cluster.uptime)
        # Each of these programs replaces itself with the next one, so the process becomes the agent.
        words = [*sandbox.add_machine(name, address), "unshare", "--time", "--monotonic", uptime, "--boottime", uptime]
        super().__init__([*words, cluster.program], name, address)
        self.directory = os.path.join(cluster.directory, name)
        self.disk = os.path.join(self.directory, "disk")
        self.data = os.path.join(self.disk, "data")
        self.clock = os.path.join(self.directory, "clock")
        self.is_frozen, self.may_end = False, False
        # Where the lines of the current process begin.
        self.log_start = 0
        os.makedirs(self.disk)
        self.wipe()
        self.set_clock("+0")
        if cluster.authority:
            self.certificate = cluster.authority.issue("server" if is_server else "client")
            self.token, self.context = cluster.token, cluster.authority.context()

    # The agent

    def start(self):
        """Starts the agent unless it is running. It does not wait, so that faults also hit an agent that starts."""
        if self.runs:
            return
        self.settings = self.cluster.configuration(self)
        environment = dict(os.environ)
        if self.cluster.has_false_clocks:
            environment |= {
                "LD_PRELOAD": FAKETIME, "FAKETIME_TIMESTAMP_FILE": self.clock, "FAKETIME_CACHE_DURATION": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            }
        self.log_start = self.log.stat().st_size if self.log.exists() else 0
        self.launch(environment)
        self.is_frozen = False

    def stop(self, number, *allowed):
        """Asks the agent to stop. It should exit with one of these statuses."""
        if not self.runs:
            return
        self.thaw()
        # On a busy machine an agent that was just started may not have got as far as handling signals.
        end = time.monotonic() + 10
        while self.runs and not self.catches(number) and time.monotonic() < end:
            time.sleep(0.01)
        self.process.send_signal(number)
        try:
            status = self.process.wait(30)
            if status not in allowed:
                self.cluster.find(f"{self.name} ended with {status} after signal {number}")
        except subprocess.TimeoutExpired:
            self.cluster.find(f"{self.name} did not exit within 30 s after signal {number}")
        self.kill()

    def is_ending(self):
        """Whether it is still running although it has logged a fatal error."""
        with open(self.log, "rb") as log:
            log.seek(self.log_start)
            return self.runs and b"shutting down" in log.read()

    def catches(self, number):
        with open(f"/proc/{self.process.pid}/status") as file:
            mask = next(int(line.split()[1], 16) for line in file if line.startswith("SigCgt:"))
        return bool(mask >> (number - 1) & 1)

    def freeze(self):
        if self.runs:
            self.process.send_signal(signal.SIGSTOP)
            self.is_frozen = True

    def thaw(self):
        if self.runs:
            self.process.send_signal(signal.SIGCONT)
        self.is_frozen = False

    # The machine around it

    def processes(self):
        return [int(word) for word in subprocess.check_output(["ip", "netns", "pids", self.machine]).split()]

    def power_off(self):
        """Kills the agent and its tasks."""
        self.kill()
        while numbers := self.processes():
            for number in numbers:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(number, signal.SIGKILL)

    def plug(self, is_in):
        run("ip", "link", "set", self.machine, "up" if is_in else "down")

    def filter(self, *rules):
        """Replaces the packet filter; a rule is a direction and an nft statement."""
        text = "add table ip torture\ndelete table ip torture\n"
        if rules:
            text += "add table ip torture\n"
            for direction in ("input", "output"):
                text += f"add chain ip torture {direction} {{ type filter hook {direction} priority 0; }}\n"
            for direction, statement in rules:
                text += f"add rule ip torture {direction} {statement}\n"
        run("ip", "netns", "exec", self.machine, "nft", "-f", "-", text=text)

    def fill_disk(self, spare_kilobytes):
        """Shrinks the disk to its current content. While that grows, the new size may be refused."""
        for attempt in range(100):
            usage = os.statvfs(self.disk)
            size = (usage.f_blocks - usage.f_bfree) * usage.f_frsize // 1024 + spare_kilobytes + attempt * 16
            words = ["mount", "-o", f"remount,size={size}k", self.disk]
            if subprocess.run(words, stderr=subprocess.DEVNULL).returncode == 0:
                return
        raise RuntimeError(f"the disk of {self.name} cannot be filled")

    def empty_disk(self):
        run("mount", "-o", f"remount,size={DISK_MEGABYTES}m", self.disk)

    def wipe(self):
        """Puts an empty disk over the old one, on which tasks may have mounts."""
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_MEGABYTES}m", "disk", self.disk)

    def set_clock(self, offset):
        """Sets the wall clock, as an offset that libfaketime understands."""
        with open(self.clock + ".new", "w") as file:
            file.write(offset + "\n")
        os.rename(self.clock + ".new", self.clock)

    def heal(self):
        self.thaw()
        self.plug(True)
        self.filter()
        self.empty_disk()
        self.start()

    # Observation

    def get(self, path, timeout=5):
        """Returns the body of a response, or None."""
        with contextlib.suppress(Failure):
            status, _, body = self.request(path, timeout=timeout)
            return body if status < 400 else None

    def look(self, path, timeout=5):
        """Returns the JSON of a response, or None."""
        body = self.get(path, timeout)
        return None if body is None else json.loads(body)

    def statistics(self, group):
        """Returns the agent's own statistics for "raft" or "client"."""
        return ((self.look("/v1/agent/self") or {}).get("stats") or {}).get(group) or {}

    def usage(self):
        """Returns the agent's CPU seconds, its own kilobytes (without mapped files) and its open files."""
        number = self.process.pid
        with open(f"/proc/{number}/stat") as file:
            fields = file.read().rsplit(")", 1)[1].split()
        with open(f"/proc/{number}/status") as file:
            resident = next(int(line.split()[1]) for line in file if line.startswith("RssAnon:"))
        seconds = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        return seconds, resident, len(os.listdir(f"/proc/{number}/fd"))


class RandomCluster(Cluster):
    """A cluster whose size, settings and clocks are chosen at random."""

    def __init__(self, draw, directory, programs, is_secure):
        self.directory, self.program = directory, os.path.join(programs, "nomadd")
        self.writer_program = os.path.join(programs, "nomad-bench")
        self.begun, self.story, self.findings, self.nodes = time.monotonic(), [], [], 0
        self.settings = {
            "raft_snapshot_threshold": draw.choice([8, 64, 256, 1024, 4096, None]),
            "raft_snapshot_interval": draw.choice(['"50ms"', '"1s"', '"5s"', None]),
            "raft_trailing_logs": draw.choice([1, 16, 128, 1024, None]),
            # Nodes that are down are removed after this time. Those of the writers must stay, regardless of the clocks.
            "node_gc_threshold": '"1000000h"',
        }
        self.uptime = draw.choice([0, 0, 1_000_000, 100_000_000])
        self.has_false_clocks = False
        self.streams = draw.choice([4, 16, 32])
        self.pause = draw.choice([5, 20, 50])
        self.versions = draw.choice([8, 32])
        # Entries in the log before the faults start.
        self.history = draw.choice([0, 0, 0, 0, 0, 0, 2000, 2000, 20_000])
        if self.history == 20_000:
            # All of them come after the last snapshot.
            self.settings["raft_snapshot_interval"] = None
            self.streams, self.pause, self.versions = 64, 5, 32
        self.token, self.authority = str(uuid.uuid4()), None
        if is_secure:
            # Certificates must outlast the jumps of the clocks, in both directions.
            past = ["faketime", "-f", "-3100d"] if os.path.exists(FAKETIME) else []
            self.authority = Authority([*past, os.path.join(programs, "nomad")], "authority", days=13_000)
        servers = [Host(self, f"server{n}", n, True) for n in range(1, draw.choice([3, 3, 3, 4, 5]) + 1)]
        clients = [Host(self, f"client{n}", n + 100, False) for n in range(1, draw.choice([1, 2, 3]) + 1)]
        super().__init__(servers, clients)
        # The servers that start first form the cluster.
        self.expect = len(self.servers)
        self.writers, self.operator = None, None

    def __str__(self):
        settings = " ".join(f"{name}={value}" for name, value in self.settings.items() if value is not None)
        return (f"{len(self.servers)} servers, {self.expect} at first, {len(self.clients)} clients, "
                f"{self.streams} streams each write every {self.pause} ms, {self.history} entries before the faults, "
                f"uptime {self.uptime} s, {settings}")

    def configuration(self, host):
        known = ", ".join(f'"{one.address}"' for one in self.servers[: self.expect])
        # The checks run on the switch.
        text = f'log_level = "INFO"\nleave_on_terminate = true\ntrusted_networks = ["{sandbox.ADDRESS}/32"]\n'
        if self.authority:
            text += host.certificate.block() + "acl { enabled = true }\n"
        if not host.is_server:
            text += f'datacenter = "{DATACENTER}"\nplugin "raw_exec" {{\n  config {{ enabled = true }}\n}}\n'
            return text + f'client {{\n  enabled = true\n  servers = [{known}]\n  network_interface = "eth0"\n}}\n'
        settings = "".join(f"  {name} = {value}\n" for name, value in self.settings.items() if value is not None)
        return text + (f"server {{\n  enabled = true\n  bootstrap_expect = {self.expect}\n{settings}"
                       f"  server_join {{\n    retry_join = [{known}]\n    retry_interval = \"2s\"\n  }}\n}}\n")

    def bootstrap_token(self, seconds):
        def attempt():
            # An answer to an earlier attempt may have been lost.
            if self.servers[0].look("/v1/acl/token/self") is None:
                self.servers[0].ask("acl/bootstrap", {"BootstrapSecret": self.token})

        eventually(attempt, seconds)

    def say(self, text):
        self.story.append(f"{time.monotonic() - self.begun:6.2f} s  {text}")

    def find(self, text):
        text = text if len(text) < 600 else text[:600] + "..."
        self.say(f"FINDING: {text}")
        self.findings.append(text)

    def leader(self):
        """Returns the leading server, or else the first running one, or the first."""
        running = [one for one in self.servers if one.runs and not one.is_frozen]
        for server in running:
            if server.statistics("raft").get("state") == "Leader":
                return server
        return (running or self.servers)[0]

    def watch(self):
        """Checks that no agent has exited unexpectedly, unless its disk was full."""
        for host in self.agents:
            status = host.process.poll() if host.process else None
            if status is None:
                continue
            self.say(f"{host.name} has ended with {status}")
            if status < 0 or not host.may_end:
                self.find(f"{host.name} exited unexpectedly with {status}")
            host.process = None

    # Writes

    def start_writers(self):
        with open(os.path.join(self.directory, "acknowledged"), "w") as output, \
                open(os.path.join(self.directory, "writers"), "w") as log:
            self.writers = subprocess.Popen([
                self.writer_program, "write", "--servers", ",".join(f"{one.address}:4647" for one in self.servers),
                "--streams", str(self.streams), "--pause", f"{self.pause}ms", "--versions", str(self.versions),
                "--limit", "40s", *(self.authority.issue("client").flags if self.authority else []),
            ], stdout=output, stderr=log)

    def end_writers(self):
        """Returns the last acknowledged version of each node, by number."""
        self.writers.terminate()
        status = self.writers.wait()
        with open(os.path.join(self.directory, "acknowledged")) as file:
            acknowledged = {int(node): int(version) for node, version in (line.split() for line in file)}
        self.nodes = len(acknowledged)
        if status != 0:
            with open(os.path.join(self.directory, "writers")) as file:
                self.find(f"the cluster does not accept writes: {file.read().strip()}")
        return acknowledged

    def end(self):
        self.kill()
        if self.writers:
            self.writers.kill()
