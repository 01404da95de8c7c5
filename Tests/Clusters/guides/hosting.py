"""The recipes of hosting.md, and those for ports, cron jobs, registries and closed applications, from their pages.

One host runs the real Traefik and lego, and Pebble stands in for Let's Encrypt. The pages' additions to `compose.yaml`
are released together. Each command of a transcript must print the lines that the page shows.
"""
import pathlib
import re
import socket
import ssl

from guides.recipes import pages
from harness import Failure, acme, eventually, expect, expect_in, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker
from harness.steps import Steps, in_turn, side_by_side
from jobs.engines import registry
from network.private.stable import UDP

PATIENCE = 180
VISITOR, STRANGER, PROXY = "203.0.113.7", "203.0.113.8", "192.0.2.1"
NAMES = "acme.example.com example.com example.org www.example.com blog.example.com staging.example.com"
# Answers one connection. After an upgrade to a WebSocket, it sends back whatever it gets.
ANSWER = r"""#!/bin/sh
read -r method path _
while read -r name value && [ -n "$value" ]; do
  case $name in
  Content-Length:) size=${value%?} ;;
  Upgrade:) upgrade=yes ;;
  X-Forwarded-For: | X-Forwarded-Proto:) sender="$sender${value%?} " ;;
  esac
done
if [ "$upgrade" ]; then
  printf 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
  exec cat
fi
size=$(dd bs="${size:-1}" count=$((${size:-0} > 0)) iflag=fullblock status=none | wc -c)
printf 'HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n'
case $path in
*/sender) echo "$sender" ;;
/upload) echo "$size" ;;
/long) seq 1000 ;;
*) echo "Hello from $NOMAD_GROUP_NAME" ;;
esac
"""
START = "#!/bin/sh\ntrap exit TERM\nudp pong &\nfor port in 8000 25565; do nc -ll -p $port -e /answer & done\nwait\n"
# Like that of the official image, which has the same default site.
NGINX = """daemon off; master_process off; user root; pid /tmp/pid; events {}
http { access_log off; include /etc/nginx/conf.d/*.conf; }
"""
# The engine speaks plain HTTP only on its own host's loopback.
REGISTRY = "import pathlib, signal, registry\nregistry.Registry(pathlib.Path.cwd())\nsignal.pause()\n"
LOGIN = {"registry.example.com": registry.PRIVATE, "-u deploy": f"-u {registry.USER}"}

WEB = "services:\n  web:\n"
BLOCKS = {name: pages.block(f"{page}.md", start) for page, starts in {
    "hosting": dict(
        shop="name: shop", first="$ nomad deploy\n…Version 0", second_init="nomad ingress init…example.org",
        second=WEB + "…example.org", www=WEB + "…=bare", redirected="$ curl -i https://www", api="services:\n  api",
        routed="$ curl https://example.com/api", dockerfile="FROM", blog="name: blog", static="$ nomad deploy\n…blog",
        login=WEB + "…=login", staging="$ echo", office=WEB + "…=office", depth="- traefik", secure=WEB + "…=secure",
        headers="$ curl -i https://example.com", compress=WEB + "…=compress", limit=WEB + "…=limit",
        proxy_init="nomad ingress init…-trusted-proxy", wildcard="nomad var put -namespace", own="nomad var put -force",
        maintenance="name: maintenance", closing="$ nomad deploy maintenance", opening="$ nomad remove",
        job='job "shop"', job_deploy="$ nomad deploy shop.nomad.hcl"),
    "network": dict(game="services:\n  game", published="$ nomad deploy", port='port "game"',
                    allow="services:\n  api", calls="$ nomad exec", closed='job "shop"',
                    customer="nomad namespace apply", ada="$ export NOMAD_NAMESPACE"),
    "exec": dict(reports='job "reports"', forced="$ nomad job run reports"),
    "jobs": dict(registry="docker --config", worker="services:"),
}.items() for name, start in starts.items()}
BLOCKS["init"] = pages.blocks("hosting.md")[0]


def text(name, values=None):
    BLOCKS[name].has_run = True
    return BLOCKS[name].fill(BLOCKS[name].text, values or {}) + "\n"


def expect_shown(output, lines):
    """`…` in a line stands for anything."""
    for line in lines:
        if not re.search("^ *" + ".*".join(map(re.escape, line.split("…"))) + r"\s*$", output, re.M):
            raise Failure(f"no line {line!r} in: {output}")


