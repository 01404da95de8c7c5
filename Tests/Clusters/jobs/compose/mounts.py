"""Any file of a checkout arrives in a mount, and only those who may run it can read it. Containers are asked."""
import os
import re
import time

from harness import Steps, eventually, expect, expect_in, host as hosts, marks, side_by_side, wait
from harness.images import Image, start_docker

from .faithful import IDLE, Folder
from .keeping import BUILT, DOCKERFILE, change, start, web, write

STEPS = Steps()
COMMIT = "git init -q; git add -A; git -c user.name=a -c user.email=a@example.com commit -qm a"
LISTING = "find . -type f -o -type l | sort | while read -r f; do echo $f; readlink $f || sha256sum <$f; done"


def sent(output):
    units = {"B": 1, "KiB": 1 << 10, "MiB": 1 << 20}
    return sum(float(number) * units[unit] for number, unit in re.findall(r"sent ([0-9.]+) (\w+)", output))


@STEPS.add
def any_file_arrives_and_only_once(host):
    app = Folder(host, "any", web(["./content:/www:ro", "./content:/copy:ro", "./database.js:/database.js"]), files={
        "database.js": "one", **{f"content/{number % 7}/{number}": os.urandom(2000).hex() for number in range(600)}})
    app.run("""head -c 9000000 /dev/urandom >content/film; ln -s ../film content/1/link; mkdir content/empty
        printf '#!/bin/sh\\necho ran' >content/run; chmod +x content/run database.js
        nomadd secret >content/cluster.secret""")
    assert sent(app.run("nomad deploy")) > 9e6
    expected = app.run(f"cd content; rm cluster.secret; LC_ALL=C; export LC_ALL; {LISTING}")
    expect(app.run(f"nomad exec any web sh -c 'cd /www; {LISTING}'"), expected)
    expect(app.run("nomad exec any web sh -c '/copy/run; ls -d /www/empty; ! touch /www/a 2>&-'"), "ran\n/www/empty\n")
    expect_in(app.run("nomad deploy"), "nothing has changed")
    app.write({"content/3/3": "new", "database.js": "two"})
    assert 0 < sent(app.run("nomad deploy")) < 200e3
    app.holds("cat /www/3/3 /database.js", "newtwo")


@STEPS.add
def the_job_shows_no_content(host):
    app = Folder(host, "hidden", web(["./config.yml:/config.yml:ro", "./conf:/conf"], "configs: [one, two]"),
                 "configs: {one: {file: one}, two: {content: 'requirepass marker-2'}}",
                 files={"config.yml": "smtp_password: marker-0", "conf/a": "marker-a", "one": "marker-1"})
    app.run("nomad deploy")
    app.holds("cat /config.yml /conf/a /one /two", "smtp_password: marker-0marker-amarker-1requirepass marker-2")
    instance = app.instances("web")[0]["ID"]
    shown = app.run(f"""nomad job inspect hidden; nomad operator api '/v1/job/hidden/submission?version=0'
        nomad operator api /v1/allocation/{instance}; cd /var/lib/nomadd/alloc/{instance}
        find */local -type f -exec cat {{}} +""")
    expect("marker-" in shown, False)


@STEPS.add
def ignored_data_is_asked_about_once(host):
    app = Folder(host, "ignored", web(["./data:/data", "./state:/state", "./conf:/conf:ro"]), files={
        ".gitignore": "data\nstate/*\n!.keep\nlocal\n", "data/a": "dev", "state/a": "dev", "state/.keep": "",
        "conf/common": "1", "conf/local": "mine"})
    app.run(COMMIT)
    expect(re.findall("[(]-lose (.*)[)]", app.run("nomad deploy </dev/null", 1)), ["./data", "./state"])
    app.run("nomad deploy -copy ./data -lose ./state")
    app.holds("(cat /data/* /conf/*; ls -A /state)", "dev1mine")
    expect_in(app.run("nomad deploy </dev/null"), "nothing has changed")
    app.run("git clone -q . ../clone; cd ../clone; printf 2 >conf/common; nomad deploy </dev/null")
    app.holds("cat /data/* /conf/*", "dev2mine")
    expect_in(app.run("cd ../clone; printf his >conf/local; nomad deploy </dev/null", 1), "-lose conf")


