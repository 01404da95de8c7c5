"""The applications in this folder run under the real Compose, then under `nomad deploy`, and answer alike.

Each counts visitors in its database, from 41 on. All their passwords begin with `hunter2`.
"""
import pathlib
import shutil

from guides.tutorial import world
from harness import acme, eventually, expect, expect_in, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker


def make_host(images, kind=Host):
    host = kind("host")
    (host.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
    host.run(f"ip route add default via {sandbox.ADDRESS}")
    start_docker([host], [Image("busybox:1"), *images])
    return host


def answers(host, port):
    curl = f"curl -fsS -m 60 --noproxy '*' -H Host:app.example.com http://{host.address}:{port}"
    eventually(lambda: host.run(curl + "/"), 180, 1)
    return [sandbox.shell(curl + "/cgi-bin/visit") for _ in range(2)]


def compare(host, options, name, port=8080, preparation=""):
    shutil.copy(options.compose, host.root)
    shutil.copytree(pathlib.Path(__file__).parent / name, host.root / name)

    def run(command, status=0):
        return host.run(f"cd {name}\n{command}", status)

    expect_in(run("nomad job run compose.yaml", 1), "nomad deploy")
    if name == "shop":
        # Compose itself would need buildx.
        run("docker build -t shop:1 app")
    run("../docker-compose up --detach")
    expected = answers(host, port)
    expect_in(expected[1], "visitor 42")
    run("../docker-compose down --volumes --timeout 1")

    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    run(preparation)
    # Compose has left the database's folder behind.
    consent = " -lose ./database/data" if name == "blog" else ""
    if consent:
        expect_in(run("nomad deploy </dev/null", 1), "-copy ./database/data")
    expect("hunter2" in run("nomad deploy" + consent) + run(f"nomad job inspect {name}"), False)
    expect(answers(host, port), expected)
    return expected[0]


@marks.docker
@marks.peers("compose", "redis")
@marks.lasts(2)
def test_compose_with_redis(package, options):
    toolbox = Image("toolbox:1", "USER 1000").add_text("/home/app/log", "from the image\n")
    toolbox.add_program(options.redis).add_program(pathlib.Path(options.redis).with_name("redis-cli"))
    sandbox.shell(f"chown -R 1000 {toolbox.root}/home/app && chmod 750 {toolbox.root}/home/app")
    host = make_host([toolbox])
    expect_in(compare(host, options, "counter"), "1000 750\nfrom the image\nran\nhunter2")
    expect_in(host.run("nomad volume init && nomad volume create -beside none volume.hcl", 1), "0 volumes are named")


@marks.docker
@marks.peers("compose", "postgres", "bun", "traefik", "lego")
@marks.lasts(3)
def test_compose_with_a_build_and_a_migration(package, options):
    host = make_host(world.images(options)[:2])
    expect_in(compare(host, options, "shop"), "Welcome, visitor 41 1 999")
    (host.root / "shop/migrations/1.sql").write_text("no such statement;")
    expect_in(host.run("cd shop && nomad deploy", 1), "migrate")
    expect_in(answers(host, 8080)[0], "visitor 43")


@marks.docker
@marks.peers("compose", "postgres", "bun", "traefik", "lego")
@marks.lasts(3)
def test_compose_behind_traefik(package, options):
    acme.install_cli(options.bin)
    # A route for plain HTTP orders no certificate, so no CA has to listen there.
    ingress = "nomad ingress init -email you@example.com -domain example.com -acme-server https://127.0.0.1:14000/dir"
    expect_in(compare(make_host(world.images(options)), options, "blog", 80, ingress), "visitor 41, proxied")
