"""Drawn files with their own Traefik run under the real Compose and under nomadd, and another host probes both.

Whatever Compose denies, nomadd denies too, or it has refused the file. SEED repeats a run.
"""
import json
import os
import random
import shutil
import socket

from harness import acme, eventually, expect, expect_in, marks, sandbox
from harness.steps import passed

from . import make_host
from .faithful import Folder

# The password of the user `visitor` is `secret`.
LOGIN = "traefik.http.middlewares.guard.basicauth.users=visitor:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="
FILTER = "traefik.http.middlewares.guard.ipallowlist.sourcerange=192.0.2.0/24"
PLACES = ["service", "proxy", "entry point", "one path"]
PORTS = ["8001:8001", "8001:8001/udp", "127.0.0.1:8001:8001", "0.0.0.0:8001:8001"]
SERVE = "mkdir -p /w/admin; echo page | tee /w/index.html >/w/admin/index.html; httpd -p 8001 -h /w; httpd -fp 80 -h /w"


def services(name, place, guard, port):
    options = ["traefik", "--providers.docker.exposedbydefault=false", "--entrypoints.plain.address=:80",
               "--global.checknewversion=false"]
    labels = ["traefik.enable=true", "traefik.http.services.site.loadbalancer.server.port=80"]

    def route(router, rule, *more):
        settings = [f"rule=Host(`{name}.example.com`){rule}", "entrypoints=plain", *more]
        labels.extend(f"traefik.http.routers.{router}.{each}" for each in settings)

    route("site", "", *["middlewares=guard@docker"] * (place in ("service", "proxy")))
    if place == "one path":
        route("admin", " && PathPrefix(`/admin`)", "middlewares=guard@docker")
    if place == "entry point":
        options.append("--entrypoints.plain.http.middlewares=guard@docker")
    own = ["traefik.enable=true", guard] if place == "proxy" else []
    labels += [guard] * (not own)
    return f"""  proxy: {{image: "traefik:v3.7.20", command: {options}, ports: ["80:80"], labels: {own},
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]}}
  web: {{image: "busybox:1", command: [sh, -c, "{SERVE}"], stop_signal: SIGKILL, ports: ["{port}"],
    labels: {labels}}}"""


def probe(host, name):
    """What a visitor gets. It waits until the proxy knows the site."""
    def status(path, login=""):
        curl = f"curl -s -m 20 --noproxy '*' -o /dev/null -w '%{{http_code}}' -H Host:{name}.example.com {login}"
        return sandbox.shell(f"{curl} http://{host.address}{path} || true")

    eventually(lambda: expect(status("/admin/", "-u visitor:secret") in ("200", "403"), True), 120, 0.5)
    reached = {f"{path} {login}" for path in ("/", "/admin/") for login in ("", "-u visitor:wrong", "-u visitor:secret")
               if status(path, login) == "200"}
    with socket.socket() as connection:
        connection.settimeout(2)
        return reached, connection.connect_ex((host.address, 8001)) == 0


@marks.docker
@marks.peers("compose", "traefik", "lego")
@marks.lasts(3)
def test_what_compose_denies_stays_denied(package, options):
    seed = int(os.environ.get("SEED", random.randrange(10**6)))
    print(f"SEED={seed}")
    draw = random.Random(seed)
    acme.install_cli(options.bin)
    host = make_host(acme.images(options.traefik))
    shutil.copy(options.compose, host.root)
    cases = []
    for number, (place, port) in enumerate(zip(PLACES, draw.sample(PORTS, len(PORTS)))):
        app = Folder(host, f"site{number}", services(f"site{number}", place, draw.choice([LOGIN, FILTER]), port))
        app.run("../docker-compose up --detach")
        cases.append((app, place, port, probe(host, app.name)))
        app.run("../docker-compose down --timeout 0")

    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    host.run("nomad ingress init -email you@example.com -domain example.com -acme-server https://127.0.0.1:14000/dir")
    # Nor does a deployer of all namespaces get the ingress's keys.
    token = json.loads(host.run("nomad acl token create -name ci -policy deployer -json 2>/dev/null"))["SecretID"]
    host.run(f"NOMAD_TOKEN={token} nomad var put own A=1")
    path = json.loads(host.run("nomad var list -namespace ingress -out json"))[0]["Path"]
    expect_in(host.run(f"NOMAD_TOKEN={token} nomad var get -namespace ingress {path}", 1), "Permission denied")
    refused = []
    for app, place, port, (pages, has_port) in cases:
        expect("/admin/ " in pages, False)
        if host.attempt(f"cd {app.name}; nomad deploy -dry-run")[0]:
            refused.append(place)
            continue
        app.run("nomad deploy")
        ours, is_open = probe(host, app.name)
        expect(ours, pages)
        expect(is_open, has_port and port.startswith("0.0.0.0"))
        app.run(f"nomad remove -yes {app.name}")
        passed(f"a guard at the {place}", f"{len(pages)} of 6 requests pass, beside {port}")
    expect(refused, ["entry point"])
