"""A running, secured cluster is upgraded from the programs of --old-bin, one agent at a time, while it takes writes and
answers DNS. Data and backups also open if they are older than any program that may run beside this one. See
.ci/gates/upgrade.
"""
import concurrent.futures
import contextlib
import itertools
import json
import threading

import pytest

from data.volume_data.hosts import Site, fill, listing
from harness import expect, expect_in, host, marks, sandbox, wait
from harness.images import Image, start_docker
from jobs.compose.faithful import Folder
from jobs.compose.keeping import BUILT, DOCKERFILE, write

POLICY = 'namespace "default" { variables { path "*" { capabilities = ["read", "write"] } } }'
NAMED = """job "of-%s" {
  group "main" {
    network {
      port "http" {}
    }
    service {
      name     = "${NOMAD_JOB_NAME}"
      port     = "http"
      provider = "nomad"
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["1000"]
      }
    }
  }
}
"""


def resolves(client, name):
    return client.run(f"dig +short +tries=1 @127.0.0.1 -p 4653 {name}.service.nomad || true")[:1].isdigit()


@contextlib.contextmanager
def repeating(*actions):
    """Calls each action with 0, 1, 2 and so on, in a thread of its own. Yields, for each, the list of its results."""
    ended, results = threading.Event(), [[] for _ in actions]

    def repeat(action, found):
        for number in itertools.takewhile(lambda _: not ended.is_set(), itertools.count()):
            found.append(action(number))

    with concurrent.futures.ThreadPoolExecutor(len(actions)) as pool:
        threads = [pool.submit(repeat, *each) for each in zip(actions, results)]
        try:
            yield results
        finally:
            ended.set()
        for thread in threads:
            thread.result()


def expect_program(machine, version):
    expect(machine.run("readlink /proc/$(cat /run/agent)/exe").strip(), f"{sandbox.HOME}/{version}/nomadd")


def go_back(machine):
    machine.run(f"ln -sf {sandbox.HOME}/old/nomadd {sandbox.HOME}/old/nomad /run/bin; systemctl restart nomadd")
    expect_program(machine, "old")


@marks.root
@marks.manual
def test_upgrade_from_an_old_version(options):
    if not options.old_bin:
        pytest.skip("name the directory of the old programs with --old-bin")
    host.prepare(options.bin, options.old_bin)
    cluster = host.form()
    first, machines = cluster.servers[0], cluster.servers + cluster.clients
    first.run("nomad acl policy apply variables -", answer=POLICY)
    token = json.loads(first.run("nomad acl token create -policy variables -json"))["SecretID"]
    nomad = f"NOMAD_TOKEN={token} nomad"

    def expect_value(reader, writer):
        expect(reader.ask(f"{nomad} var get -item by {writer.name}").strip(), writer.name)

    client, named = cluster.clients[0], []

    def add_name(label):
        """The earlier names must resolve at once."""
        expect([name for name in named if not resolves(client, name)], [])
        first.run("nomad job run -detach -", answer=NAMED % label)
        wait(f"the name of-{label}", lambda: resolves(client, f"of-{label}"))
        named.append(f"of-{label}")

    add_name("old")

    def upgrade(machine):
        expect_program(machine, "old")
        if machine in cluster.servers:
            machine.run("nomad operator restart-check -wait 5m")
        machine.run("apt install nomadd")
        expect_program(machine, "new")
        machine.ask(f"{nomad} var put -force {machine.name} by={machine.name}")
        for reader in machines:
            expect_value(reader, machine)
        cluster.check()
        add_name(machine.name)

    def paths():
        return {each["Path"] for each in first.api("/v1/vars")}

    def store(number):
        return machines[number % len(machines)].attempt(f"{nomad} var put -force load/{number} a=b")[0] == 0

    with repeating(store) as (writes,):
        # A client does not answer while its own agent restarts.
        with repeating(lambda _: resolves(client, "of-old")) as (answers,):
            for machine in cluster.servers:
                upgrade(machine)
        upgrade(client)
    print(f"{sum(writes)} of {len(writes)} writes were acknowledged, and {sum(answers)} of {len(answers)} names found.")
    expect((any(writes), set(answers)), (True, {True}))
    stored = paths()
    expect({f"load/{number}" for number, is_done in enumerate(writes) if is_done} - stored, set())

    for machine in machines:
        expect_value(first, machine)
        expect_in(machine.run(f"{nomad} acl token list", status=1), "Permission denied")
    for machine in reversed(machines):
        go_back(machine)
        cluster.check()
        add_name(f"{machine.name}-again")
    expect(stored - paths(), set())
    client.run("apt install nomadd")
    cluster.check()
    # The new client must also be in control of the task that the old one has started.
    first.run("nomad job stop -detach -yes steady")
    wait("the end of the task", lambda: not host.sleepers(cluster.seconds))


