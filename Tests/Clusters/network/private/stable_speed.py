"""What stable addresses cost and save. Run it with -s and --old-bin on an idle machine, to see the figures."""
import json
import statistics
import time

import pytest

from guides.tutorial import world
from harness import expect, marks, wait
from harness.host import prepare
from harness.images import start_docker

from .site import routed
from .speed import beside
from .stable import Shop

# Connects to both addresses in turn, and prints the median microseconds of each.
CONNECT = """import socket, statistics, sys, time
def cost(address):
    start = time.perf_counter()
    with socket.socket() as link:
        link.connect((address, 8000))
    return (time.perf_counter() - start) * 1e6
print([statistics.median(each) for each in zip(*([cost(each) for each in sys.argv[1:]] for _ in range(3000)))])
"""


@marks.docker
@marks.manual
def test_connection_cost(package):
    shop = Shop()
    addresses = " ".join(shop.lookup("sick") + shop.lookup("sick.service.nomad"))
    stable, direct = json.loads(shop.first.run(f"{beside('front')} python3 - {addresses}", answer=CONNECT))
    print(f"a connection takes {stable:.1f} µs through the stable address, and {direct:.1f} µs directly")
    expect(stable <= 1.1 * direct, True)


def outage(server):
    """Moves the tutorial's database under load, and returns the longest time in which an instance served nobody."""
    web = wait("a healthy instance", lambda: server.api("/v1/service/shop"), pause=1)[0]
    holder = wait("the database", lambda: server.api("/v1/service/db"), pause=1)[0]["NodeID"]
    other = next(each["Name"] for each in server.api("/v1/nodes") if each["ID"] != holder)
    visit = f"curl -fsm 2 -o /dev/null http://{web['Address']}:{web['Port']}/health && date +%s.%N >>served"
    server.run(f"rm -f enough; : >served; until [ -e enough ]; do {visit} & sleep 0.1; done >/dev/null 2>&1 &")

    def served(since=0):
        return sorted(each for each in map(float, (server.root / "served").read_text().split()) if each > since)

    wait("the first answers", lambda: len(served()) > 20)
    server.run(f"nomad volume move shop-data {other}")
    moved = time.time()
    wait("the recovery", lambda: len(served(moved)) > 30, 200)
    server.run("touch enough")
    times = served()
    return round(max(later - earlier for earlier, later in zip(times, times[1:])), 1)


@marks.docker
@marks.manual
@marks.peers("postgres", "bun", "traefik")
def test_database_move(options):
    """The same cluster moves its database before and after an upgrade, during which the application goes on."""
    if not options.old_bin:
        pytest.skip("name the programs of 0.1.0 with --old-bin")
    prepare(options.bin, options.old_bin)
    server, client = hosts = routed("first", "second")
    for host in hosts:
        (host.config / "test.hcl").write_text(world.SETTINGS)
    start_docker(hosts, world.images(options)[:2])
    server.run("nomadd init --client")
    client.join(server.token("client"))
    server.run(f"""nomad job init -tutorial && nomad var put nomad/jobs/shop password=secret
        nomad volume create shop-data.volume.hcl && nomad job run -var host={world.NAME} shop.nomad.hcl""")
    before = [outage(server) for _ in range(3)]
    for host in (client, server):
        host.run("apt install nomadd")
        server.await_cluster([server], hosts)
        for each in hosts:
            each.run("for id in $(docker ps -qf name=^app-); do docker exec $id nc -w 5 db 5432 </dev/null; done")
    after = [outage(server) for _ in range(3)]
    print(f"seconds without an answer: {before} before the upgrade, and {after} after it")
    expect(statistics.median(after) <= statistics.median(before) / 3, True)
