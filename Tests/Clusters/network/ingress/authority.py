"""The ingress against what Let's Encrypt does and Pebble 2.4 does not, with the lego whose image it pins."""
import base64
import contextlib
import http.client
import http.server
import json
import re
import ssl
import threading
import time

from harness import acme, eventually, expect, expect_in, marks, sandbox, shell

from .site import Site, service, tags

PORT = 14001
LIMITED, REVOKED = "limited.example.com", "revoked.example.com"


def stamp(seconds, form="%Y-%m-%dT%H:%M:%SZ"):
    return time.strftime(form, time.gmtime(seconds))


class Boulder(http.server.BaseHTTPRequestHandler):
    """Stands before Pebble, and answers as Boulder v0.20260804.0 does in `wfe2/wfe.go` and `ratelimits/limiter.go`."""
    limit_end = int(time.time()) + 34 * 3600
    refusals, contacts, questions = [], [], []

    def answer(self, status, body, headers):
        self.send_response(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        payload = base64.urlsafe_b64decode(json.loads(body)["payload"] + "==").decode() if body else ""
        if self.path == "/sign-me-up":
            self.contacts.append(json.loads(payload).get("contact"))
        if self.path == "/order-plz" and LIMITED in payload:
            self.refusals.append(payload)
            detail = f"too many certificates, retry after {stamp(self.limit_end, '%Y-%m-%d %H:%M:%S')} UTC: see there"
            problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": detail, "status": 429}
            return self.answer(429, json.dumps(problem).encode(), [("Retry-After", str(34 * 3600))])
        if self.path.startswith("/renewal-info/"):
            # The first certificate is revoked, for which the window lies in the past.
            self.questions.append(self.path.rpartition("/")[2])
            start = time.time() + (-3600 if self.questions[0] == self.questions[-1] else 86400)
            window = {"suggestedWindow": {"start": stamp(start), "end": stamp(start + 1800)}}
            return self.answer(200, json.dumps(window).encode(), [("Retry-After", "21600")])
        trust = ssl.create_default_context(cafile=f"{sandbox.HOME}/pebble.pem")
        with contextlib.closing(http.client.HTTPSConnection(sandbox.ADDRESS, 14000, context=trust)) as pebble:
            pebble.request(self.command, self.path, body or None, dict(self.headers))
            response = pebble.getresponse()
            body = response.read()
        if self.path == "/dir":
            more = {"renewalInfo": f"https://{self.headers['Host']}/renewal-info"}
            body = json.dumps(json.loads(body) | more).encode()
        dropped = ("Content-Length", "Transfer-Encoding")
        return self.answer(response.status, body, [each for each in response.getheaders() if each[0] not in dropped])

    do_HEAD = do_POST = do_GET

    def log_message(self, *_):
        pass


@marks.peers("traefik", "lego")
def test_pinned_versions_are_tested(options):
    for image, command in ((acme.TRAEFIK_IMAGE, f"{options.traefik} version"), (acme.LEGO_IMAGE, f"{options.lego} -v")):
        minor = re.compile(r"\d+\.\d+")
        expect(minor.search(shell(command))[0], minor.search(image)[0])
        expect_in((sandbox.ROOT / "docs/reference/ingress.md").read_text(), image)


@marks.docker
@marks.peers("traefik", "lego")
@marks.lasts(2)
def test_authority(package, options):
    """No address is needed, a rate limit holds up no other name, and a revoked certificate is replaced."""
    site = Site(options.traefik)
    server, context = http.server.ThreadingHTTPServer(("", PORT), Boulder), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{sandbox.HOME}/pebble.pem", f"{sandbox.HOME}/pebble.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    site.ash.run(site.init.replace(":14000", f":{PORT}"))
    site.deploy("web", service("limited", tags(LIMITED)), service("revoked", tags(REVOKED)))

    site.await_state("limited", "failed", "rate-limiting")
    expect(site.ask("var/certs/limited_example_com?namespace=ingress")["Items"]["retry_at"], str(Boulder.limit_end + 1))

    def has_new_certificate():
        expect(site.pebble.orders, 2)
        key, serial = (base64.urlsafe_b64decode(part + "==") for part in Boulder.questions[0].split("."))
        pem = site.ask("var/certs/revoked_example_com?namespace=ingress")["Items"]["crt"]
        expect_in(shell(f"openssl x509 -noout -ext authorityKeyIdentifier <<END\n{pem}\nEND"), key.hex(":").upper())
        expect(int(site.get(site.ash, REVOKED)[2], 16) != int.from_bytes(serial, "big"), True)

    eventually(has_new_certificate, 180, 1)
    site.await_state("revoked", "valid")
    expect((site.pebble.orders, len(Boulder.refusals), any(Boulder.contacts)), (2, 1, False))
