"""An application and its data last until it is removed, and a week longer. Containers are asked, not plans."""
import json
import re
import uuid

import pytest

from harness import Steps, eventually, expect, expect_in, host as hosts, marks, side_by_side
from harness.images import Image

from . import make_host
from .faithful import IDLE, Folder

STEPS = Steps()
STORE = ("store:1", "VOLUME /declared")


def start(images=()):
    host = make_host(images)
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    return host


def web(volumes, rest="", image="busybox:1"):
    return f'  web: {{image: "{image}", {IDLE}, volumes: {volumes}, {rest}}}'


def write(app, path, text):
    app.run(f"nomad exec {app.name} web sh -c 'mkdir -p $(dirname {path}); printf {text} >>{path}'")


def change(app, old, new):
    path = app.host.root / app.name / "compose.yaml"
    expect_in(path.read_text(), old)
    path.write_text(path.read_text().replace(old, new))


def application(host, name, volume):
    app = Folder(host, name, web([f"{volume}:/data"]), f"volumes: {{{volume}: {{}}}}")
    app.run("nomad deploy")
    expect(app.run(f"nomad exec {name} web ls /data"), "")
    write(app, "/data/marker", name)
    return app


def copies(host, volume):
    return json.loads(host.run(f"nomad volume copies -json {volume}"))


@STEPS.add
def a_volume_has_one_owner(host):
    blog = application(host, "blog", "db_data")
    expect([each["Application"] for each in host.api("/v1/volumes?type=host&prefix=") if "blog" in each["Name"]],
           ["blog"])
    blog.run("nomad stop -yes blog")
    # A job that `deploy` has not made shows that the collection has run.
    host.run("nomad job inspect blog | sed 's/\"blog\"/\"plain\"/' >plain.json")
    host.run("nomad job run -detach -json plain.json")
    eventually(lambda: (host.run("nomad system gc"), host.run("nomad job status plain", 1)))
    blog.run("nomad job start blog")
    blog.holds("cat /data/marker", "blog")

    # Both volumes would be named default--blog-db-data. Without a job and a record, only the volume names its owner.
    blog.run("echo | nomad remove blog")
    blog.run("nomad var get -out json nomadd-deploy/blog >record.json && nomad var purge nomadd-deploy/blog")
    other = application(host, "blog-db", "data")
    expect_in(other.run("nomad deploy"), "nothing has changed")
    other.run("nomad remove -yes blog-db")
    blog.run("nomad var put -force -in json @record.json && nomad deploy")
    blog.holds("cat /data/marker", "blog")


@STEPS.add
def a_deletion_can_be_undone(host):
    app = application(host, "undo", "data")
    undo = re.search("For a week, '(.*)' brings", app.run("nomad remove -yes undo </dev/null"))[1]
    app.run(f"{undo} && nomad deploy")
    app.holds("cat /data/marker", "undo")

    # The application is made anew before anybody misses the data.
    app.run("nomad stop -yes undo")
    eventually(lambda: app.run("nomad volume delete -type host default--undo-data </dev/null"))
    app.run("nomad remove -yes undo; nomad deploy")
    write(app, "/data/marker", "later")
    copy = eventually(lambda: [each for each in copies(host, "default--undo-data") if each["Bytes"]][0])
    expect((copy["Reason"], copy["Expires"] - copy["Since"]), ("deleted", 7 * 86400 * 10**9))
    app.run(f"nomad volume restore -yes {copy['Copy']}")
    app.holds("cat /data/marker", "undo")

    eventually(lambda: expect([each["Reason"] for each in copies(host, "default--undo-data")], ["replaced"]))
    expect_in(app.run("nomad remove -yes -erase undo"), "the former copy")
    expect(host.run("grep -rlx -e undo -e later /var/lib/nomadd/host_volumes || true"), "")


