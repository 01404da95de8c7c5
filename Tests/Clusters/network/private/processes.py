"""Tasks on the host's network, on two hosts without an engine."""
import re

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox

from .site import SERVE, Site, group, reached, routed

# Answers at each of the UDP ports that are its arguments. A datagram that names an address is first sent there, from
# the same socket, and the reply is passed on.
ECHO = """import select, socket, sys
sockets, callers = [socket.socket(type=socket.SOCK_DGRAM) for _ in sys.argv[1:]], {}
for each, port in zip(sockets, sys.argv[1:]):
    each.bind(("", int(port)))
while True:
    for each in select.select(sockets, [], [])[0]:
        text, sender = each.recvfrom(99)
        if text == b"ping":
            each.sendto(b"pong", sender)
        elif text == b"pong":
            each.sendto(text, callers[each])
        else:
            callers[each] = sender
            each.sendto(b"ping", (text.decode(), 7))
"""
# Its own port is always the same, so that the firewall sees one flow.
ASK = """import socket, sys
own = socket.socket(type=socket.SOCK_DGRAM)
own.bind(("", 9000))
own.connect((sys.argv[1], int(sys.argv[2])))
own.settimeout(1)
own.send(sys.argv[3].encode())
own.recv(99)
"""
PYTHON = "/usr/bin/python3 -S"

STEPS = Steps()


class BareSite(Site):
    def __init__(self):
        *self.hosts, self.stranger = routed("first", "second", "stranger")
        self.server = self.hosts[0]
        self.server.run("nomadd init --client")
        self.join()


def answers(host, address, port, text="ping"):
    return host.attempt(f"{PYTHON} - {address} {port} {text}", answer=ASK)[0] == 0


@STEPS.add
def udp_ports_that_the_job_does_not_name_are_private(site):
    (host, other), stranger = site.hosts, site.stranger
    echo = f"{PYTHON} {sandbox.HOME}/echo.py"
    with open(f"{sandbox.HOME}/echo.py", "w") as file:
        file.write(ECHO)
    stranger.run(f"setsid {echo} 7 </dev/null >/dev/null 2>&1 &")
    host.run(f"setsid sh -c '{SERVE} -p 2222; {echo} 123' </dev/null >/dev/null 2>&1 &")
    public = 'static = 8080\nhost_network = "public"'
    site.run("udp", [group("echo", public, driver="raw_exec", script=f"{echo} 2222 62000 8080")], "system")
    for port in (8080, 123):
        eventually(lambda: expect(answers(stranger, host.address, port), True))
    for port in (62000, 2222):
        eventually(lambda: expect(answers(stranger, host.address, port), False))
        # This goes through the tunnel to the task, and from there to the stranger and back.
        eventually(lambda: expect(answers(other, site.address(host), port, stranger.address), True))
    for port in (8080, 123):
        eventually(lambda: expect(answers(stranger, host.address, port), True))
    daemon = {f"{host.address}:2222"}
    eventually(lambda: expect(reached(stranger, daemon), daemon))
    expect(reached(other, {f"{site.address(host)}:2222"}), set())


@STEPS.add
def an_excluded_host_is_out_after_the_printed_command(site):
    printed = site.server.run("nomadd rotate-ca --yes --without second").partition("are excluded")[2]
    expect_in(site.server.run("ip link"), "nomad-wg")
    key = re.search(r"second .* ([0-9a-f]{16}) ", printed)[1]
    site.server.ask(re.search("nomad var put .*", printed)[0].replace("KEY", key))
    eventually(lambda: expect("nomad-wg" in site.server.run("ip link"), False))


@marks.root
def test_processes(package):
    in_turn(STEPS, BareSite())
