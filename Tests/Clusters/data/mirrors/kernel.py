"""The guide's mirror on Debian's kernel, with the package's unit, Docker, the private network and the ingress."""
import functools
import http.client
import http.server
import itertools
import ssl
import threading
import time

from harness import acme, eventually, expect, expect_in, marks, sandbox, wait
from harness.current import Guest
from harness.host import Host, printed_tokens
from harness.images import Image
from harness.steps import passed
from network.private.site import install

from .site import outage

SHOP = """services:
  web:
    image: shop:1
    command: httpd -f -p 8000 -h /www
    init: true
    ports: ["8000:8000"]
    volumes: [orders:/data]
volumes:
  orders:
"""
# Emulated guests copy about a megabyte a second.
VOLUME = 'type = "host"\nname = "orders"\nplugin_id = "mkdir"\ncapacity_max = "320MiB"\n'
ORDER = """#!/bin/sh -e
echo "$QUERY_STRING" | dd of=/data/orders oflag=append conv=notrunc,fsync 2>/dev/null
printf 'Content-Type: text/plain\\r\\n\\r\\nsaved'
"""
ORDERS = "#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'; cat /data/orders\n"
FILES_PORT = 8070


def get(host, path):
    """None unless the ingress of that host answers with success."""
    connection = http.client.HTTPSConnection(host.address, timeout=5, context=ssl._create_unverified_context())
    try:
        connection.request("GET", path, headers={"Host": "shop.example.com"})
        answer = connection.getresponse()
        return answer.read().decode() if answer.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


class Shop:
    """Two guests run the application. The third server, which only votes, needs no kernel of its own."""

    def __init__(self, options):
        install(options.qemu)
        self.hosts = [Guest(f"host{number}", gigabytes=12) for number in (1, 2)]
        self.witness = Host("host3")
        self.load_images([
            Image("shop:1").add_text("/www/cgi-bin/order", ORDER).add_text("/www/cgi-bin/orders", ORDERS),
            *acme.images(options.traefik),
        ])
        first, second = self.hosts
        token = printed_tokens(first.run("nomadd init --bootstrap-expect 3 --client"))["s"]
        second.join(token, "--client")
        self.witness.join(token)
        first.await_cluster([first, second, self.witness], self.hosts)
        # No authority listens there, so the ingress keeps a certificate of its own.
        authority = f"-acme-server https://{sandbox.ADDRESS}:1"
        first.run(f"nomad ingress init -domain example.com -email a@example.com {authority}")
        first.run(f"mkdir shop; cat >shop/orders.volume.hcl <<'END'\n{VOLUME}END")
        first.run(f"cd shop; cat >compose.yaml <<'END'\n{SHOP}END\nnomad deploy")
        self.acknowledged, self.numbers, self.is_over = {}, itertools.count(), threading.Event()

    def load_images(self, images):
        for number, image in enumerate(images):
            sandbox.shell(f"tar -cC {image.root} -f {sandbox.HOME}/images/{number}.tar .")
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=f"{sandbox.HOME}/images")
        threading.Thread(target=http.server.HTTPServer(("", FILES_PORT), handler).serve_forever, daemon=True).start()
        for host, (number, image) in itertools.product(self.hosts, enumerate(images)):
            host.run(f"curl -fsS {sandbox.ADDRESS}:{FILES_PORT}/{number}.tar | docker import - {image.name}")

    def order(self, host):
        while not self.is_over.wait(0.2):
            number, start = next(self.numbers), time.monotonic()
            if get(host, f"/cgi-bin/order?{number}") == "saved":
                self.acknowledged[number] = (start, time.monotonic())

    def check(self, host):
        wanted = set(self.acknowledged)
        expect(wanted - set(map(int, wait("the orders", lambda: get(host, "/cgi-bin/orders"), 600, 1).split())), set())


@marks.root
@marks.manual
@marks.alone
@marks.peers("current_host", "qemu", "traefik", "lego")
@marks.lasts(20)
def test_mirror_on_debians_kernel(package, options):
    shop = Shop(options)
    witness = shop.witness
    for host in shop.hosts:
        threading.Thread(target=shop.order, args=(host,), daemon=True).start()
    expect_in(witness.run("nomad volume mirror shop"), "shop is mirrored")
    for _ in shop.hosts:
        node = witness.api("/v1/volumes?type=host")[0]["NodeID"]
        home, second = sorted(shop.hosts, key=lambda host: witness.api(f"/v1/node/{node}")["Name"] != host.name)
        # The copies travel between addresses of the private network, and none between those of the hosts.
        links = home.run("ss -Htn state established '( sport = :4700 or dport = :4700 )' | grep .")
        expect(home.address in links, False)
        witness.attempt(f"nomad operator raft transfer-leadership -peer-address {home.address}:4647")
        eventually(lambda: expect_in(witness.api("/v1/status/leader"), home.address))
        seconds = outage(shop.acknowledged, home.power_off)
        passed(f"from the loss of {home.name} to the next acknowledged order", f"{seconds:.1f} s")
        shop.check(second)
        home.power_on()
        home.run("systemctl start docker nomadd")
        eventually(lambda: expect_in(witness.run("nomad status"), "its volumes are mirrored on"), 600, 3)
    words = f"nomad volume move default--shop-orders {home.name}"
    passed("the stall of a switch", f"{outage(shop.acknowledged, lambda: witness.run(words)):.1f} s")
    shop.check(home)
    shop.is_over.set()
