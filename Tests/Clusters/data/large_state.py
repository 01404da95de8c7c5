"""Lists, restores, reloads and sends a state whose list and snapshot are far larger than any message."""
import gzip
import json
import pathlib
import random
import socket
import subprocess

from harness import Agent, expect, expect_in, marks, sandbox, wait


def server(program, number, role):
    host = f"127.0.0.{number}"
    return Agent([program], f"server{number}", host, f"""
        advertise {{ http = "{host}" rpc = "{host}" serf = "{host}" }}
        server {{
          enabled = true
          {role}
          min_heartbeat_ttl = "20m"
          failover_heartbeat_ttl = "20m"
          raft_snapshot_threshold = 100
          raft_trailing_logs = 10
        }}""").start()


def client(program):
    """Knows only the follower, and is given no work."""
    return Agent([program], "client", "127.0.0.3", """
        datacenter = "elsewhere"
        advertise { http = "127.0.0.3" rpc = "127.0.0.3" serf = "127.0.0.3" }
        client {
          enabled = true
          servers = ["127.0.0.2"]
        }""").start()


def get(agent, path, headers=None):
    status, answered, body = agent.request(f"/v1/{path}", headers=headers, timeout=120)
    expect(status, 200)
    return answered, body


def check_lists(agents, count):
    """Every agent sends the same bytes, and pages, filters and compression agree with them."""
    whole = get(agents[0], "job/bench-0/allocations")[1]
    rows = json.loads(whole)
    expect(len(rows), count)
    ids = [row["ID"] for row in rows]
    for agent in agents:
        headers, body = get(agent, "job/bench-0/allocations", {"Accept-Encoding": "gzip"})
        expect((headers["Content-Encoding"], int(headers["X-Nomad-Index"]) > 0), ("gzip", True))
        expect(gzip.decompress(body) == whole, True)
        query = f"allocations?stale&pretty&reverse=true&per_page={count // 2}&filter=JobID%3D%3D%22bench-0%22"
        headers, first = get(agent, query)
        second = get(agent, f"{query}&next_token={headers['X-Nomad-NextToken']}")[1]
        expect(json.loads(first) + json.loads(second) == rows[::-1], True)
        expect([row["ID"] for row in agent.ask(f"allocations?prefix={ids[7][:8]}")], [ids[7]])
        expect(agent.request("/v1/allocations?filter=Nothing%3D%3D1")[0], 400)
    # Readers that stall or hang up hold up nobody.
    for agent in agents:
        with socket.create_connection((agent.address, 4646)) as idle:
            idle.sendall(b"GET /v1/allocations HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
            expect_in(idle.recv(100).decode(), "200 OK")
            expect(len(agent.ask("allocations?per_page=1000")), 1000)


def await_allocations(agent, count):
    wait(f"all allocations at {agent.name}", lambda: count == sum(
        group["Starting"] for group in agent.ask("job/bench-0/summary?stale")["Summary"].values()), 90)


@marks.heavy
@marks.lasts(5)
def test_large_state(options):
    nomadd, nomad, home, count = options.nomadd, options.cli, sandbox.HOME, 30_000
    first = server(nomadd, 1, "bootstrap_expect = 1")
    first.await_root_key()
    table = subprocess.check_output(
        [f"{options.bin}/nomad-bench", "scale", "-address", "127.0.0.1:4647", "-jobs", "1", "-count", str(count),
         "-nodes", str(max(10, count // 30)), "-steps", "list"], text=True)
    print(table)
    expect_in(table, "| nomadd ")
    # What does not compress makes the archive long enough to be sent, stored and restored in pieces.
    for number in range(200):
        first.ask(f"var/noise/{number}", {"Items": {"noise": random.randbytes(30_000).hex()}}, "PUT")

    # A server that came before the first snapshot would be sent the log instead.
    wait("a snapshot", lambda: int(first.ask("agent/self")["stats"]["raft"]["last_snapshot_index"]) > 0)
    second = server(nomadd, 2, 'server_join { retry_join = ["127.0.0.1"] }')
    # Only a server that has caught up gets a vote.
    wait("two voters", lambda: sum(one["Voter"] for one in first.ask("operator/raft/configuration")["Servers"]) == 2)
    expect_in(second.log.read_text(), "installing snapshot")
    third = client(nomadd)
    wait("the client", lambda: third.ask("status/leader"))
    check_lists([first, second, third], count)

    for line in (f"operator snapshot save {home}/backup", "job stop -purge -detach bench-0",
                 f"operator snapshot restore {home}/backup"):
        third.run(nomad, line.split())
    archive = pathlib.Path(home, "backup").read_bytes()
    status, _, text = first.request("/v1/operator/snapshot", archive[:-9], "PUT", timeout=120)
    expect(status, 500)
    expect_in(text.decode(), "unexpected EOF")
    for agent in first, second:
        await_allocations(agent, count)
        wait("no temporary file", lambda: not list(agent.data.glob("**/*.tmp")))
    for agent in first, second:
        agent.kill()
    for agent in first, second:
        agent.start()
    await_allocations(first, count)
    print(f"a state of {count} allocations was listed, sent to a new server, restored and reloaded")
