"""What the tutorial's reader has: three hosts, and an internet with DNS, a CA, a receiver of messages and visitors."""
import http.client
import http.server
import pathlib
import shutil
import socket
import ssl
import threading
import time

from harness import Failure, acme, expect, sandbox
from harness.host import Host, prepare
from harness.images import Image, start_docker

NAME = "shop.example.com"
TRUST_STORE = pathlib.Path("/etc/ssl/certs/ca-certificates.crt")
# Like the official image, this gives the directory to an ordinary user, and trusts only local connections.
POSTGRES = """#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then chown postgres $PGDATA; chmod 700 $PGDATA; exec su -m postgres -c /bin/database; fi
if [ ! -e $PGDATA/PG_VERSION ]; then
  echo "${POSTGRES_PASSWORD:?}" >/tmp/password
  initdb -N --pwfile /tmp/password
  echo host all all all scram-sha-256 >>$PGDATA/pg_hba.conf
fi
exec postgres -h '*'
"""
# The only settings that the reader does not have: a shorter wait for notifications, and a known CPU speed.
SETTINGS = """server {
  alerts {
    delay         = "4s"
    resolve_delay = "4s"
  }
}
client { cpu_total_compute = 4000 }
"""


def postgres_image(options):
    postgres = Image("postgres:18.6", 'CMD ["/bin/database"]', "VOLUME /var/lib/postgresql")
    postgres.add_text("/bin/database", POSTGRES)
    postgres.add_text("/etc/passwd", "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n")
    prefix = pathlib.Path(options.postgres).parents[1]
    for program in ("postgres", "initdb", "psql", "pg_dump", "pg_isready"):
        postgres.add_program(f"{prefix}/bin/{program}")
    shutil.copytree(prefix / "share", postgres.place(prefix / "share"), symlinks=True)
    for module in ("plpgsql", "dict_snowball"):
        shutil.copy(f"{prefix}/lib/{module}.so", postgres.place(f"{prefix}/lib"))
    return postgres


def images(options):
    return [
        postgres_image(options), Image("oven/bun:1.3.11").add_program(options.bun),
        *acme.images(options.traefik),
    ]


def make_hosts(options, count=3, kind=Host):
    prepare(options.bin)
    pathlib.Path("/etc/resolv.conf").unlink(missing_ok=True)
    pathlib.Path("/etc/resolv.conf").write_text(f"nameserver {sandbox.ADDRESS}\n")
    acme.install_cli(options.bin)
    hosts = [kind(f"host{number}") for number in range(1, count + 1)]
    for host in hosts:
        (host.config / "test.hcl").write_text(SETTINGS)
        host.run(f"ip route add default via {sandbox.ADDRESS}")
    start_docker(hosts, images(options))
    return hosts


def start_ca(hosts):
    """Points `NAME` at the hosts, and makes Pebble the only CA that they trust. Other names point elsewhere."""
    pebble = acme.Pebble(sandbox.ADDRESS)
    acme.set_record("add-a", host=NAME, addresses=[host.address for host in hosts])
    with open("/etc/hosts", "a") as file:
        file.writelines(f"{host.address} {NAME}\n" for host in hosts)
    TRUST_STORE.write_text(pebble.root)
    return pebble


def get(context, address, path):
    """Fails unless the application answers at this address. Returns the body and the certificate's serial number."""
    connection = http.client.HTTPConnection(NAME)
    try:
        connection.sock = context.wrap_socket(socket.create_connection((address, 443), 60), server_hostname=NAME)
        serial = connection.sock.getpeercert()["serialNumber"]
        connection.request("GET", path)
        response = connection.getresponse()
        expect((address, response.status), (address, 200))
        return response.read(), serial
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{address}: {error!r}") from error
    finally:
        connection.close()


def check_health(context, address):
    """Returns the serial number of the certificate."""
    body, serial = get(context, address, "/health")
    expect((address, body), (address, b"ok\n"))
    return serial


class Visitor:
    """Asks every host again and again while it is entered, at a path that uses the database and counts no visit."""

    def __init__(self, hosts):
        self.hosts, self.count, self.failures = hosts, 0, []
        self.context = ssl.create_default_context(cafile=TRUST_STORE)
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.keep_visiting, daemon=True)

    def visit(self):
        """Returns the serial numbers of the certificates that the hosts have."""
        self.count += len(self.hosts)
        return {check_health(self.context, host.address) for host in self.hosts}

    def keep_visiting(self):
        while not self.ended.wait(0.2):
            try:
                self.visit()
            except Failure as failure:
                self.failures.append(f"{time.strftime('%T')} {failure}")

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, error, *_):
        self.ended.set()
        self.thread.join()
        if not error:
            expect(self.failures, [])


class Phone(http.server.BaseHTTPRequestHandler):
    """Keeps the messages that are posted to `URL`."""
    URL = f"http://{sandbox.ADDRESS}:8080"
    messages = []

    @classmethod
    def start(cls):
        threading.Thread(target=http.server.ThreadingHTTPServer(("", 8080), cls).serve_forever, daemon=True).start()

    def do_POST(self):
        self.messages.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response_only(200)
        self.end_headers()
