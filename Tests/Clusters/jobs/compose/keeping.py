"""An application and its data last until it is removed, and a week longer. Containers are asked, not plans."""
import json
import re
import time
import uuid

import pytest

from harness import Steps, eventually, expect, expect_in, host as hosts, marks, side_by_side
from harness.images import Image, start_docker

from . import make_host
from .faithful import IDLE, Folder

STEPS = Steps()
STORE = ("store:1", "VOLUME /declared")
DOCKERFILE = "FROM busybox:1\nCOPY . /app\n"
BUILT = "build: ., command: sh /app/code, stop_signal: SIGKILL, restart: always"


def start(images=()):
    host = make_host(images)
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    return host


def web(volumes, rest="", image="busybox:1"):
    return f'  web: {{image: "{image}", {IDLE}, volumes: {volumes}, {rest}}}'


def write(app, path, text, service="web"):
    app.run(f"nomad exec {app.name} {service} sh -c 'mkdir -p $(dirname {path}); printf {text} >>{path}'")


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
    for path in ("/site/a.conf", "/app.db", "/site/new/a"):
        write(app, path, "row" if path == "/app.db" else "-theirs")
    app.write({"site/b.conf": "b2", "app.db": "local", "site/new/a": "ours"})
    refusal = app.run("nomad deploy </dev/null", 1)
    expect(re.findall("[(]-lose (.*)[)]", refusal), ["web:/app.db", "web:/site/new/a"])
    app.write({"site/new/a": "-theirs"})
    app.run("nomad deploy -keep web:/app.db")
    app.holds("cat /site/a.conf /site/b.conf /app.db", "a-theirsb2row")
    app.write({"site/a.conf": "a2"})
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/site/a.conf")
    app.holds("cat /site/a.conf", "a-theirs")
    app.run("nomad deploy -lose web:/site/a.conf")
    app.holds("cat /site/a.conf /app.db", "a2row")
    expect_in(host.run("cat /var/lib/nomadd/host_volumes/*/replaced-*/a.conf"), "a-theirs")
    write(app, "/site/a.conf", "-again")
    app.run("nomad rollback -yes both 0")
    app.holds("cat /site/a.conf /site/b.conf", "a2-againb")
    change(app, "'./site:/site', ", "")
    write(app, "/site/new", "x")
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/site")


def sqlite(app, statements, closes=False):
    """Runs this host's SQLite in the files of the container. Unless it `closes`, it ends like a killed program."""
    pid = app.host.run(f"docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -q -f name={running(app)})").strip()
    app.write({"../sqlite.py": f"""import ctypes, os, sqlite3
# From another mount namespace, SQLite could delete its mounted log.
assert ctypes.CDLL(None).setns(os.open("/proc/{pid}/ns/mnt", os.O_RDONLY), 0) == 0
db = sqlite3.connect("/app.db", isolation_level=None)
print([db.execute(each).fetchall() for each in {statements!r}][-1], flush=True)
{"db.close()" if closes else "os._exit(0)"}"""})
    return app.host.run("python3 sqlite.py").strip()


def running(app):
    return next(each["ID"] for each in app.instances("web") if each["ClientStatus"] == "running")


