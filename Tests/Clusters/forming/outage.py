"""A secure cluster without a leader, with a hung disk, with large packets dropped, and in a broken restore."""
import os
import re
import shutil
import ssl
import subprocess
import threading

from harness import Agent, Failure, Steps, eventually, expect, expect_in, marks, reported, sandbox, wait

# Loaded into every server: its disk hangs for as long as the file that HANG names exists.
HANGING_DISK = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int descriptor) {
  while (access(getenv("HANG"), F_OK) == 0) usleep(20000);
  return syscall(SYS_fdatasync, descriptor);
}
"""

STEPS = Steps()


class Server(Agent):
    """A server on a machine of its own, which `nomadd init` or `nomadd join` sets up."""

    def __init__(self, programs, number):
        super().__init__(None, f"server{number}", f"10.0.0.{number}")
        self.programs = programs
        self.inside = sandbox.add_machine(self.name, self.address)
        # With these, a test can drop snapshots and let the leader's probes of 2 KB through.
        sandbox.shell(f"ip link set {self.name} mtu 9000 && ip -n {self.name} link set eth0 mtu 9000")
        self.config = self.log.with_suffix(".d")
        self.hang = self.log.with_suffix(".hang")

    def start(self, *words):
        environment = os.environ | {"LD_PRELOAD": f"{sandbox.HOME}/hang.so", "HANG": str(self.hang)}
        command = [*self.inside, f"{self.programs}/nomadd", *words, "--config", self.config]
        self.process = subprocess.Popen(command, env=environment, **sandbox.log(self.name))
        self.context = eventually(lambda: ssl.create_default_context(cafile=self.config / "tls/ca.pem"))
        eventually(lambda: self.request("/v1/status/peers?stale", timeout=2))

    def set_up(self, *words):
        self.config.mkdir()
        (self.config / "short-log.hcl").write_text(
            'server {\n raft_snapshot_threshold = 64\n raft_snapshot_interval = "9ms"\n}\n')
        self.start(*words, "--data-dir", self.data, "--name", self.name)

    def nomad(self, *words, token=None, status=0):
        """Runs the command on this machine."""
        environment = {"PATH": os.environ["PATH"], "NOMAD_ADDR": "https://127.0.0.1:4646",
                       "NOMAD_CACERT": self.config / "tls/ca.pem",
                       "NOMAD_TOKEN": self.token if token is None else token}
        done = subprocess.run([*self.inside, f"{self.programs}/nomad", *words], env=environment, text=True, timeout=90,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        if status is not None and done.returncode != status:
            raise Failure(f"{self.name}: `nomad {' '.join(words)}` ended with {done.returncode}: {done.stdout}")
        return done.stdout

    def write(self, path, size=1):
        self.ask(f"var/{path}", {"Items": {"value": "x" * size}}, "PUT")

    def variables(self):
        return {each["Path"] for each in self.ask("vars?stale") if not each["Path"].startswith("nomadd/")}

    def firewall(self, rules):
        subprocess.run([*self.inside, "nft", "-f", "-"], input=f"flush ruleset\n{rules}", text=True, check=True)

    def drop_packets_above(self, size):
        self.firewall("table ip link { chain out { type filter hook output priority 0; "
                      f"ip daddr != {sandbox.ADDRESS} tcp dport 4647 ip length > {size} drop; }}; }}")


def form(programs):
    servers = [Server(programs, number) for number in (1, 2, 3)]
    servers[0].set_up("init", "--bootstrap-expect", "3")
    token = wait("a token", lambda: re.search(r"nomadd join (nj1\.s\.\S+)", servers[0].log.read_text()))[1]
    for server in servers[1:]:
        server.set_up("join", token)
    for server in servers:
        server.token = (servers[0].config / "management.token").read_text().strip()
    return servers


def await_healthy(servers):
    """Returns the leader, then the followers, once any of them may be restarted."""
    def attempt():
        servers[0].nomad("operator", "restart-check")
        leader = servers[0].ask("status/leader")
        for server in servers:
            # A verdict from the step before must not pass for one of the next.
            expect("Only" in server.nomad("status", status=None), False)
            expect(server.ask("status/leader?stale"), leader)
        expect(bool(leader), True)
        return sorted(servers, key=lambda server: leader != f"{server.address}:4647")

    return eventually(attempt, 120)


@STEPS.add
def without_a_leader(servers):
    leader, *followers = await_healthy(servers)
    leader.await_root_key()
    deleted = leader.ask("acl/token", {"Type": "management"})
    for number in range(100):
        leader.write(f"kept/{number}")
    wait("a snapshot that has the token", lambda: list(leader.data.glob("server/raft/snapshots/*.snapshot")))
    leader.ask(f"acl/token/{deleted['AccessorID']}", method="DELETE")
    leader.write("kept/last")
    for server in (leader, *followers):
        server.kill()

    leader.start()
    expect(len(leader.variables()), 101)
    expect_in(leader.nomad("operator", "quorum", status=None), "There is no quorum")
    expect_in(leader.nomad("server", "members", status=None), leader.name)
    leader.nomad("operator", "gossip", "keyring", "list")
    backup = f"{sandbox.HOME}/stale.snap"
    save = ("operator", "snapshot", "save", "-stale", backup)
    expect_in(leader.nomad(*save, token=deleted["SecretID"], status=1), "Permission denied")
    expect_in(leader.nomad(*save), "has no leader")
    expect(leader.nomad("operator", "snapshot", "state", backup).count('"kept/'), 101)
    os.remove(backup)

    # Without its mark the server cannot tell what it had applied, so it hands out nothing and still says why.
    leader.kill()
    (leader.data / "server/raft/commit-mark").unlink()
    leader.start()
    for token in (deleted["SecretID"], leader.token):
        leader.nomad(*save, token=token, status=1)
        leader.nomad("operator", "gossip", "keyring", "list", token=token, status=1)
    expect_in(leader.nomad("operator", "quorum", status=None), "There is no quorum")
    # Only callers on the server's own machine get the report without a token.
    expect(leader.request("/v1/operator/quorum", headers={"X-Nomad-Token": ""})[0], 403)
    for server in followers:
        server.start()
    await_healthy(servers)
    expect_in(leader.nomad("operator", "quorum", token="", status=None), "Permission denied")


@STEPS.add
def with_a_hung_disk(servers):
    leader, follower, _ = await_healthy(servers)
    leader.hang.touch()
    eventually(lambda: follower.nomad("operator", "restart-check", status=1))
    eventually(lambda: expect(leader.request("/v1/agent/health")[0], 500))
    wait("another leader", lambda: follower.ask("status/leader") not in ("", f"{leader.address}:4647"))
    eventually(lambda: follower.write("after/hang"))
    eventually(lambda: expect_in(follower.nomad("status", status=None), "Only 2 of 3 servers store writes"))
    eventually(lambda: expect_in(leader.nomad("operator", "quorum", status=None), "disk has not completed a write"))
    follower.nomad("operator", "restart-check", status=1)
    leader.hang.unlink()


@STEPS.add
def with_a_majority_of_hung_disks(servers):
    leader, *followers = await_healthy(servers)
    for server in followers:
        server.hang.touch()
    wait("the end of the leadership", lambda: leader.ask("status/leader?stale") == "", 60)
    for server in servers:
        eventually(lambda: expect_in(server.nomad("status", status=None), "Only 1 of 3 servers store writes"))
    eventually(lambda: expect_in(leader.nomad("operator", "quorum", status=None), "its disk hangs"))
    for server in followers:
        server.hang.unlink()


@STEPS.add
def with_a_blocked_follower(servers):
    leader, witness, blocked = await_healthy(servers)
    blocked.firewall("table ip wall { chain in { type filter hook input priority 0; "
                     "tcp dport 4647 reject with tcp reset; }; }")
    for server in (leader, witness):
        # `status` may know it from a refused connection, seconds before the leader calls the server silent.
        eventually(lambda: expect_in(server.nomad("operator", "quorum", status=None), "does not answer the leader"))
        eventually(lambda: expect_in(server.nomad("status", status=None), "Only 2 of 3 servers", "RPC port"))
    expect_in(witness.nomad("server", "leave", status=1), "would lose its leader")
    blocked.firewall("")
    for server in (leader, witness):
        wait("the end of the verdict", lambda: "Only 2 of 3" not in server.nomad("status", status=None))


@STEPS.add
def with_large_packets_dropped(servers):
    leader, follower, _ = await_healthy(servers)
    # An idle cluster notices it too.
    follower.firewall("table ip link { chain in { type filter hook input priority 0; "
                      "tcp dport 4647 ip length > 1400 drop; }; }")
    eventually(lambda: expect_in(leader.nomad("operator", "restart-check", status=1), f"{follower.name}.global is not"))
    follower.firewall("")

    leader, follower, _ = await_healthy(servers)
    leader.drop_packets_above(1400)
    answer = leader.request("/v1/var/large", {"Items": {"value": "x" * 5000}}, "PUT", timeout=60)[2]
    expect_in(answer.decode(), "leadership lost")
    wait("the reason in the log", lambda: "no majority stores this leader's entries" in leader.log.read_text())
    eventually(lambda: follower.write("large", 5000))
    leader.firewall("")

    # This leader could replicate, but would get no large request that the others forward.
    leader, follower, _ = await_healthy(servers)
    leader.firewall("table ip link { chain in { type filter hook input priority 0; "
                    f"iifname eth0 ip saddr != {sandbox.ADDRESS} ip length > 1400 drop; }}; }}")
    wait("another leader", lambda: follower.ask("status/leader?stale") not in ("", f"{leader.address}:4647"))
    eventually(lambda: follower.write("large", 6000))
    eventually(lambda: expect_in(follower.nomad("operator", "restart-check", status=1), f"{leader.name}.global is not"))
    leader.firewall("")


@STEPS.add
def in_a_broken_restore(servers):
    leader, follower, _ = await_healthy(servers)
    backup = f"{sandbox.HOME}/restored.snap"
    leader.nomad("operator", "snapshot", "save", backup)
    leader.write("after/backup")
    expected = leader.variables()
    snapshots = set(leader.data.glob("server/raft/snapshots/*.snapshot"))
    # The barrier before the restore gets through, and the snapshot does not.
    leader.drop_packets_above(3000)
    command = threading.Thread(target=leader.nomad, args=("operator", "snapshot", "restore", backup),
                               kwargs={"status": 1})
    command.start()
    wait("the restored snapshot", lambda: set(leader.data.glob("server/raft/snapshots/*.snapshot")) - snapshots)
    wait("the restore", lambda: "replacing the state" in leader.log.read_text())
    leader.kill()
    command.join()
    # The dead leader's kernel goes on sending the snapshot, which would complete the restore, so the link stays broken
    # until the others have a newer term.
    eventually(lambda: follower.write("after/restore"))
    leader.firewall("")
    leader.start()
    await_healthy(servers)
    for server in servers:
        eventually(lambda: expect(server.variables(), expected | {"after/restore"}))


@marks.core
@marks.lasts(3)
def test_outage(options):
    compiler = shutil.which("cc") or "clang"
    subprocess.run([compiler, "-shared", "-fPIC", "-xc", "-", "-o", f"{sandbox.HOME}/hang.so"], input=HANGING_DISK,
                   text=True, check=True)
    servers = form(options.bin)
    for check in STEPS:
        with reported(check.__name__):
            check(servers)