@STEPS.add
def a_run_on_the_laptop_is_no_release(host):
    app = Folder(host, "local", f'  web: {{{BUILT}, volumes: [".:/app"]}}', files={
        "Dockerfile": DOCKERFILE, "code": "sleep 999", ".gitignore": "rows\n.env\n", "rows": "a", ".env": "KEY=real"})
    expect_in(app.run(f"{COMMIT}; nomad deploy </dev/null", 1), "web would not find KEY in /app/.env")
    change(app, "volumes:", "env_file: .env, volumes:")
    app.run("git -c user.name=a -c user.email=a@example.com commit -qam b; nomad deploy </dev/null")
    write(app, "/app/rows", "b")
    app.run("git clone -q . ../local-clone; cd ../local-clone; nomad deploy </dev/null")
    app.write({"rows": "laptop", "code": "sleep 998"})
    expect_in(app.run("nomad deploy </dev/null"), "stays as the service has written")
    app.holds("cat /app/code /app/rows", "sleep 998ab")
    app.run("nomad rollback -yes local")
    app.holds("cat /app/code /app/rows", "sleep 999ab")


@STEPS.add
def a_file_that_is_meant_for_the_build_is_a_conflict(host):
    app = Folder(host, "meant", f'  web: {{{BUILT}, volumes: [".:/app"]}}', files={
        "Dockerfile": DOCKERFILE, "code": "sleep 999", ".gitignore": "made\n", ".dockerignore": "!made\n", "made": "a",
        "theme/style": "a"})
    app.run(f"(cd theme; {COMMIT}); {COMMIT}; nomad deploy </dev/null")
    write(app, "/app/made", "b")
    write(app, "/app/theme/style", "b")
    app.write({"made": "new", "theme/style": "new"})
    asked = re.findall("[(]-lose (.*)[)]", app.run("nomad deploy </dev/null", 1))
    expect(asked, ["web:/app/made", "web:/app/theme/style"])
    app.holds("cat /app/made /app/theme/style", "abab")
    app.run("nomad deploy -lose web:/app/made -lose web:/app/theme/style")
    app.holds("cat /app/made /app/theme/style", "newnew")


@STEPS.add
def a_public_service_gets_private_files_only_after_a_question(host):
    service = '  web: {image: "busybox:1", command: httpd -fh /www, stop_signal: SIGKILL, ports: ["8097:80"], %s}'
    app = Folder(host, "site", service % 'volumes: [".:/www:ro"]', files={
        ".gitignore": ".env\n*.sql\n", ".env": "KEY=hunter2", "public/index.html": "page", "public/dump.sql": "rows"})
    expect_in(app.run(f"{COMMIT}; nomad deploy </dev/null", 1), "might show visitors /www/.env and other files")
    change(app, '".:', '"./public:')
    expect_in(app.run("nomad deploy </dev/null", 1), "might show visitors /www/dump.sql,")
    app.run("rm public/dump.sql; nomad deploy </dev/null")


@STEPS.add
def a_web_server_sees_what_the_application_writes(host):
    app = Folder(host, "parts", f"""  app: {{{BUILT}, user: "82", volumes: [".:/app"]}}
{web(["./public:/public:ro"])}""", files={"Dockerfile": DOCKERFILE, "code": "sleep 999", "public/page": "one"})
    app.run("nomad deploy")
    write(app, "/app/public/uploads/a", "upload", "app")
    app.write({"public/page": "two"})
    app.run("nomad deploy")
    app.holds("cat /public/page /public/uploads/a", "twoupload")


@STEPS.add
def a_folder_has_its_variables_and_a_schedule_its_image(host):
    app = Folder(host, "vars", f"""{web([".:/app:ro", "/app/cache"], "env_file: .env")}
  job: {{image: "busybox:1", x-schedule: "0 3 1 1 *", command: "ls /bin/sh", volumes: ["tools:/bin"]}}""",
                 "volumes: {tools: {}}", files={".env": "KEY=first\n"})
    app.run("nomad deploy && nomad env set vars KEY=second")
    app.holds("cat /app/.env", "KEY=second\n")
    expect_in(app.run("nomad restart -yes vars job"), "/bin/sh")


@STEPS.add
def a_restart_keeps_the_files_of_the_container(host):
    app = Folder(host, "own", web(["/var/cache/a"], "environment: {A: one}"))
    app.run("nomad deploy")
    places = ["/top", "/etc/new/a", "/var/cache/beside", "/var/cache/a/a"]
    for text in "12":
        for place in places:
            write(app, place, text)
        app.run("nomad restart -yes own")
    app.holds(f"cat {' '.join(places)}", "12" * 4)
    change(app, "A: one", "A: two")
    app.run("nomad deploy")
    app.holds(f"cat {' '.join(places)} 2>&-", "12")


