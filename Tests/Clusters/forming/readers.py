"""Readers of streamed responses that pause, on each way from a task to them, and one whose host dies."""
import concurrent.futures
import os

from harness import eventually, expect, host, marks, wait
from harness.host import Host

# Three minutes pass each timeout that a pause has ever met. PAUSE=600 plays the whole promise.
PAUSE = int(os.environ.get("PAUSE", 190))
# The first size is still at the task during the pause. The others have left it, and wait in the buffers of some hop.
SIZES = [20_000_000, 3_000_000, 1_000_000]


def resident_megabytes(machine):
    return int(machine.run("awk '/RssAnon/ { print $2 }' /proc/$(cat /run/agent)/status")) >> 10


@marks.root
@marks.manual
@marks.lasts(6)
def test_readers_that_pause(options):
    host.prepare(options.bin)
    cluster = host.form(servers=2, clients=2, options="--private-network off")
    server, machines = cluster.servers[0], cluster.servers + cluster.clients
    instance = next(each for each in server.api("/v1/job/steady/allocations") if each["NodeName"] == "client1")["ID"]
    token = server.run("cat /etc/nomadd.d/management.token").strip()
    for size in SIZES:
        server.run(f"nomad alloc exec -t=false {instance} sh -c 'head -c {size} /dev/zero >$NOMAD_ALLOC_DIR/{size}'")
    before = [resident_megabytes(machine) for machine in machines]

    def read(machine, size, command):
        found = machine.run(f"export NOMAD_TOKEN={token}; {command} </dev/null | (sleep {PAUSE}; wc -c)")
        return machine.name, command, found.strip() == str(size) or found

    def curl(machine):
        return f"curl -sSk -H 'X-Nomad-Token: {token}' https://{machine.address}:4646/v1/client/fs"

    with concurrent.futures.ThreadPoolExecutor(64) as pool:
        readers = [pool.submit(read, machine, size, command) for machine in machines for size in SIZES for command in (
            f"nomad alloc fs {instance} alloc/{size}", f"{curl(machine)}/cat/{instance}?path=alloc/{size}")]
        # A command's output costs far more to decode, so it takes only the longest way.
        for size in 8_000_000, 1_000_000:
            command = f"nomad alloc exec -t=false {instance} head -c {size} /dev/zero"
            readers.append(pool.submit(read, machines[-1], size, command))

        # A followed file sends a heartbeat each second, so this connection is never idle.
        doomed = Host("doomed")
        doomed.run(f"{curl(server)}/stream/{instance}?path=alloc/{SIZES[-1]} >followed 2>&1 &")
        wait("the stream", lambda: (doomed.root / "followed").stat().st_size > SIZES[-1], 120)
        connections = f"ss -Htn dst {doomed.address} | wc -l"
        expect(server.run(connections), "1\n")
        doomed.run("ip address flush dev eth0")
        eventually(lambda: expect(server.run(connections), "0\n"), 100, 2)

        growth = [resident_megabytes(machine) - size for machine, size in zip(machines, before)]
        print("megabytes that the agents have grown by:", growth)
        expect([each.result() for each in readers if each.result()[2] is not True], [])
    # The task's host has been asked for 200 MB.
    expect(max(growth) < 60, True)
