"""Lists, restores, reloads and sends a state of 30,000 allocations, whose snapshot has over 100 MB."""
import argparse
import subprocess

from harness import Agent, expect, expect_in, sandbox, wait

COUNT = 30_000


def server(program, number, role):
    host = f"127.0.0.{number}"
    return Agent([program], f"server{number}", host, f"""
        advertise {{ http = "{host}" rpc = "{host}" serf = "{host}" }}
        server {{
          enabled = true
          {role}
          min_heartbeat_ttl = "20m"
          raft_snapshot_threshold = 100
          raft_trailing_logs = 10
        }}""").start()


def main():
    parser = argparse.ArgumentParser(prog="large-state", description=__doc__)
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd, nomad and nomad-bench")
    programs, home = parser.parse_args().bin, sandbox.enter()
    first = server(f"{programs}/nomadd", 1, "bootstrap_expect = 1")
    wait("a leader", lambda: first.ask("status/leader"))
    subprocess.run([f"{programs}/nomad-bench", "scale", "-address", "127.0.0.1:4647", "-jobs", "1",
                    "-count", str(COUNT), "-steps", "list"], check=True)
    for line in (f"operator snapshot save {home}/backup", "job stop -purge -detach bench-0",
                 f"operator snapshot restore {home}/backup"):
        first.run(f"{programs}/nomad", line.split())
    first.kill()
    first.start()
    wait("all allocations", lambda: COUNT == sum(
        group["Starting"] for group in first.ask("job/bench-0/summary")["Summary"].values()), 90)
    expect(len(first.ask("job/bench-0/allocations", timeout=60)), COUNT)

    second = server(f"{programs}/nomadd", 2, 'server_join { retry_join = ["127.0.0.1"] }')
    # Only a server that has caught up gets a vote.
    wait("two voters", lambda: sum(one["Voter"] for one in first.ask("operator/raft/configuration")["Servers"]) == 2)
    expect_in(second.log.read_text(), "installing snapshot")
    print(f"a state of {COUNT} allocations was listed, restored, reloaded and sent to a new server")