def images(traefik):
    app = Image("app:1", 'CMD ["/start"]').add_text("/answer", ANSWER).add_text("/start", START)
    app.add_text("/manage.py", '#!/bin/sh\necho "$1 in $NOMAD_JOB_ID"\n')
    pathlib.Path(sandbox.HOME, "udp.c").write_text(UDP.replace("9000", "27015"))
    sandbox.shell(f"musl-gcc -static -o {app.root}/bin/udp {sandbox.HOME}/udp.c")
    nginx = Image("nginx:1", 'CMD ["nginx", "-e", "stderr"]').add_program("/usr/sbin/nginx")
    nginx.add_text("/etc/nginx/nginx.conf", NGINX)
    nginx.add_text("/etc/nginx/conf.d/default.conf", "server { root /usr/share/nginx/html; }\n")
    nginx.add_text("/etc/passwd", "root:x:0:0::/:/bin/sh\n").add_text("/etc/group", "root:x:0:\n")
    nginx.place("/var/lib/nginx/body")
    return [app, nginx, Image("busybox:1"), *acme.images(traefik)]


class Site:
    """`curl` on its host comes from `VISITOR`, and trusts Pebble."""

    def __init__(self, options):
        acme.install_cli(options.bin)
        self.host = host = Host("host1")
        (host.config / "test.hcl").write_text("client { cpu_total_compute = 4000 }\n")
        self.pebble = acme.Pebble(host.address, blocked=())
        with open("/etc/hosts", "a") as file:
            file.write(f"{host.address} {NAMES}\n")
        # Nothing listens there, so the lookup of an image that only the host has fails at once.
        pathlib.Path("/etc/resolv.conf").unlink(missing_ok=True)
        pathlib.Path("/etc/resolv.conf").write_text(f"nameserver {sandbox.ADDRESS}\n")
        start_docker([host], images(options.traefik))
        self.write({"ca.pem": self.pebble.root, "serve.py": REGISTRY, "password.txt": registry.PASSWORD,
                    ".curlrc": f"silent\nshow-error\nmax-time = 60\ncacert = /root/ca.pem\ninterface = {VISITOR}\n"})
        self.write({f"{folder}/Dockerfile": "FROM app:1\n" for folder in ("shop", "shop/api", "staging", "store")})
        host.run(f"""ip route add default via {sandbox.ADDRESS}
            nomadd init --client
            for address in {VISITOR} {STRANGER} {PROXY}; do ip route add local $address dev lo; done
            mkdir -p bin image/bin && cp /bin/busybox image/bin && ln -s busybox image/bin/sh
            ln -s busybox image/bin/cat && cp {registry.__file__} .
            python3 serve.py </dev/null >registry.log 2>&1 &""")
        eventually(lambda: host.run(f"curl --interface lo {registry.ADDRESS}/v2/"))
        host.run(text("registry", LOGIN))
        host.await_cluster([host], [host])
        self.init("init", {"ingress init": f"ingress init {self.pebble.options}"})

    def write(self, files):
        for name, content in files.items():
            (self.host.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.host.root / name).write_text(content)

    def init(self, name, values=None):
        """Runs a block with `nomad ingress init`."""
        output = self.host.run(text(name, values))
        print(output)
        return output

    def play(self, name, folder=".", values=None):
        """Runs a transcript. Commands that only look are repeated until they print what the page shows."""
        for _, command, shown in pages.Block("", 0, text(name, values)).steps():
            def step():
                output = self.host.run(f"cd {folder}\n{command}", int("refused" in "".join(shown)))
                expect_shown(output, shown)
                print(f"$ {command}\n{output}", end="")

            only_looks = command.startswith(("curl", "nomad logs", "nomad exec"))
            eventually(step, PATIENCE, 1) if only_looks else step()

    def sees(self, arguments, *parts):
        eventually(lambda: expect_in(self.host.run(f"curl {arguments}"), *parts), PATIENCE, 1)


FIRST, THEN, LAST = Steps(), Steps(), Steps()


