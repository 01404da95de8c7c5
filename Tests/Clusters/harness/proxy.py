"""An HTTP proxy behind which every name is this machine."""
import contextlib
import socket
import threading
import urllib.parse


class Proxy:
    """It listens at `address`, and keeps the head of each request in `heads`."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.heads = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            threading.Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, caller):
        # Either side may hang up at any time.
        with caller, contextlib.suppress(OSError), caller.makefile("rb") as stream:
            head = b""
            while (line := stream.readline()).strip():
                head += line
            if not head:
                return
            self.heads.append(head.decode())
            method, target = head.decode().split()[:2]
            port = urllib.parse.urlsplit(f"//{target}" if method == "CONNECT" else target).port
            with socket.create_connection(("127.0.0.1", port)) as peer:
                if method == "CONNECT":
                    caller.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
                else:
                    peer.sendall(head + b"\r\n")
                answers = threading.Thread(target=copy, args=[peer.recv, caller], daemon=True)
                answers.start()
                copy(stream.read1, peer)
                answers.join()


def copy(read, target):
    with contextlib.suppress(OSError):
        while data := read(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
