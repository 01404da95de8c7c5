"""The guide's mirror on Debian's kernel, with the package's unit, Docker, the private network and the ingress."""
import concurrent.futures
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

from .site import await_write, outage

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
    """Two guests run the application. The servers are not emulated, because busy guests would lose their quorum."""

    def __init__(self, options):
        install(options.qemu)
        self.hosts = [Guest(f"host{number}", gigabytes=12) for number in (1, 2)]
        servers = [Host(f"server{number}") for number in (1, 2, 3)]
        self.server = servers[0]
        self.load_images([
            Image("shop:1").add_text("/www/cgi-bin/order", ORDER).add_text("/www/cgi-bin/orders", ORDERS),
            *acme.images(options.traefik),
        ])
        first = self.server
        token = printed_tokens(first.run("nomadd init --bootstrap-expect 3"))["s"]
        for server in servers[1:]:
            server.join(token)
        for host in self.hosts:
            host.join(first.token("client"))
        first.await_cluster(servers, self.hosts)
        # No authority listens there, so the ingress keeps a certificate of its own.
        authority = f"-acme-server https://{sandbox.ADDRESS}:1"
        first.run(f"nomad ingress init -domain example.com -email a@example.com {authority}")
        first.run(f"mkdir shop; cat >shop/orders.volume.hcl <<'END'\n{VOLUME}END")
        # The command does not wait as long as an emulated proxy needs to start.
        first.run(f"cd shop; cat >compose.yaml <<'END'\n{SHOP}END\nnomad deploy -detach -host shop.example.com")
        self.acknowledged, self.numbers, self.is_over = {}, itertools.count(), threading.Event()

    def load_images(self, images):
        for number, image in enumerate(images):
            sandbox.shell(f"tar -cC {image.root} -f {sandbox.HOME}/images/{number}.tar .")
        handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=f"{sandbox.HOME}/images")
        files = http.server.ThreadingHTTPServer(("", FILES_PORT), handler)
        threading.Thread(target=files.serve_forever, daemon=True).start()
        script = "\n".join(f"curl -fsS {sandbox.ADDRESS}:{FILES_PORT}/{number}.tar | docker import - {image.name}"
                           for number, image in enumerate(images))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.run(script), self.hosts))

    def order(self, host):
        while not self.is_over.wait(0.2):
            number, start = next(self.numbers), time.monotonic()
            if get(host, f"/cgi-bin/order?{number}") == "saved":
                self.acknowledged[number] = (start, time.monotonic())

    def await_mirror(self):
        eventually(lambda: expect_in(self.server.run("nomad status"), "its volumes are mirrored on"), 900, 3)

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
    server = shop.server
    for host in shop.hosts:
        threading.Thread(target=shop.order, args=(host,), daemon=True).start()
    await_write(shop.acknowledged)
    server.run("nomad volume mirror -detach shop")
    shop.await_mirror()
    node = server.api("/v1/volumes?type=host")[0]["NodeID"]
    home, second = sorted(shop.hosts, key=lambda host: server.api(f"/v1/node/{node}")["Name"] != host.name)
    # The copies travel between addresses of the private network, and none between those of the hosts.
    links = home.run("ss -Htn state established '( sport = :4700 or dport = :4700 )' | grep .")
    expect(home.address in links, False)
    seconds = outage(shop.acknowledged, home.power_off)
    shop.check(second)
    passed(f"from the loss of {home.name} to the next acknowledged order", f"{seconds:.1f} s")
    home.power_on()
    home.run("systemctl start docker nomadd")
    shop.await_mirror()
    seconds = outage(shop.acknowledged, lambda: server.run(f"nomad volume move default--shop-orders {home.name}"))
    shop.check(home)
    passed("the stall of a switch", f"{seconds:.1f} s")
    shop.is_over.set()
