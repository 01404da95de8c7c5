"""Stand-ins for two registries, from which the real engines pull, and credential helpers for the private one.

Every repository has busybox with the file /origin, which holds the repository's name and its edition. Those below
`stalled/` send their layer only when `Registry.resumption` is set.
"""
import base64
import gzip
import hashlib
import http.server
import io
import json
import platform
import tarfile
import threading

ADDRESS, PRIVATE = "127.0.0.1:5000", "127.0.0.1:5001"
USER, PASSWORD = "reader", "right"
LOGIN = "Basic " + base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
REFUSAL = 401, "application/json", b'{"errors": [{"code": "UNAUTHORIZED", "message": "wrong login"}]}'


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


class Registry:
    # It makes up an image for every other repository.
    absent = ()

    def __init__(self, home, address="127.0.0.1"):
        self.home, self.blobs, self.editions = home, {}, {}
        self.resumption = threading.Event()
        self.gates, self.large = {}, {}
        registry = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def handle(self):
                # The engines try TLS first. Podman 5.8.2 goes on without it only if the answer to that is HTTP.
                if self.rfile.peek(1)[:1] == b"\x16":
                    self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
                else:
                    super().handle()

            def do_GET(self):
                is_allowed = self.headers["Host"] != f"{address}:5001" or self.headers["Authorization"] == LOGIN
                status, kind, data = registry.answer(self.path) if is_allowed else REFUSAL
                self.send_response(status)
                for header in (("Content-Type", kind), ("Content-Length", len(data)),
                               ("Docker-Distribution-API-Version", "registry/2.0"),
                               ("Docker-Content-Digest", digest(data)), ("WWW-Authenticate", 'Basic realm="test"')):
                    self.send_header(*header)
                self.end_headers()
                if self.command == "GET":
                    self.wfile.write(data)

            do_HEAD = do_GET

            def log_message(self, *arguments):
                pass

        for port in (5000, 5001):
            server = http.server.ThreadingHTTPServer((address, port), Handler)
            # An engine may hang up at any time.
            server.handle_error = lambda *_: None
            threading.Thread(target=server.serve_forever, daemon=True).start()
        answer = json.dumps({"Username": USER, "Secret": PASSWORD})
        for name, script in (("ours", f"echo '{answer}'"), ("broken", "echo locked; exit 1")):
            helper = home / f"bin/docker-credential-{name}"
            helper.write_text(f"#!/bin/sh\n{script}\n")
            helper.chmod(0o755)
        (home / "logins.json").write_text("{}")

    def hold(self, repository):
        """The repository sends its layer only when the returned event is set."""
        return self.gates.setdefault(repository, threading.Event())

    def add_folder(self, repository, folder, **settings):
        """Makes an image of these files. `settings` are those of its configuration, such as Cmd."""
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add(folder, ".")
        self.large[repository] = self.publish(archive, 0, settings)

    def answer(self, path):
        if path == "/v2/":
            return 200, "application/json", b"{}"
        repository, kind, name = path.removeprefix("/v2/").rsplit("/", 2)
        if repository in self.absent:
            return 404, "text/plain", b""
        if kind == "manifests":
            return 200, MANIFEST, self.blobs.get(name) or self.large.get(repository) or self.manifest(repository)
        if repository.startswith("stalled/"):
            self.resumption.wait()
        if repository in self.gates:
            self.gates[repository].wait()
        return (200, "application/octet-stream", self.blobs[name]) if name in self.blobs else (404, "text/plain", b"")

    def manifest(self, repository):
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add(f"{self.home}/image/bin", "bin", recursive=False)
            for name in ("busybox", "sh", "cat"):
                tar.add(f"{self.home}/image/bin/{name}", f"bin/{name}")
            origin = f"{repository} {self.editions.get(repository, 1)}\n".encode()
            entry = tarfile.TarInfo("origin")
            entry.size = len(origin)
            tar.addfile(entry, io.BytesIO(origin))
        return self.publish(archive, 1, {})

    def publish(self, archive, compression, settings):
        architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
        config = json.dumps({"architecture": architecture, "os": "linux", "config": settings,
                             "rootfs": {"type": "layers", "diff_ids": [digest(archive.getvalue())]}}).encode()
        layer = gzip.compress(archive.getvalue(), compression, mtime=0)
        return self.blobs[self.store("", json.dumps({
            "schemaVersion": 2, "mediaType": MANIFEST,
            "config": self.store("application/vnd.docker.container.image.v1+json", config),
            "layers": [self.store("application/vnd.docker.image.rootfs.diff.tar.gzip", layer)]}).encode())["digest"]]

    def store(self, kind, data):
        self.blobs[digest(data)] = data
        return {"mediaType": kind, "size": len(data), "digest": digest(data)}
