"""Prints what a client's files and the command get of a link with 100 ms and 100 Mbit/s, beside plain TCP."""
import contextlib
import os
import queue
import socket
import threading
import time

from harness import Agent, eventually, expect, marks
from monitoring.page.cluster import NODE, SERVER

DELAY, BYTES_A_SECOND, FILE_BYTES = 0.05, 12_500_000, 100 << 20
JOB = {"Job": {"ID": "idle", "TaskGroups": [{"Name": "idle", "Tasks": [
    {"Name": "idle", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["999"]}}]}]}}


def start(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class FarLink:
    """Relays connections from one address to another, with the delay and the rate."""

    def __init__(self, near, far):
        self.connections = 0
        start(self.accept, socket.create_server(near), far)

    def accept(self, listener, far):
        while True:
            ends = [listener.accept()[0], socket.create_connection(far)]
            self.connections += 1
            for source, target in (ends, ends[::-1]):
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                under_way = queue.SimpleQueue()
                start(self.send, source, under_way)
                start(self.deliver, under_way, target)

    @staticmethod
    def send(source, under_way):
        free = 0
        with contextlib.suppress(ConnectionError):
            while data := source.recv(1 << 16):
                free = max(free, time.monotonic()) + len(data) / BYTES_A_SECOND
                under_way.put((free + DELAY, data))
                time.sleep(max(0, free - DELAY - time.monotonic()))
        under_way.put((0, b""))

    @staticmethod
    def deliver(under_way, target):
        # Either side may hang up at any time.
        with contextlib.suppress(OSError):
            while (packet := under_way.get())[1]:
                time.sleep(max(0, packet[0] - time.monotonic()))
                target.sendall(packet[1])
            target.shutdown(socket.SHUT_WR)


def plain_seconds():
    source = socket.create_server(("127.0.0.1", 0))
    FarLink(("127.0.0.9", 9000), source.getsockname())
    start(lambda: source.accept()[0].sendall(bytes(FILE_BYTES)))
    began, left = time.monotonic(), FILE_BYTES
    with socket.create_connection(("127.0.0.9", 9000)) as reader:
        while left:
            left -= len(reader.recv(1 << 20))
    return time.monotonic() - began


@marks.measures
@marks.lasts(1)
def test_far_link(options):
    nomadd, nomad = [f"{options.bin}/nomadd"], f"{options.bin}/nomad"
    server = Agent(nomadd, "server", "127.0.0.1", SERVER % (1, "") + 'advertise { rpc = "127.0.0.9:4647" }').start()
    FarLink(("127.0.0.9", 4647), ("127.0.0.1", 4647))
    settings = NODE.replace('"127.0.0.1:4647", "127.0.0.2:4647", "127.0.0.3:4647"', '"127.0.0.9:4647"')
    client = Agent(nomadd, "client", "127.0.0.4", settings % (1000, 1000)).start()
    eventually(lambda: server.ask("jobs", JOB))
    eventually(lambda: expect([each["ClientStatus"] for each in server.ask("allocations")], ["running"]))
    allocation = server.ask("allocations")[0]["ID"]
    content = os.urandom(FILE_BYTES)
    (client.data / "alloc" / allocation / "alloc/data/file").write_bytes(content)

    began = time.monotonic()
    # The command would go to the client itself.
    read = server.request(f"/v1/client/fs/cat/{allocation}?path=alloc/data/file", timeout=120)[2]
    seconds = time.monotonic() - began
    expect((read == content, seconds > FILE_BYTES / BYTES_A_SECOND), (True, True))
    print(f"a file, as a share of plain TCP: {plain_seconds() / seconds:.2f}")

    link = FarLink(("127.0.0.9", 4646), ("127.0.0.1", 4646))
    began = time.monotonic()
    server.run(nomad, ["job", "status", "-address", "http://127.0.0.9:4646", "idle"])
    print(f"round trips of `job status`, after its connection: {(time.monotonic() - began) / DELAY / 2:.0f}")
    expect(link.connections, 1)