@marks.docker
@marks.lasts(3)
def test_mounts(package):
    side_by_side(STEPS, start(), at_once=3)


@marks.docker
@marks.lasts(3)
def test_only_what_was_written_ties_a_service_to_its_host(package):
    server, *clients = [hosts.Host(name) for name in ("server", "one", "two", "three")]
    start_docker(clients, [Image("busybox:1")])
    (server.config / "quick.hcl").write_text('server {\n min_heartbeat_ttl = "2s"\n heartbeat_grace = "2s"\n}\n')
    server.run("nomadd init")
    for client in clients:
        (client.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
        client.join(server.token("client"))
    server.await_cluster([server], clients)
    writer = f'\n  writer: {{image: "busybox:1", {IDLE}, volumes: ["./notes:/notes"]}}'
    app = Folder(server, "free", web(["./conf:/conf", "/tmp"]) + writer, files={"conf/a": "1", "notes": "1"})
    app.run("nomad deploy")
    write(app, "/notes", "2", "writer")

    def home(service):
        own = [each for each in app.instances(service) if each["ClientStatus"] == "running"]
        expect(len(own), 1)
        return next(each for each in clients if each.name == own[0]["NodeName"]), own[0]["NodeID"]

    def reported(node):
        return sorted(re.findall("=([a-z]+)", server.api(f"/v1/node/{node}")["Attributes"].get(
            "unique.nomadd.kept_content", "")))

    first, node = home("web")
    eventually(lambda: expect(reported(node), ["data", "unwritten", "unwritten"]))
    first.kill()
    first.run("docker kill $(docker ps -q)")
    eventually(lambda: expect(home("web")[0] is first, False), 180, 1)
    app.holds("cat /conf/a", "1")
    expect([each["ClientStatus"] for each in app.instances("writer")], ["lost"])

    second, node = home("web")
    eventually(lambda: expect(reported(node), ["unwritten", "unwritten"]))
    server.run(f"nomad node drain -enable -yes -detach {node}")
    eventually(lambda: expect(home("web")[0] in (first, second), False), 120, 1)
    first.start()
    eventually(lambda: expect(app.run("nomad exec free writer cat /notes"), "12"), 120, 1)

    report = """  report: {image: "busybox:1", command: cat /forms/a, x-schedule: "0 0 29 2 *",
    volumes: ["./forms:/forms"]}"""
    app = Folder(server, "reports", report, files={"forms/a": "blank form\n"})
    expect_in(app.run("nomad deploy; nomad restart reports report"), "blank form")
    (run,) = (each for each in server.api("/v1/allocations") if each["JobID"].startswith("reports/"))
    volume = next(each["ID"] for each in server.api("/v1/volumes?type=host") if "reports" in each["Name"])
    eventually(lambda: expect_in(str(server.api(f"/v1/node/{run['NodeID']}")["Attributes"]), f"{volume}=unwritten"))
    next(each for each in clients if each.name == run["NodeName"]).kill()
    wait("another host", lambda: server.api(f"/v1/volume/host/{volume}")["NodeID"] != run["NodeID"], 120, 1)
    expect_in(app.run("nomad restart reports report"), "blank form")


@marks.docker
@marks.manual
def test_speed_of_many_files(package):
    """Prints how long a release takes with 20,000 mounted files, of which one has changed. Run it with -s."""
    host = start()
    files = {f"site/{number // 100}/{number}.js": os.urandom(500).hex() for number in range(20000)}
    for name, mounts in {"none": [], "read-only": ["./site:/site:ro"], "writable": ["./site:/site"]}.items():
        app = Folder(host, name, web(mounts, "environment: {A: x}, healthcheck: {test: 'true', interval: 1s}"),
                     files=files if mounts else {})
        app.run("nomad deploy")
        for number in range(3):
            change(app, "A: x", "A: xx")
            app.write({"site/7/700.js": str(number)})
            began = time.monotonic()
            output = app.run("nomad deploy")
            print(f"{name}: {time.monotonic() - began:.1f} s, and {sent(output) / 1024:.0f} KiB were sent")
            if mounts:
                app.holds("(cat /site/7/700.js; find /site -type f | wc -l)", f"{number}20000\n")