@FIRST.add
def a_site_gets_https_and_then_all_additions(site):
    site.write({"shop/compose.yaml": text("shop")})
    site.play("first", "shop")
    site.sees("-i http://example.com/cart", "Location: https://example.com/cart")
    site.init("second_init")

    files = {name: text(name) for name in ("api", "allow", "office", "secure", "compress", "limit", "game")}
    files["www"] = text("www", {"[example.com": re.search(r"\[[^]]*", text("second"))[0]})
    files["worker"] = text("worker", LOGIN) + "    command: busybox sleep 1000\n    stop_signal: SIGKILL\n"
    # The second list of addresses is the page's for a site behind a proxy.
    labels = re.findall("- traefik.http.middlewares.*", files["office"] + text("depth"))
    files["behind"] = "\n      ".join([
        "services:\n  api:\n    labels:", "- traefik.http.routers.behind.rule=Host(`example.com`) && Path(`/behind`)",
        "- traefik.http.routers.behind.middlewares=behind",
        *(each.replace("office", "behind") for each in labels)])
    used = ",".join(re.findall(r"routers\.web\.middlewares=(.*)", "".join(files.values())))
    files["all"] = f"{WEB}    labels: ['traefik.http.routers.web.middlewares={used}']\n"
    site.write({f"shop/{name}.yaml": content for name, content in files.items()})
    site.play("published", "shop", {"deploy": "deploy compose.yaml " + " ".join(f"{name}.yaml" for name in files)})


@FIRST.add
def a_static_site(site):
    site.write({"blog/Dockerfile": text("dockerfile"), "blog/compose.yaml": text("blog"),
                "blog/public/index.html": "<h1>My blog</h1>\n"})
    site.play("static", "blog")


@FIRST.add
def a_staging_site_has_a_password(site):
    site.write({"staging/compose.yaml": text("shop"), "staging/staging.yaml": text("login")})
    site.play("staging", "staging")
    site.sees("-u alice:wrong https://staging.example.com", "401")
    again = "cd staging && nomad deploy -name shop-staging -dry-run"
    expect_in(site.host.run(again, 1), "compose.yaml, staging.yaml; name the files")
    # A dry run builds nothing, so only the build is left open.
    plan = site.host.run(f"{again} compose.yaml staging.yaml")
    expect([line.split()[0] for line in plan.splitlines()], ["==>", "from", "image", "file"])


@FIRST.add
def a_job_file_does_the_same(site):
    """It runs beside the Compose file, so it has another name and host name."""
    names = {"shop": "store", "example.com": "store.example.com"}
    closed = text("closed")
    additions = {
        '  group "web"': re.search(r"  meta .*\n", closed)[0] + '  group "web"',
        "network {\n": "network {\n" + text("port"), '["http"]': '["http", "game"]',
        "tags = [\n": "tags = [\n" + re.search(r"tags = \[(.*)\]", closed)[1] + ",\n",
    }
    site.write({"store/store.nomad.hcl": text("job", names | additions)})
    site.play("job_deploy", "store", names)


@FIRST.add
def a_cron_job(site):
    site.write({"reports.nomad.hcl": text("reports")})
    site.play("forced")


@THEN.add
def names_paths_and_headers(site):
    for name in ("redirected", "routed", "headers"):
        site.play(name)
    site.sees("https://example.org", "Hello from web")
    site.sees(f"--interface {STRANGER} https://example.com", "Forbidden")
    site.sees("-i --compressed https://example.com/long", "content-encoding: ", "\n1000\n")
    site.sees("-H 'X-Forwarded-For: 198.51.100.1' https://example.com/sender", f"{VISITOR} https")