@STEPS.add
def sqlite_keeps_its_last_transactions(host):
    app = Folder(host, "wal", web(["./app.db:/app.db"], "environment: {N: x}"), files={"app.db": ""})
    app.run("nomad deploy")
    sqlite(app, ["create table t(a)", "insert into t values (1)"], closes=True)
    sqlite(app, ["pragma journal_mode = wal", "insert into t values (2)"])
    for number, closes in ((3, True), (4, False), (5, False)):
        change(app, "N: x", "N: xx")
        app.run("nomad deploy")
        rows = sqlite(app, [f"insert into t values ({number})", "select a from t"], closes)
        expect(rows, str([(each,) for each in range(1, number + 1)]))
    expect(sqlite(app, ["pragma integrity_check"]), "[('ok',)]")

    app.run("python3 -c \"import sqlite3; sqlite3.connect('../other.db').executescript("
            "'create table t(a); insert into t values (42); pragma journal_mode = wal')\"")
    sqlite(app, ["insert into t values (9)"], closes=True)
    app.run("nomad exec wal web sh -c 'cat >/app.db' <../other.db")
    expect(sqlite(app, ["select a from t"], closes=True), "[(42,)]")
    app.run("cp ../other.db app.db")
    sqlite(app, ["insert into t values (43)"])
    # The files are equal, and only the log holds what the service has written.
    app.run("nomad deploy </dev/null")
    app.run("python3 -c \"import sqlite3; sqlite3.connect('app.db').executescript('insert into t values (0)')\"")
    expect_in(app.run("nomad deploy </dev/null", 1), "this checkout's copy stays unused")
    app.run("nomad deploy -yes && nomad deploy </dev/null")
    expect(sqlite(app, ["select a from t"]), "[(42,), (43,)]")


@STEPS.add
def data_among_the_sources_outlasts_every_command(host):
    services = "".join(f'  {name}: {{{BUILT}, volumes: [".:/app"]}}\n' for name in ("web", "worker"))
    app = Folder(host, "sources", services, files={
        "Dockerfile": DOCKERFILE, "code": "sleep 999", "media/old": "1", "db.sqlite3": "seed-", "both": "1",
        "dist/a": "1"})
    places = ["/app/top", "/app/media/a", "/app/new/a", "/app/db.sqlite3"]
    rounds = []

    def check(command):
        """No command may ask, and each service must see what the other has written."""
        output = app.run(f"({command}) </dev/null")
        written = "".join(rounds)
        if rounds:
            eventually(lambda: app.holds(f"cat {' '.join(places)}", f"{written * 3}seed-{written}"))
        rounds.append(str(len(rounds)))
        script = "; ".join(f"printf {rounds[-1]} >>{place}" for place in places)
        eventually(lambda: app.run(f"nomad exec sources worker sh -ec 'mkdir -p /app/new; {script}'"))
        return output

    check("nomad deploy")
    expect_in(check("nomad deploy"), "nothing has changed")
    # Its only question is about the downtime.
    expect(set(re.findall("Warning: Service [a-z]+ (.*?),", check("nomad restart -yes sources"))), {"has one instance"})
    check("nomad stop sources && nomad job start sources")
    for path in ("/app/both", "/app/dist/a", "/app/dist/b"):
        write(app, path, "x")
    app.write({"code": "sleep 998", "media/added": "2", "both": "2"})
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/app/both")
    check("rm media/old; nomad deploy -yes")
    app.holds("(cat /app/code /app/both /app/dist/*; ls /app/media)", "sleep 99821xxa\nadded\n")
    expect(host.run("cat /var/lib/nomadd/host_volumes/*/replaced-*/both"), "1x")
    app.write({"code": "exit 1"})
    expect_in(check("! nomad deploy"), "has failed")
    app.holds("cat /app/code", "sleep 998")
    check("nomad rollback sources 0")
    app.holds("(cat /app/code; ls /app/media)", "sleep 999a\nold\n")
    app.write({"code": "sleep 997"})
    undo = re.search("For a week, '(.*)' brings", app.run("nomad remove -yes sources"))[1]
    check(f"{undo} && nomad deploy")
    app.holds("cat /app/code", "sleep 997")

    change(app, '[".:/app"]', '[".:/app", /app/new]')
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/app/new")
    change(app, '[".:/app", /app/new]', '[".:/app:ro"]')
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/app")