@STEPS.add
def both_sides_change_a_file(host):
    app = Folder(host, "both", web(["./site:/site", "./app.db:/app.db"]),
                 files={"site/a.conf": "a", "site/b.conf": "b", "app.db": ""})
    app.run("nomad deploy")
    write(app, "/site/a.conf", "-theirs")
    write(app, "/app.db", "row")
    # What the laptop writes to its own database is none of the cluster's business.
    app.write({"site/b.conf": "b2", "app.db": "local"})
    app.run("nomad deploy")
    app.holds("cat /site/a.conf /site/b.conf /app.db", "a-theirsb2row")
    app.write({"site/a.conf": "a2"})
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/site/a.conf")
    app.holds("cat /site/a.conf", "a-theirs")
    app.run("nomad deploy -lose web:/site/a.conf")
    app.holds("cat /site/a.conf /app.db", "a2row")
    expect_in(host.run("cat /var/lib/nomadd/host_volumes/*/replaced-*-a.conf"), "a-theirs")
    change(app, "'./site:/site', ", "")
    write(app, "/site/new", "x")
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/site")


@STEPS.add
def data_among_the_sources_is_taken_over(host):
    service = f'  web: {{build: ., {IDLE}, volumes: [".:/app", /app/node_modules], environment: {{A: one}}}}'
    files = {"Dockerfile": "FROM busybox:1\nCOPY . /app\nVOLUME /built\n", "code": "1", "node_modules/a": "1"}
    app = Folder(host, "sources", service, files=files)
    app.run("nomad deploy")
    for path in ("/app/media/a", "/app/db.sqlite3", "/built/a", "/app/__pycache__/a", "/app/node_modules/a"):
        write(app, path, "x")
    expect_in(app.run("nomad restart sources </dev/null", 1), "/app/media")
    app.write({"code": "2", "node_modules/a": "2"})
    app.run("nomad deploy")
    app.run("nomad restart -yes sources")
    app.holds("cat /app/code /app/node_modules/a /app/media/a /app/db.sqlite3 /built/a /app/__pycache__/a 2>&-",
              "22xxx")
    write(app, "/app/notes.json", "x")
    change(app, "A: one", "A: two")
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/app/notes.json")
    change(app, "/app/node_modules]", "/app/node_modules, /app/notes.json]")
    app.run("nomad deploy")
    app.holds("cat /app/notes.json /app/media/a", "xx")
    app.write({"Dockerfile": files["Dockerfile"] + "RUN sleep 10\n"})
    app.run("""nomad deploy >../building & until grep -q Building ../building; do kill -0 $!; sleep 0.1; done
        nomad exec sources web sh -c 'mkdir /app/late; printf x >/app/late/a'; wait $!""")
    app.holds("cat /app/late/a", "x")


@STEPS.add
def what_was_taken_over_outlasts_a_revert_and_an_undone_removal(host):
    service = '  web: {build: ., command: sh /app/code, stop_signal: SIGKILL, restart: always, volumes: [".:/app"]}'
    app = Folder(host, "taken", service, files={"Dockerfile": "FROM busybox:1\nCOPY . /app\n", "code": "sleep 999"})
    app.run("nomad deploy")
    app.write({"code": "sleep 998"})
    app.run("nomad deploy")
    write(app, "/app/media/a", "a")
    for command in ("rollback taken", "scale taken web 0"):
        expect_in(app.run(f"nomad {command} </dev/null", 1), "loses /app/media")
    app.write({"code": "exit 1"})
    expect_in(app.run("nomad deploy || true"), "has failed")
    write(app, "/app/media/b", "b")
    app.run("nomad rollback -yes taken 0")
    app.holds("cat /app/media/a /app/media/b", "ab")
    app.write({"code": "sleep 997"})
    undo = re.search("For a week, '(.*)' brings", app.run("nomad remove -yes taken"))[1]
    app.run(f"{undo} && nomad deploy")
    app.holds("cat /app/media/a /app/media/b", "ab")

    # A version without the mount of the sources writes to the same path.
    change(app, 'volumes: [".:/app"]', "volumes: []")
    app.run("nomad deploy -yes")
    write(app, "/app/media/c", "c")
    change(app, "volumes: []", 'volumes: [".:/app"]')
    app.run("nomad deploy")
    app.holds("cat /app/media/c", "c")
    expect(host.run("cat /var/lib/nomadd/host_volumes/*/replaced-*-app-media-*/[ab]"), "ab")


