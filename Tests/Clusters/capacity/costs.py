"""Prints what relayed bytes cost the agents beside socat, and what another host's change costs a host."""
import os
import pathlib
import subprocess
import time

from harness import Agent, Authority, eventually, expect, marks, sandbox, wait
from network.private.speed import beside
from network.private.stable import Shop, group

# These are benchmarks, and have no limits to fail.
pytestmark = marks.manual
FILE_BYTES, READS = 250_000_000, 4
CLIENT = 'client {{\nenabled = true\nservers = ["{server}"]\n}}\nplugin "raw_exec" {{ config {{ enabled = true }} }}\n'
IDLE = {"ID": "idle", "TaskGroups": [{"Name": "g", "Tasks": [
    {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["999"]}}]}]}


def processor_seconds(*pids):
    """Of all threads, and of the children that have ended."""
    threads = [path for pid in pids for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")]
    children = [pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15] for pid in pids]
    return (sum(int(path.read_text().split()[0]) for path in threads) / 1e9
            + sum(int(ticks) for pair in children for ticks in pair) / os.sysconf("SC_CLK_TCK"))


def start_with_file(server, client, size):
    """Starts both agents and a job. Returns its allocation, and a file of that size in it."""
    for agent in (server, client):
        agent.start()
    eventually(lambda: server.ask("jobs", {"Job": IDLE}))
    eventually(lambda: expect([each["ClientStatus"] for each in server.ask("allocations")], ["running"]), 120)
    allocation = server.ask("allocations")[0]["ID"]
    file = client.data / "alloc" / allocation / "alloc/data/file"
    file.write_bytes(os.urandom(size))
    os.sync()
    return allocation, file


def download(url, size=FILE_BYTES):
    words = ["curl", "-fsSk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{size_download}", url]
    expect(int(subprocess.run(words, stdout=subprocess.PIPE).stdout), size)


def through_socat(file, identity):
    """One socat reads the file, and another passes it on."""
    listen, connect = ("TCP-LISTEN:{},reuseaddr", "TCP:127.0.0.1:7001")
    if identity:
        listen = f"OPENSSL-LISTEN:{{}},reuseaddr,verify=0,cert={identity.file},key={identity.key}"
        connect = "OPENSSL:127.0.0.1:7001,verify=0"
    relays = [subprocess.Popen(["socat", "-b", "1048576", "-U", listen.format(port), source])
              for port, source in ((7001, f"OPEN:{file}"), (7002, connect))]
    wait("both to listen", lambda: all(f":{port} " in sandbox.shell("ss -ltn") for port in (7001, 7002)))
    reader = "OPENSSL:127.0.0.1:7002,verify=0" if identity else "TCP:127.0.0.1:7002"
    expect(int(sandbox.shell(f"socat -b 1048576 -u {reader} - | wc -c")), FILE_BYTES)
    return sum(sum(os.wait4(relay.pid, 0)[2][:2]) for relay in relays)


@marks.measures
@marks.each("has_tls", [False, True])
def test_relayed_bytes(options, has_tls):
    server = Agent([options.nomadd], "server", "127.0.0.2", "server {\nenabled = true\nbootstrap_expect = 1\n}\n")
    client = Agent([options.nomadd], "client", "127.0.0.3", CLIENT.format(server=server.address))
    authority = Authority([options.cli], "authority")
    identity = authority.issue("cli") if has_tls else None
    for agent in (server, client):
        agent.settings += f'advertise {{ http = "{agent.address}" rpc = "{agent.address}" serf = "{agent.address}" }}\n'
        if identity:
            agent.settings += authority.issue(agent.name).block(verify_https_client=False)
            agent.context = identity.context()
    allocation, file = start_with_file(server, client, FILE_BYTES)

    ours, theirs = [], []
    for _ in range(READS):
        before = [processor_seconds(agent.process.pid) for agent in (client, server)]
        download(f"{server.url}/v1/client/fs/cat/{allocation}?path=alloc/data/file")
        ours.append([processor_seconds(agent.process.pid) - old for agent, old in zip((client, server), before)])
        theirs.append(through_socat(file, identity))
    of_client, of_server = map(sum, zip(*ours))
    print(f"a gigabyte {'with' if has_tls else 'without'} TLS costs the client {of_client:.2f} s, "
          f"the server {of_server:.2f} s, and two socat {sum(theirs):.2f} s: "
          f"{(of_client + of_server) / sum(theirs):.2f} times theirs")


@marks.docker
@marks.measures
@marks.lasts(3)
def test_cost_of_a_change_elsewhere(package):
    shop, rounds = Shop(), 10
    shop.second.join(shop.first.token("client"))
    shop.release(db=group("db", on="second"))
    agent = int(shop.second.run("cat /run/agent"))

    def cost(action):
        before, began = processor_seconds(agent), time.monotonic()
        action()
        return processor_seconds(agent) - before, time.monotonic() - began

    def replace():
        for version in range(1, rounds + 1):
            shop.release(worker=group("worker", version=version))

    shop.release(worker=group("worker"))
    busy, seconds = cost(replace)
    idle, _ = cost(lambda: time.sleep(seconds))
    print(f"replacing an instance elsewhere costs a host {(busy - idle) / rounds * 1000:.1f} ms, "
          f"beyond {idle / seconds * 1000:.1f} ms a second at rest")
    answer = shop.second.run(f"{beside('db')} busybox wget -qO- {shop.lookup('worker')[0]}:8000")
    expect(answer.split()[0], str(rounds))