@STEPS.add
def sources_without_data_keep_their_canary(host):
    def code(edition, before=""):
        return {"code": f"{before}\nexec httpd -fp 80 -h /app", "page": f"{edition}\n", "node_modules/a": edition}

    def containers():
        running = [each for each in app.instances("web") if each["ClientStatus"] == "running"]
        return [f"web-{each['ID']}" for each in sorted(running, key=lambda each: each["CreateIndex"])]

    def visits():
        return app.run("nomad exec canary front uniq /visits").split()

    visit = "httpd -p 80; while sleep 0.1; do wget -qO- http://web/page || echo dropped; done >>/visits"
    app = Folder(host, "canary", f"""  web: {{{BUILT}, expose: [80], volumes: [".:/app", /app/node_modules],
    healthcheck: {{test: 'wget -qO- 127.0.0.1/page', interval: 1s, retries: 100}}}}
  front: {{image: "busybox:1", command: [sh, -c, '{visit}'], stop_signal: SIGKILL, restart: always,
    ports: ["8099:80"], depends_on: {{web: {{condition: service_healthy}}}}}}""",
                 files={"Dockerfile": DOCKERFILE, **code("one")})
    app.run("nomad deploy")
    for path in ("/app/__pycache__/b", "/app/node_modules/.cache/b", "/app/debug.log"):
        write(app, path, "x")
    app.write(code("broken", "exit 1"))
    expect_in(app.run("! nomad deploy"), "has failed")
    app.holds("cat /app/page /app/node_modules/a", "one\none")

    app.write(code("two", "until [ -e /tmp/go ]; do sleep 0.1; done"))
    app.run("nomad deploy -detach")
    old, new = eventually(lambda: (expect(len(containers()), 2), containers())[1], 120)
    host.run(f"docker exec {old} sh -c 'mkdir /app/uploads; printf late >/app/uploads/a'")
    host.run(f"docker exec {new} touch /tmp/go")
    eventually(lambda: expect(containers(), [new]), 120)
    eventually(lambda: app.holds("cat /app/page /app/node_modules/a /app/uploads/a", "two\ntwolate"))
    app.holds("cat /app/__pycache__/b /app/node_modules/.cache/b /app/debug.log", "xxx")
    seen = visits()
    expect((seen[0], set(seen)), ("one", {"one", "two"}))
    volume = [each["ID"] for each in host.api("/v1/volumes?type=host") if "canary-sources" in each["Name"]][0]
    files = f"cd /var/lib/nomadd/host_volumes/{volume}*; find . -name page -o -name a | cut -d/ -f4- | sort"
    eventually(lambda: expect(host.run(files).split(), ["page", "uploads/a"]))

    def canary():
        return [each["Update"]["Canary"] for each in host.api("/v1/job/canary")["TaskGroups"] if each["Name"] == "web"]

    expect_in(app.run("nomad deploy"), "nothing has changed")
    expect(canary(), [1])
    # The servers know of the data too, for the releases that no checkout makes.
    eventually(lambda: expect_in(host.run("nomad node status -self -verbose"), f"{volume}=data"))
    app.run("nomad restart -yes canary web")
    expect(canary(), [0])
    app.write(code("three"))
    expect_in(app.run("nomad deploy"), "each release stops it first")
    expect(canary(), [0])
    expect_in(app.run("nomad deploy"), "nothing has changed")

    # A canary that the file demands has to share the tree with the data, and gives it back when it fails.
    change(app, "expose: [80],", "expose: [80], deploy: {update_config: {order: start-first}},")
    app.write(code("broken", "exit 1"))
    expect_in(app.run("! nomad deploy"), "has failed")
    eventually(lambda: app.holds("cat /app/page /app/node_modules/a /app/uploads/a", "three\nthreelate"))


