"""A reverse proxy, as people put in front of the page. It passes on WebSockets."""
import contextlib
import socket
import threading


def start(address, port, route):
    """`route` turns the path of a request into the address of an agent and the path for it."""
    listener = socket.create_server((address, port))

    def accept():
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0], route), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def serve(client, route):
    with client, contextlib.suppress(OSError, ValueError):
        file = client.makefile("rb")
        method, path, version = file.readline().decode().split()
        lines = list(iter(lambda: file.readline().rstrip(), b""))
        address, path = route(path)
        if b"upgrade: websocket" not in map(bytes.lower, lines):
            # The next request may be for another agent.
            lines = [line for line in lines if not line.lower().startswith(b"connection:")] + [b"Connection: close"]
        with socket.create_connection((address, 4646)) as agent:
            agent.sendall(b"\r\n".join([f"{method} {path} {version}".encode(), *lines, b"", b""]))
            threading.Thread(target=pump, args=(file.read1, agent), daemon=True).start()
            pump(agent.recv, client)


def pump(read, sink):
    with contextlib.suppress(OSError, ValueError):
        while data := read(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