@THEN.add
def uploads_and_websockets(site):
    site.host.run("truncate -s 10000000 fits; truncate -s 10000001 exceeds")
    site.sees("--data-binary @fits https://example.com/upload", "10000000")
    site.sees("-i --data-binary @exceeds https://example.com/upload", "HTTP/2 413")
    site.sees("-u 'alice:a long password' --data-binary @exceeds https://staging.example.com/upload", "10000001")
    context = ssl.create_default_context(cadata=site.pebble.root)
    plain = socket.create_connection((site.host.address, 443), 60)
    with context.wrap_socket(plain, server_hostname="example.com") as link:
        link.sendall(b"GET /api HTTP/1.1\r\nHost: example.com\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        reader = link.makefile("rb")
        expect_in(b"".join(iter(reader.readline, b"\r\n")), b" 101 ")
        link.sendall(b"ping\n")
        expect(reader.readline(), b"ping\n")


@THEN.add
def the_job_file_is_served(site):
    name, address = "store.example.com", site.host.address
    base = f"--connect-to ::{address}: https://"
    site.sees(f"-i {base}www.{name}/cart", f"location: https://{name}/cart")
    site.sees(f"-i --compressed {base}{name}/long", "content-encoding: ", "strict-transport-security")
    site.sees(f"--interface {STRANGER} {base}{name}", "Forbidden")
    site.sees(f"{base}{name}/admin", "401")
    site.sees(f"-u 'alice:a long password' {base}{name}/admin", "Hello from web")


@THEN.add
def public_ports_answer_outside(site):
    for port, group in ((25565, "game"), (25566, "web")):
        answer = f"curl -sS -m 60 --noproxy '*' {site.host.address}:{port}"
        eventually(lambda: expect(sandbox.shell(answer), f"Hello from {group}\n"))
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.settimeout(2)
        link.connect((site.host.address, 27015))
        expect(eventually(lambda: link.send(b"?") and link.recv(9)), b"pong")


@THEN.add
def only_admitted_jobs_connect(site):
    site.play("calls")
    site.host.ask("nomad exec blog wget -qO- http://store:8000")
    for name in ("api", "store"):
        expect_in(site.host.run(f"nomad exec shop-staging wget -qO- http://{name}:8000", 1), "refused")


@THEN.add
def a_customer_deploys_into_her_namespace_only(site):
    # The folder is there first, so that `namespace apply` must not take its name for a file.
    site.write({"acme/compose.yaml": text("shop"), "acme/Dockerfile": "FROM app:1\n"})
    setting = "cd acme; export NOMAD_INVITATION=" + re.search(r"ni1\.\S{20,}", site.init("customer"))[0]
    (_, export, _), *steps = pages.Block("", 0, text("ada")).steps()
    for (_, command, shown), status in zip(steps, (0, 1), strict=True):
        expect_shown(site.host.run(f"{setting}; {export}; {command}", status), shown)
    site.sees("https://acme.example.com", "Hello from web")


@THEN.add
def a_private_image(site):
    expect_in(site.host.run("nomad exec shop worker cat /origin"), "worker 1")


@LAST.add
def a_maintenance_page_comes_and_goes(site):
    site.write({"shop/maintenance.yaml": text("maintenance")})
    hint = site.host.run("cd shop && nomad maintenance:on", 127)
    expect_in(re.sub("rule=.*", "", hint), re.sub("rule=.*", "", text("maintenance")))
    expect_in(hint, "Host(`example.com`)")
    site.play("closing", "shop")
    site.sees("-i https://example.com/api", "HTTP/2 503", "back soon")
    site.play("opening")


@LAST.add
def an_own_certificate_is_served(site):
    site.host.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own "
                  "-addext subjectAltName=DNS:example.com -keyout key.pem -out chain.pem\n" + text("own"))
    site.sees("--cacert chain.pem https://example.com", "Hello from web")


@LAST.add
def a_proxy_in_front_and_a_wildcard(site):
    site.init("proxy_init")
    site.sees(f"-k --interface {PROXY} -H 'X-Forwarded-For: {VISITOR}' https://example.com/api/sender",
              f"{VISITOR}, {PROXY} https")
    for sender, visitor, answer in ((PROXY, VISITOR, "Hello"), (PROXY, STRANGER, "Forbidden"),
                                    (VISITOR, VISITOR, "Forbidden")):
        site.sees(f"-k --interface {sender} -H 'X-Forwarded-For: {visitor}' https://example.com/behind", answer)
    site.write({"token.txt": acme.DNS_PASSWORD})
    site.init("wildcard", {
        "CF_DNS_API_TOKEN": f"HTTPREQ_ENDPOINT={site.pebble.provider} HTTPREQ_USERNAME=lego HTTPREQ_POLLING_INTERVAL=1 "
                            "HTTPREQ_PASSWORD",
        "cloudflare": f"httpreq -dns-resolver {site.pebble.resolver} -dns-skip-check"})
    site.sees("-v https://blog.example.com", "*.example.com", "My blog")


@LAST.add
def every_block_was_run(_):
    expect([each.place for each in [*pages.blocks("hosting.md"), *BLOCKS.values()] if not each.has_run], [])


@marks.docker
@marks.peers("traefik", "lego")
@marks.lasts(4)
def test_hosting(package, options):
    site = Site(options)
    side_by_side(FIRST, site)
    side_by_side(THEN, site)
    in_turn(LAST, site)
