"""A stand-in on the engine's socket: it records requests, and answers them or forwards them."""
import base64
import contextlib
import functools
import json
import re
import socket
import threading
import urllib.parse


def spawn(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


def route(line):
    """Method and path, without the API's version, the container and the query."""
    return re.sub(r"/v1\.41|CONTAINER\d?|DIGEST|[0-9a-f]{64}|\?.*", "", urllib.parse.unquote(line))


def credentials(headers):
    return json.loads(base64.urlsafe_b64decode(headers.get("X-Registry-Auth", "")) or "{}")


@functools.cache
def description(path):
    """The real engine's whole answer about itself. Podman runs several programs for it, and every agent asks."""
    with socket.socket(socket.AF_UNIX) as real:
        real.connect("/run/docker.sock")
        real.sendall(f"GET {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n".encode())
        return b"".join(iter(lambda: real.recv(65536), b""))


class Request:
    def __init__(self, connection):
        self.connection, self.stream = connection, connection.makefile("rb")
        self.line = self.stream.readline().decode().split(" HTTP/")[0]
        self.headers = {}
        while line := self.stream.readline().decode().strip():
            name, _, self.headers[name] = line.partition(": ")
        self.body = self.stream.read(int(self.headers.pop("Content-Length", 0)))

    def encode(self):
        headers = [f"{name}: {value}" for name, value in {**self.headers, "Content-Length": len(self.body)}.items()]
        return "\r\n".join([f"{self.line} HTTP/1.1", *headers, "", ""]).encode() + self.body


class Engine:
    """`answer` gets each request. It returns a status and a body, or None to use the real engine's response."""

    def __init__(self, path):
        self.path, self.requests, self.is_up = path, [], True
        self.answer = lambda request: None
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(path)
        self.listener.listen(100)
        spawn(self.accept)

    def accept(self):
        while True:
            spawn(self.serve, self.listener.accept()[0])

    def cut(self, word=""):
        for request in self.requests:
            if word in request.line:
                with contextlib.suppress(OSError):
                    request.connection.shutdown(socket.SHUT_RDWR)

    def serve(self, connection):
        # Either side may hang up at any time.
        with connection, contextlib.suppress(OSError):
            request = Request(connection)
            with request.stream:
                if self.is_up:
                    self.requests.append(request)
                    self.reply(request)

    def reply(self, request):
        if answer := self.answer(request):
            status, text = answer
            body = (json.dumps({"message": text}) if status >= 400 else text).encode()
            head = f"HTTP/1.1 {status} -\r\nContent-Length: {len(body)}\r\n\r\n"
            return request.connection.sendall(head.encode() + body)
        if route(request.line) in ("GET /info", "GET /version"):
            return request.connection.sendall(description(request.line.split()[1]))
        with socket.socket(socket.AF_UNIX) as real:
            real.connect("/run/docker.sock")
            real.sendall(request.encode())
            output = spawn(copy, real.recv, request.connection)
            copy(request.stream.read1, real)
            output.join()


def copy(read, target):
    with contextlib.suppress(OSError):
        while data := read(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
