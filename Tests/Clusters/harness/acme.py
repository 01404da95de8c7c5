"""Pebble, which is a real ACME server, with its name server; and the images of the ingress, made from real programs."""
import base64
import http.server
import json
import os
import pathlib
import socket
import ssl
import subprocess
import threading

from . import peers, sandbox
from .agent import fetch
from .expectations import eventually
from .images import Image

# The names that the ingress asks for. The tests fill them with programs of the same minor versions.
TRAEFIK_IMAGE, LEGO_IMAGE = subprocess.check_output([sandbox.ROOT / "scripts/release.sh", "images"], text=True).split()
DNS_PASSWORD = 'a "secret" $word'
# Lets a test hold an order at its start, by creating the file `hold` in the allocation's directory.
HOLDING_LEGO = '#!/bin/sh\nwhile [ -e /alloc/hold ]; do sleep 0.2; done\nexec /usr/bin/lego "$@"\n'


def set_record(kind, **record):
    fetch(f"http://127.0.0.1:8055/{kind}", record)


class DNSProvider(http.server.BaseHTTPRequestHandler):
    """The API that lego's provider `httpreq` calls. Like some real ones, it quotes wrong credentials in its error."""

    def do_POST(self):
        record = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        credentials = base64.b64decode(self.headers["Authorization"].split()[1])
        is_allowed = credentials.decode() == f"lego:{DNS_PASSWORD}"
        if is_allowed:
            set_record("set-txt" if self.path == "/present" else "clear-txt", host=record["fqdn"],
                       value=record["value"])
        self.send_response(200 if is_allowed else 403)
        self.end_headers()
        self.wfile.write(credentials)

    def log_message(self, *_):
        pass


class Pebble:
    """Needs a machine in the sandbox. Names resolve to `address`, unless `set_record` says otherwise."""
    resolver = f"{sandbox.ADDRESS}:8053"
    provider = f"http://{sandbox.ADDRESS}:8056"

    def __init__(self, address, blocked=("blocked.example.com",)):
        base = f"{sandbox.HOME}/pebble"
        sandbox.shell(f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble "
                      f"-addext subjectAltName=IP:{sandbox.ADDRESS} -keyout {base}.key -out {base}.pem 2>&1")
        pathlib.Path(f"{base}.json").write_text(json.dumps({"pebble": {
            "listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": f"{base}.pem",
            "privateKey": f"{base}.key", "httpPort": 80, "tlsPort": 443, "domainBlocklist": blocked}}))
        subprocess.Popen(["pebble-challtestsrv", "-defaultIPv4", address, "-defaultIPv6=", "-http01=", "-https01=",
                          "-tlsalpn01="], **sandbox.log("names"))
        settings = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0", "PEBBLE_WFE_NONCEREJECT": "0"}
        subprocess.Popen(["pebble", "-config", f"{base}.json", "-dnsserver", self.resolver], env=os.environ | settings,
                         **sandbox.log("pebble"))
        threading.Thread(target=http.server.HTTPServer(("", 8056), DNSProvider).serve_forever, daemon=True).start()
        # Both programs open their ports in any order.
        for port in (8053, 8055, 14000):
            eventually(lambda: socket.create_connection((sandbox.ADDRESS, port), 20).close())
        context = ssl.create_default_context(cafile=f"{base}.pem")
        # The root of the issued certificates in PEM, and the options of `nomad ingress init` for this server.
        self.root = eventually(lambda: fetch(f"https://{sandbox.ADDRESS}:15000/roots/0", context=context))
        self.options = f"-acme-server https://{sandbox.ADDRESS}:14000/dir -acme-ca {base}.pem"

    @property
    def orders(self):
        """How many orders were asked for, including refused ones."""
        return pathlib.Path(sandbox.HOME, "pebble.log").read_text().count("POST /order-plz")


def install_cli(programs):
    """Puts `nomad` where `exec` tasks find it. Call it before the first `Host` is made."""
    # A debug build needs Swift's libraries, and also looks for them beside itself.
    sandbox.shell(f"""mount -t tmpfs -o mode=755 cli /usr/local/sbin
        cp {programs}/nomad $(ldd {programs}/nomad | grep -o '/[^ ]*/swift/[^ ]*') /usr/local/sbin""")


def images(traefik):
    """Those of the ingress, for `images.start_docker`. The test needs the peer `lego` too."""
    return [Image(TRAEFIK_IMAGE).add_program(traefik), Image(LEGO_IMAGE).add_program(peers.path("lego"))]


def start_docker(host, traefik):
    """Starts Docker on a `Host`, with the images of Traefik and lego under their makers' names and paths."""
    root = pathlib.Path(sandbox.HOME, "image")
    if not root.exists():
        sandbox.make_image()
        lego = peers.path("lego")
        sandbox.shell(f"install -D {lego} {root}/usr/bin/lego; cp --parents $(ldd {lego} | grep -o '/[^ ]*') {root}")
        wrapper = root / "usr/local/bin/lego"
        wrapper.parent.mkdir(parents=True)
        wrapper.write_text(HOLDING_LEGO)
        wrapper.chmod(0o755)
        # A host has its own /root, where Traefik may be installed.
        sandbox.shell(f"""install -D {traefik} {sandbox.HOME}/traefik/usr/local/bin/traefik
            cp --parents /lib64/ld-linux-*.so.* {sandbox.HOME}/traefik""")
    host.run("setsid dockerd --storage-driver vfs </dev/null >dockerd.log 2>&1 &")
    eventually(lambda: host.run("docker version"), 180, 1)
    host.run(f"""tar -cC {root} . | docker import - {LEGO_IMAGE}
        tar -cC {sandbox.HOME}/traefik . | docker import - {TRAEFIK_IMAGE}""")