@STEPS.add
def pauses_are_no_releases(host):
    app = Folder(host, "pauses", web([], "environment: {A: one}, healthcheck: {test: 'true', interval: 1s}"))
    app.run("nomad deploy")
    change(app, "A: one", "A: two")
    app.run("nomad deploy")
    for _ in range(3):
        app.run("nomad stop -yes pauses && nomad deploy")
    app.run("nomad rollback pauses")
    app.holds("printf $A", "one")
    kinds = [(each["Kind"], each["Number"]) for each in host.api("/v1/job/pauses/versions?releases=true")["Releases"]]
    expect(kinds, [("rollback", 0)] + [("start", 1), ("stop", 1)] * 3 + [("deploy", 1), ("deploy", 0)])


@marks.docker
@marks.lasts(4)
def test_keeping(package):
    side_by_side(STEPS, start(), at_once=3)


@marks.docker
@marks.lasts(2)
def test_a_writer_waits_after_a_boot(package):
    client = make_host([])
    server = hosts.Host("server")
    server.run("nomadd init")
    client.join(server.token("client"))
    server.await_cluster([server], [client])
    services = web(["data:/data"]) + f'\n  front: {{image: "busybox:1", {IDLE}}}'
    app = Folder(server, "shop", services, "volumes: {data: {}}")
    app.run("nomad deploy")
    write(app, "/own", "kept")

    def running():
        return sorted(name.split("-")[0] for name in client.run("docker ps --format '{{.Names}}'").split())

    server.kill()
    client.kill()
    client.run(f"""docker kill $(docker ps -q)
        echo {uuid.uuid4()} >/run/boot && mount --bind /run/boot /proc/sys/kernel/random/boot_id""")
    client.start()
    # Both have the same delay, so by now the writer would have started too.
    eventually(lambda: expect(running(), ["front"]), 120)
    client.run("sleep 3")
    expect(running(), ["front"])
    server.start()
    eventually(lambda: expect(running(), ["front", "web"]), 120)
    eventually(lambda: app.holds("cat /own", "kept"))


@marks.docker
@marks.lasts(2)
def test_a_full_volume_leaves_room_for_its_neighbour(package):
    host = make_host([])
    disk = "/var/lib/nomadd/host_volumes"
    host.run(f"mkdir -p {disk} && mount -t tmpfs -o size=200m,mode=700 volumes {disk}")
    (host.config / "gc.hcl").write_text('client { gc_interval = "2s" }\n')
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    greedy, modest = (application(host, name, "data") for name in ("greedy", "modest"))
    eventually(lambda: host.run(f"test -s {disk}/.reserve"), 90, 1)
    greedy.run("nomad exec greedy web sh -c 'cat /dev/zero >/data/junk'", 1)
    eventually(lambda: modest.run("nomad exec modest web sh -c 'head -c 1000000 /dev/zero >/data/more'"), 90, 1)
    expect([each["ClientStatus"] for each in modest.instances("web")], ["running"])
    expect_in(host.attempt("nomad status")[1], "default--greedy-data")


@marks.docker
@marks.manual
def test_what_an_old_version_has_written_is_taken_over(options):
    if not options.old_bin:
        pytest.skip("name the directory of the old programs with --old-bin")
    hosts.prepare(options.bin, options.old_bin)
    host = start([Image(*STORE)])
    places = ["/declared/a", "/unnamed/a", "/notes.txt", "/site/new"]
    app = Folder(host, "shop", web(["/unnamed", "./notes.txt:/notes.txt", "./site:/site"], "environment: {A: one}",
                                   STORE[0]),
                 files={"notes.txt": "first-", "site/a.conf": "a"})
    app.run("nomad deploy")
    for place in places:
        write(app, place, "old")
    host.run("apt install nomadd")
    eventually(lambda: expect_in(host.attempt("nomad status")[1], "/declared are in no volume"))
    app.run("nomad deploy")
    app.holds(f"cat {' '.join(places)}", "oldoldfirst-oldold")
    # The old version knows nothing of the volumes, and must get them all the same.
    app.run("nomad rollback -yes shop 0")
    app.holds(f"cat {' '.join(places)}", "oldoldfirst-oldold")
