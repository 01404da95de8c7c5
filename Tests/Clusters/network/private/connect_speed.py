"""An upstream that the kernel serves, beside one through two sidecars. Run it with -s on an idle machine."""
import json
import os
import pathlib
import shutil
import statistics

from harness import eventually, expect, marks, sandbox
from harness.consul import Consul

from .site import routed

# Both ends cost little, so that the way between them shows.
SERVER = """import socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
while True:
    with listener.accept()[0] as link:
        if link.recv(999):
            link.sendall(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + sys.argv[2].encode())
"""
# Prints the requests per second. Each has a new connection, and its answer is checked.
CLIENT = """import socket, sys, time
start, count = time.perf_counter(), 0
while time.perf_counter() < start + 1:
    count += 1
    with socket.create_connection(("127.0.0.1", int(sys.argv[1])), 20) as link:
        link.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
        assert link.recv(999).endswith(sys.argv[2].encode())
print(count / (time.perf_counter() - start))
"""
JOB = """job "{name}" {{
  constraint {{
    attribute = "${{node.unique.name}}"
    value     = "{host}"
  }}
  group "main" {{
    network {{ mode = "bridge" }}
    service {{
      name = "{name}"
      port = "9001"
      {connect}
    }}
    task "main" {{
      driver = "raw_exec"
      config {{
        command = "/usr/bin/python3"
        args    = ["{home}/server.py", "9001", "{name}"]
      }}
    }}
  }}
}}
"""
# The port of each destination, at the caller.
PORTS = {"near": 8001, "far": 8002}


def run(server, name, host, upstreams=None):
    """Returns the PID of the job's task. Without `upstreams` the job does not use Connect."""
    blocks = "".join(f'upstreams {{\ndestination_name = "{each}"\nlocal_bind_port = {PORTS[each]}\n}}\n'
                     for each in upstreams or [])
    connect = "" if upstreams is None else f"connect {{\nsidecar_service {{\nproxy {{\n{blocks}}}\n}}\n}}"
    server.run("nomad job run -detach -", answer=JOB.format(
        name=name, host=host.name, connect=connect, home=sandbox.HOME))
    eventually(lambda: expect(server.running(name), 1), 120)
    return next(pid for pid, line in sandbox.processes().items()
                if line.split() == ["/usr/bin/python3", f"{sandbox.HOME}/server.py", "9001", name])


def start_sidecars(options, caller, destinations):
    """They get the shorter way: the hosts' own network, without a bridge and without WireGuard."""
    Consul(options.consul, {"connect": {"enabled": True}, "client_addr": "0.0.0.0"})
    # Each host has a home directory of its own, which hides the user's cache.
    program = shutil.copy(options.consul, f"{sandbox.HOME}/consul-program")
    proxy = f"setsid {program} connect proxy -http-addr {sandbox.ADDRESS}:8500 -log-level err"
    quietly = "</dev/null >>sidecars.log 2>&1 &"
    for name, host in destinations.items():
        host.run(f"""setsid python3 {sandbox.HOME}/server.py 9002 {name} {quietly}
            {proxy} -service {name} -service-addr 127.0.0.1:9002 -listen {host.address}:21000 -register {quietly}""")
    caller.run(f"{proxy} -service web {' '.join(f'-upstream {name}:{port}' for name, port in PORTS.items())} {quietly}")


@marks.root
@marks.manual
@marks.peers("consul")
def test_upstream_speed(package, options):
    pathlib.Path(sandbox.HOME, "server.py").write_text(SERVER)
    first, second = hosts = routed("first", "second")
    first.run("nomadd init --client")
    second.join(first.token("client"))
    first.await_cluster([first], hosts)
    destinations = {"near": first, "far": second}
    for name, host in destinations.items():
        run(first, name, host, [])

    def rate(place, name):
        return float(first.run(f"{place} python3 - {PORTS[name]} {name}", answer=CLIENT))

    def lasting_processes():
        """Those that are seen before and after a command, which leaves out the agents' short calls of tools."""
        before = sandbox.processes()
        first.run("nomad status; sleep 2")
        return before.keys() & sandbox.processes().keys()

    counts = [len(lasting_processes())]
    run(first, "plain", first)
    counts.append(len(lasting_processes()))
    task = run(first, "web", first, PORTS)
    in_group = f"nsenter -n -t {task}"
    for name in PORTS:
        eventually(lambda: rate(in_group, name), 120, 1)
    lasting = lasting_processes()
    added = [counts[1] - counts[0], len(lasting) - counts[1]]
    print(f"a job adds {added[0]} processes without Connect, and {added[1]} with two upstreams")
    expect(added[1], added[0])
    expect([pid for pid in lasting if os.readlink(f"/proc/{pid}/ns/net") == os.readlink(f"/proc/{task}/ns/net")],
           [task])

    start_sidecars(options, first, destinations)
    tunnel = json.loads(first.run("ip -d -j link show nomad-wg"))[0]["linkinfo"]["info_kind"]
    print("WireGuard runs in " + ("the kernel" if tunnel == "wireguard" else "a process, wireguard-go"))
    ratios = []
    for name, title in (("near", "on one host"), ("far", "across two hosts")):
        eventually(lambda: rate("", name), 120, 1)
        rates = [(round(rate(in_group, name)), round(rate("", name))) for _ in range(7)]
        ratios.append(statistics.median(kernel / sidecars for kernel, sidecars in rates))
        print(f"{title}, requests per second by the kernel and by sidecars: {rates}; median ratio {ratios[-1]:.1f}")
    expect(min(ratios) >= 3, True)