@marks.root
@marks.manual
def test_old_data_and_backups_open(options):
    if not options.old_bin:
        pytest.skip("name the directory of the old programs with --old-bin")
    site = Site(options, old_programs=options.old_bin)
    directory = site.create("db")
    fill(directory)
    content = listing(directory)
    site.enable("")
    for machine in site.clients:
        machine.run("apt install nomadd")
        expect_program(machine, "new")
    site.operator.await_cluster(site.servers, site.clients)
    expect(site.operator.ask("nomad var get -item value kept").strip(), "precious")
    expect(listing(site.directory("db")), content)
    site.operator.ask("nomad volume restore -name copy -node two db")
    expect(listing(site.directory("copy")), content)
    site.back_up("db")


@marks.docker
@marks.manual
def test_an_application_keeps_every_kind_of_place(options):
    if not options.old_bin:
        pytest.skip("name the directory of the old programs with --old-bin")
    host.prepare(options.bin, options.old_bin)
    machine = host.Host("host")
    start_docker([machine], [Image("busybox:1")])
    (machine.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
    machine.run("nomadd init --client")
    machine.await_cluster([machine], [machine])
    mounts = [".:/app", "/app/node_modules", "/unnamed", "/tmp", "named:/named", "./notes.txt:/notes.txt",
              "./site:/site", "./html:/usr/share/nginx/html", "./data:/data", "./app.db:/app.db", "./conf:/conf:ro"]
    app = Folder(machine, "all", f"  web: {{{BUILT}, volumes: {mounts}}}", "volumes: {named: {}}", files={
        "Dockerfile": DOCKERFILE + "VOLUME /store /var/cache/store\n", "code": "sleep 999", "notes.txt": "first-",
        "site/a": "1", "html/a": "1", "conf/a": "1", "app.db": ""})
    app.run("mkdir data; nomad deploy")
    places = ["/app/media/a", "/app/vendor/a", "/app/node_modules/a", "/unnamed/a", "/tmp/a", "/named/a", "/site/new",
              "/usr/share/nginx/html/new", "/data/a", "/app.db", "/store/a", "/var/cache/store/a", "/notes.txt"]
    for place in places:
        write(app, place, "old")
    machine.run("apt install nomadd")
    expect_program(machine, "new")
    machine.await_cluster([machine], [machine])
    sources = ["/app/code", "/site/a", "/usr/share/nginx/html/a", "/conf/a"]
    app.write({"code": "sleep 998", "site/a": "2", "html/a": "2", "conf/a": "2"})

    def check(edition, places):
        names = " ".join(sources + places)
        found = app.run(f"nomad exec all web sh -c 'for each in {names}; do cat $each; echo; done'").splitlines()
        expect(found, ["sleep 99" + edition[0], *edition[1:], *["old"] * (len(places) - 1), "first-old"])

    app.run("nomad deploy </dev/null")
    check("8222", places)
    app.run("nomad rollback -yes all")
    # The old release has no volume for these folders, whose files return with the next one.
    check("9111", [each for each in places if not each.startswith(("/app/node_modules", "/tmp", "/var/cache"))])
    app.run("nomad deploy </dev/null")
    check("8222", places)
    # The old version cannot start this release, but it must not harm its data.
    go_back(machine)
    machine.await_cluster([machine], [machine])
    expect(machine.attempt("nomad restart -yes all")[0] != 0, True)
    machine.run("apt install nomadd")
    machine.await_cluster([machine], [machine])
    app.run("nomad deploy </dev/null")
    check("8222", places)
