"""The application of the drill. Each request writes to PostgreSQL, Redis and the disk, and fetches an asset."""
import contextlib
import http.server
import os
import pathlib
import socket
import struct
import sys
import urllib.request


def write_to_database(host):
    def message(kind, body):
        return kind + struct.pack("!I", len(body) + 4) + body

    with socket.create_connection((host, 5432), 5) as connection:
        connection.sendall(message(b"", b"\0\3\0\0user\0shop\0database\0postgres\0\0"))
        answer = connection.recv(4096)
        connection.sendall(message(b"p", os.environ.get("PASSWORD", "").encode() + b"\0")
                           + message(b"Q", b"insert into orders values (1)\0") + message(b"X", b""))
        while b"INSERT 0 1" not in answer:
            more = connection.recv(4096)
            answer += more
            if not more or b"\0M" in answer and (b"SERROR" in answer or b"SFATAL" in answer):
                raise OSError(answer.rpartition(b"\0M")[2].partition(b"\0")[0].decode(errors="replace"))


def write_to_cache(host):
    with socket.create_connection((host, 6379), 5) as connection:
        connection.sendall(b"INCR visits\r\n")
        if not (answer := connection.recv(4096)).startswith(b":"):
            raise OSError(answer.decode())


def fetch_asset(host):
    urllib.request.urlopen(f"http://{host}:8000/busybox", timeout=5).close()


def write_to_disk(_):
    if os.path.exists("local/bug"):
        raise OSError("a bug in the application")
    with open("local/receipts", "ab") as file:
        file.write(bytes(4096))


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        problem = ""
        try:
            for step in (write_to_disk, write_to_database, write_to_cache, fetch_asset):
                step(sys.argv[1])
        except OSError as error:
            problem = f"{step.__name__}: {error}"
            print(problem, file=sys.stderr, flush=True)
        # A caller that has run out of patience is gone.
        with contextlib.suppress(ConnectionError):
            self.send_response(500 if problem else 200)
            self.end_headers()

    def log_message(self, *_):
        """Only problems are logged."""


if __name__ == "__main__":
    if pathlib.Path("local/crash").exists():
        sys.exit(3)
    http.server.ThreadingHTTPServer(("", int(os.environ["NOMAD_PORT_http"])), Handler).serve_forever()