@STEPS.add
def different_images_share_their_sources(host):
    app = Folder(host, "mixed", f"""  web: {{image: "busybox:1", {IDLE}, volumes: [".:/site:ro"]}}
  one: {{{BUILT}, volumes: [".:/app"]}}
  two: {{build: {{dockerfile: Other}}, {IDLE}, volumes: [".:/app"]}}""", files={
        "Dockerfile": DOCKERFILE, "Other": DOCKERFILE + "RUN printf built >/app/extra\n", "code": "sleep 999",
        "gone": "1"})
    app.run("nomad deploy")
    write(app, "/app/uploads/a", "a", "one")
    write(app, "/app/uploads/a", "b", "two")
    app.write({"code": "sleep 998"})
    app.run("rm gone; nomad deploy")
    app.holds("cat /site/code /site/extra /site/uploads/a /site/gone 2>&-", "sleep 998builtab")
    app.run("nomad exec mixed web touch /site/new", 1)


@STEPS.add
def a_step_and_its_service_share_a_database(host):
    step = """build: ., command: sh -ec 'cat /app/change >>/app/db.sqlite3; sh /app/check', volumes: [".:/app"]"""
    app = Folder(host, "steps", f"""  migrate: {{{step}}}
  web: {{{BUILT}, volumes: [".:/app"], depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}""",
                 files={"Dockerfile": DOCKERFILE, "code": "sleep 999", "change": "1", "check": "true"})
    app.run("nomad deploy")
    app.write({"change": "2"})
    app.run("nomad deploy")
    app.holds("cat /app/db.sqlite3", "12")
    app.write({"change": "3", "check": "false"})
    app.run("! nomad deploy")
    eventually(lambda: app.holds("(cat /app/check; head -c 3 /app/db.sqlite3)", "true123"))


@STEPS.add
def a_new_mount_of_the_sources_takes_over_the_container(host):
    app = Folder(host, "taken", f"  web: {{{BUILT}, volumes: []}}",
                 files={"Dockerfile": DOCKERFILE + "VOLUME /built\n", "code": "sleep 999", "edited": "1", "gone": "1"})
    app.run("nomad deploy")
    for path in ("/app/media/a", "/app/edited", "/built/a"):
        write(app, path, "x")
    change(app, "volumes: []", 'volumes: [".:/app"]')
    app.write({"code": "sleep 998"})
    app.run("rm gone; nomad deploy </dev/null")
    app.holds("cat /app/code /app/media/a /app/edited /built/a /app/gone 2>&-", "sleep 998x1xx")


@STEPS.add
def every_kind_of_place_is_taken_over_at_once(host):
    """The job has templates and no volumes, as one from before those were made."""
    volumes = '[".:/app", /unnamed, ./notes.txt:/notes.txt, ./site:/site]'
    app = Folder(host, "all", f"  web: {{{BUILT}, volumes: {volumes}}}", files={
        "Dockerfile": DOCKERFILE + "VOLUME /store /second\n", "code": "sleep 999", "notes.txt": "first-",
        "site/a": "1"})
    app.run("nomad deploy")
    job = json.loads(app.run("nomad job inspect all"))
    group = job["Job"]["TaskGroups"][0]
    task = group["Tasks"][0]
    del group["Volumes"], task["Meta"]["nomadd_kept"], task["Meta"]["nomadd_files"]
    task["Config"]["volumes"] = ["local/notes.txt:/notes.txt", "local/site:/site"]
    task["Templates"] = [{"DestPath": "local/notes.txt", "EmbeddedTmpl": "first-"},
                         {"DestPath": "local/site/a", "EmbeddedTmpl": "1"}]
    app.write({"../bare.json": json.dumps(job), "site/a": "2"})
    app.run("nomad remove -yes -erase all && nomad job run -json ../bare.json")
    places = ["/app/media/a", "/store/a", "/second/a", "/unnamed/a", "/site/new", "/notes.txt"]
    for place in places:
        write(app, place, "old")
    app.write({"code": "sleep 998"})
    app.run("nomad deploy </dev/null")
    app.holds(f"cat /app/code /site/a {' '.join(places)}", "sleep 9982" + "old" * 5 + "first-old")
    states = [each["TaskStates"]["web"] for each in app.instances("web") if each["ClientStatus"] == "running"]
    expect([each["Restarts"] for each in states], [0])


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
@marks.lasts(5)
def test_keeping(package):
    side_by_side(STEPS, start(), at_once=3)


