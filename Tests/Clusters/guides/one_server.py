"""Every block of one-server.md, run as it is written, except for the join token and the address of the CA."""
import pathlib
import re

from guides.reading import section
from guides.recipes import pages
from guides.tutorial import world
from harness import acme, eventually, expect, expect_in, marks, sandbox
from harness.host import Host, printed_tokens
from harness.images import Image, start_docker

PAGE = "one-server.md"
PUBLIC, PRIVATE = "203-0-113-7.sslip.io", "192-168-0-7.sslip.io"
FILES = {
    "compose.yaml": 'name: shop\nservices:\n  web:\n    build: .\n    ports: ["8000:8000"]\n',
    "Dockerfile": 'FROM base\nCOPY index.html /\nCMD ["sh", "-c", "echo listening; exec httpd -fp 8000 -h /"]\n'
                  "STOPSIGNAL SIGKILL\n",
    "index.html": "my own application\n",
}


def make_hosts(options):
    pathlib.Path("/etc/resolv.conf").unlink(missing_ok=True)
    pathlib.Path("/etc/resolv.conf").write_text(f"nameserver {sandbox.ADDRESS}\n")
    acme.install_cli(options.bin)
    hosts = [Host(name) for name in ("host1", "host2", "host3", "nameless")]
    for host in hosts:
        (host.config / "cpu.hcl").write_text("client { cpu_total_compute = 8000 }\n")
        host.run(f"ip route add default via {sandbox.ADDRESS}")
        (host.root / "shop").mkdir()
        for name, text in FILES.items():
            (host.root / "shop" / name).write_text(text)
    start_docker(hosts, [Image("base"), *acme.images(options.traefik)])
    return hosts


def visit(host, name, options=""):
    command = f"curl -fsS {options} --resolve {name}:443:{host.address} https://{name}"
    eventually(lambda: expect(host.run(command), FILES["index.html"]), 180, 1)


@marks.docker
@marks.peers("traefik", "lego")
@marks.lasts(4)
def test_one_server(package, options):
    *hosts, nameless = make_hosts(options)
    first = hosts[0]
    pebble = world.start_ca([first])
    acme.set_record("add-a", host=PUBLIC, addresses=[nameless.address])

    def play(heading, machines):
        """Returns the output of each command."""
        outputs = {}
        for block in section(PAGE, heading):
            for name, command, shown in block.steps():
                line = block.fill(command, {"ingress init": f"ingress init {pebble.options}"})
                outputs[command] = machines[name].run(f"cd shop; {line}", answer="y\n")
                expect_in(outputs[command], *shown)
                pages.tokens.update(printed_tokens(outputs[command]))
        return outputs

    by_name = {host.name: host for host in hosts}
    commands = list(play("Start on one server", by_name))
    expect(len(commands), 3)
    expect(re.findall(r"^    host1# (.*)", (sandbox.ROOT / "README.md").read_text(), re.M), commands)
    visit(first, world.NAME)

    expect(len(play("Try it without a domain", {"host1": nameless})), 3)
    visit(nameless, PUBLIC)
    # The CA finds this name at an address where no ingress listens.
    nameless.run(f"cd shop; nomad deploy -yes -host {PRIVATE}")
    visit(nameless, PRIVATE, "--insecure")
    eventually(lambda: expect_in(nameless.run("nomad status"), f"{PRIVATE} has no certificate"), 180, 1)
    nameless.kill()

    said = play("Work with the application", by_name)
    expect_in(said["nomad logs -n 20 web"], "| listening")
    expect_in(said["nomad exec web ls"], "index.html")
    for command in ("nomad scale web=2", "nomad restart web"):
        expect_in(said[command].splitlines()[-1], " is running.")
    eventually(lambda: expect(first.running("shop"), 2))
    first.run("timeout 60 nomad operator restart-check -wait 5m")
    expect(len(first.run("cd shop; nomad logs web --tail 1").splitlines()), 1)
    expect_in(first.run("cd shop; nomad history -json"), '"At": "20')

    play("Grow to three servers", by_name)
    first.await_cluster(hosts, hosts)
    for host in hosts:
        visit(host, world.NAME)

    first.run("cd shop; echo 'CMD [\"false\"]' >>Dockerfile; ! nomad deploy")
    eventually(lambda: expect_in(first.run("nomad status"), "went back to version"), 120, 1)
    first.run("cd shop; sed -i '$d' Dockerfile; nomad deploy")
    eventually(lambda: expect("went back to version" in first.run("nomad status"), False))
    first.run("cd shop; timeout 60 nomad scale -yes web=0")
    expect_in(first.run("cd shop; nomad stop -yes").splitlines()[-1], 'Job "shop" is stopped')
