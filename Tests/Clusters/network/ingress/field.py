"""Steps for what real sites meet. Like those of `steps`, each returns how many orders it should have caused."""
import concurrent.futures
import contextlib
import http.client
import http.server
import socket
import ssl
import threading
import time

from harness import acme, eventually, expect, expect_in, sandbox

from .site import CHECK, PATIENCE, service, tags

FILES = "files.example.com"
VISITOR = {"X-Forwarded-For": "203.0.113.7", "X-Forwarded-Proto": "https"}
ECHO = """#!/bin/sh
size=$(head -c "${CONTENT_LENGTH:-0}" | wc -c)
printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$size bytes by $HTTP_X_FORWARDED_PROTO from $HTTP_X_FORWARDED_FOR"
"""


def behind_proxy(site):
    """A proxy in front that speaks only HTTPS to the ingress gets a certificate, and only its headers are believed."""
    class Front(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            origin = http.client.HTTPSConnection(site.birch.address, context=ssl._create_unverified_context())
            with contextlib.closing(origin):
                origin.request("GET", self.path, headers={"Host": FILES})
                response = origin.getresponse()
                self.send_response(response.status)
                self.end_headers()
                self.wfile.write(response.read())

    front = http.server.ThreadingHTTPServer((sandbox.ADDRESS, 80), Front)
    threading.Thread(target=front.serve_forever, daemon=True).start()
    acme.set_record("add-a", host=FILES, addresses=[sandbox.ADDRESS])
    expect_in(site.ash.run(f"{site.init} -trusted-proxy cloudflare", 1), "192.0.2.0/24")
    site.init += f" -trusted-proxy 192.0.2.0/24,{sandbox.ADDRESS}"
    site.ash.run(site.init)
    site.deploy("files", service("files", tags(FILES), CHECK))
    site.await_served(FILES)
    local = site.folder(site.running("files", "default")[0]) / "main/local"
    (local / "cgi-bin").mkdir()
    (local / "cgi-bin/echo").write_text(ECHO)
    (local / "cgi-bin/echo").chmod(0o755)
    for is_secure in (True, False):
        expect_in(site.get(site.birch, FILES, "/cgi-bin/echo", is_secure, VISITOR)[1], "by https from 203.0.113.7")
    expect(site.get(site.birch, FILES, is_secure=False)[0], 301)
    forged = f"curl -ski -H 'Host: {FILES}' -H 'X-Forwarded-For: 203.0.113.7' -H 'X-Forwarded-Proto: https'"
    expect_in(site.ash.run(f"{forged} http://{site.birch.address}"), "301 Moved")
    expect_in(site.ash.run(f"{forged} https://{site.birch.address}/cgi-bin/echo"), f"from {site.ash.address}")
    expect_in(upload(site, 0, b"PROXY TCP4 203.0.113.8 192.0.2.1 1234 443\r\n"), "from 203.0.113.8")

    def await_status(status):
        for is_secure in (True, False):
            eventually(lambda: expect(site.get(site.birch, FILES, "/", is_secure, VISITOR)[0], status), PATIENCE, 0.5)

    (local / "health").unlink()
    await_status(503)
    (local / "health").touch()
    await_status(200)
    return 1


def upload(site, seconds, preamble=b""):
    """Sends ash a kilobyte each second, and returns the response's body."""
    with contextlib.closing(http.client.HTTPConnection(FILES)) as connection:
        connection.sock = socket.create_connection((site.ash.address, 443), 30)
        connection.send(preamble)
        connection.sock = site.trust.wrap_socket(connection.sock, server_hostname=FILES)
        connection.request("POST", "/cgi-bin/echo", headers={"Content-Length": 1000 * seconds})
        for _ in range(seconds):
            time.sleep(1)
            connection.send(bytes(1000))
        return connection.getresponse().read().decode()


def copies(site):
    """Copies of a job get their own requests. One that is down answers 503, until it is stopped."""
    def await_responses(name, status, body=""):
        def check():
            for machine in site.hosts * 4:
                response = site.get(machine, f"{name}.example.com", is_secure=False)
                expect(response[0], status)
                expect_in(response[1], body)

        eventually(check, PATIENCE, 0.5)

    for name in ("left", "right"):
        port = "services.web.loadbalancer.server.port=${NOMAD_PORT_http}"
        site.deploy(name, service("web", tags(f"{name}.example.com", "routers.web.entrypoints=web", port), CHECK))
    for name in ("left", "right", "left"):
        await_responses(name, 200, name)
    eventually(lambda: expect_in(str(site.ask("var/owners/default?namespace=ingress")), "left.example"), PATIENCE)
    (site.folder(eventually(lambda: site.running("left", "default")[0])) / "main/local/health").unlink()
    await_responses("left", 503)
    await_responses("right", 200, "right")
    site.ash.run("nomad job stop -detach left")
    await_responses("left", 301)
    return 0


def firewall_and_upload(site):
    """A proxy that is cut off from an instance is named with the rule. An upload of over a minute arrives."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        uploaded = pool.submit(upload, site, 65)
        eventually(lambda: site.ash.run("nomad ingress status"), PATIENCE, 1)
        site.ash.run("iptables -I INPUT -p udp --dport 4647 -j DROP")
        site.await_state("files", "unreachable", "cannot reach")
        words = ("The proxy on birch cannot reach the instance at 10.92.", "on ash", "ufw allow 4647/udp")
        expect_in(site.ash.run("nomad ingress status", 2), *words)
        eventually(lambda: expect_in(" ".join(site.ash.attempt("nomad status")[1].split()), *words), PATIENCE, 1)
        site.ash.run("iptables -D INPUT -p udp --dport 4647 -j DROP")
        eventually(lambda: site.ash.run("nomad ingress status"), PATIENCE, 1)
        expect_in(uploaded.result(), "65000 bytes")
    return 0


def update(site):
    """One command replaces the images and keeps the options. An image that does not work is taken back."""
    for each in site.hosts:
        each.run(f"docker tag {acme.TRAEFIK_IMAGE} traefik:next; docker tag {acme.LEGO_IMAGE} lego:next")
    expect_in(site.ash.run("nomad ingress update -lego-image goacme/lego:v5.3.1", 1), "not lego 4")
    expect_in(site.ash.run("nomad ingress update -traefik-image lego:next", 2), f"back to {acme.TRAEFIK_IMAGE}")
    expect([site.get(each, FILES)[0] for each in site.hosts], [200, 200])
    site.ash.run("nomad ingress update -traefik-image traefik:next -lego-image lego:next")
    running = "".join(each.run("docker ps --format {{.Image}}") for each in site.hosts)
    expect(sorted(running.split()), ["lego:next", "traefik:next", "traefik:next"])
    expect(site.get(site.birch, FILES, "/", False, VISITOR)[0], 200)
    expect_in(site.ash.run("nomad ingress update"), "keeps traefik:next")
    expect_in(site.ash.run("nomad ingress init -print ingress"), '"traefik:next"')
    return 0