@marks.docker
@marks.lasts(2)
def test_sources_are_taken_over_on_the_host_that_has_data(package):
    first, second = both = [hosts.Host(name) for name in ("first", "second")]
    for host in both:
        (host.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
    start_docker(both, [Image("busybox:1")])
    first.run("nomadd init --client")
    second.join(first.token("client"))
    first.await_cluster([first], both)
    app = Folder(first, "apart", f"  web: {{{BUILT}, scale: 2, volumes: []}}",
                 files={"Dockerfile": DOCKERFILE, "code": "sleep 999"})
    app.run("nomad deploy")
    for host in both:
        host.run(f"docker exec $(docker ps -qf name=web-) sh -c 'printf {host.name} >/app/data'")
    change(app, "volumes: []", 'volumes: [".:/app"]')
    expect_in(app.run("nomad deploy </dev/null", 1), "-lose web:/app")
    first.run("docker exec $(docker ps -qf name=web-) rm /app/data")
    app.run("nomad deploy </dev/null")
    expect(second.run("for each in $(docker ps -qf name=web-); do docker exec $each cat /app/data; done"), "second" * 2)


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
    built = Folder(host, "built", f'  web: {{{BUILT}, volumes: [".:/app", /app/node_modules]}}',
                   files={"Dockerfile": DOCKERFILE, "code": "sleep 999", "media/seed": "", "node_modules/a": "1"})
    app.run("nomad deploy")
    built.run("nomad deploy")
    for place in places:
        write(app, place, "old")
    # A version that takes over single paths gives this one a volume of its own.
    write(built, "/app/early/a", "early")
    if "keeps" in host.run("nomad node status -self -verbose"):
        built.run("nomad deploy")
    for place in ("/app/media/a", "/app/top"):
        write(built, place, "old")
    had_volumes = "shop" in host.run("nomad volume status -type host")
    host.run("apt install nomadd")
    if not had_volumes:
        eventually(lambda: expect_in(host.attempt("nomad status")[1], "/declared are in no volume"))
    eventually(lambda: built.holds("cat /app/top", "old"))
    change(app, "A: one", "A: two")
    app.run("nomad deploy")
    app.holds(f"cat {' '.join(places)}", "oldoldfirst-oldold")
    built.write({"code": "sleep 998", "node_modules/a": "2"})
    built.run("nomad deploy </dev/null")
    sources = "cat /app/code /app/node_modules/a /app/early/a /app/media/a /app/top"
    built.holds(sources, "sleep 9982earlyoldold")
    # The old version knows nothing of the volumes, and must get them all the same.
    app.run("nomad rollback -yes shop 0")
    app.holds(f"cat {' '.join(places)}", "oldoldfirst-oldold")
    built.run("nomad rollback -yes built 0")
    built.holds(sources, "sleep 9991earlyoldold")


@marks.docker
@marks.manual
def test_speed_of_many_sources(package):
    """Prints how long releases take with 50,000 files in the mount. Run it with -s."""
    host = start()
    for number in range(50000):
        file = host.root / f"big/app/{number // 100}/{number}.js"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{number}\n" * 200)
    (host.root / "big/Dockerfile").write_text("FROM busybox:1\nCOPY app /app\n")
    host.run("docker build -qt big:1 big")
    service = f"""  web: {{{BUILT}, volumes: [".:/app"], healthcheck: {{test: 'true', interval: 1s}}}}"""
    app = Folder(host, "many", service, files={"Dockerfile": "FROM big:1\nCOPY code /app/code\n"})
    for number in range(3):
        app.write({"code": f"sleep 99{number}"})
        began = time.monotonic()
        app.run("nomad deploy")
        print(f"release {number} took {time.monotonic() - began:.1f} s")
        app.holds("(cat /app/code; find /app -name *.js | wc -l)", f"sleep 99{number}50000\n")
