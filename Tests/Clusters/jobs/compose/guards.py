"""No way of changing an application gets around its guards, and no deploy reaches into another application."""
import json
import time

from harness import Steps, eventually, expect, expect_in, marks, side_by_side

from .faithful import IDLE, Folder
from .keeping import DOCKERFILE, change, start, web
from .mounts import COMMIT

STEPS = Steps()
WRITER = """job "writer" {
  update { min_healthy_time = "1s" }
  group "web" {
    volume "data" {
      type   = "host"
      source = "writer-data"
    }
    task "web" {
      driver = "docker"
      config {
        image = "busybox:1"
        args  = ["sleep", "999"]
      }
    }
  }
}
"""


@STEPS.add
def no_way_starts_a_second_writer(host):
    app = Folder(host, "writer", "", files={"writer.nomad.hcl": WRITER})
    app.run("nomad deploy writer.nomad.hcl")
    job = json.loads(app.run("nomad job inspect writer"))
    job["Job"]["TaskGroups"][0]["Count"] = 2
    app.write({"../two.json": json.dumps(job), "../scale.json": json.dumps({"Count": 2, "Target": {"Group": "web"}})})
    for command in ("nomad scale writer web=2", "nomad job scale writer web 2", "nomad job run -json ../two.json",
                    "nomad operator api -X POST /v1/job/writer/scale <../scale.json"):
        expect_in(app.run(f"{command} || true"), "corrupts a database")
    expect(host.api("/v1/job/writer")["Version"], 0)


@STEPS.add
def a_release_fails_if_its_image_cannot_be_pulled(host):
    host.run("docker tag busybox:1 127.0.0.1:9/stale:latest")
    job = WRITER.replace("writer", "stale").replace("busybox:1", "127.0.0.1:9/stale:latest")
    job = job[:job.index('    volume "data"')] + job[job.index('    task "web"'):]
    app = Folder(host, "stale", "", files={"one.hcl": job, "two.hcl": job.replace("999", "998")})
    app.run("nomad job run one.hcl")
    before = [each["ID"] for each in app.instances("web")]
    expect_in(app.run("! nomad job run two.hcl"), "Failed to pull")
    expect([each["ID"] for each in app.instances("web")], before)
    app.run("nomad job revert stale 0; nomad restart -yes stale")
    first = Folder(host, "first", f'  web: {{image: "127.0.0.1:9/stale:latest", {IDLE}}}')
    expect_in(first.run("! nomad deploy"), "Failed to pull")
    expect([each for each in first.instances("web") if each["ClientStatus"] == "running"], [])


@STEPS.add
def a_copy_answers_no_caller_of_its_original(host):
    app = Folder(host, "store", f'  api: {{image: "busybox:1", {IDLE}, labels: ["nomadd.allow=blog"]}}')
    app.run("nomad deploy")
    expect_in(app.run("nomad deploy -name store-staging", 1), "requests that blog sends to the api of store")
    change(app, "allow=blog", "allow=blog-staging")
    app.run("nomad deploy -name store-staging")


@STEPS.add
def a_build_stays_in_its_application_and_gets_no_secret(host):
    app = Folder(host, "live", web([], "environment: {A: one}"), files={
        "Dockerfile": DOCKERFILE, ".gitignore": ".env.production\n", ".env.production": "A=1", ".env.example": "A="})
    app.run(f"nomad deploy; {COMMIT}; nomadd secret >any-name")
    app.write({"../branch.yaml": "services: {web: {build: .}}"})
    app.run("nomad deploy -name live-pr compose.yaml ../branch.yaml")
    expect(app.run("nomad exec live-pr web sh -c 'cd /app; ls -d .env* any-name 2>&-; true'"), ".env.example\n")
    change(app, "A: one", "A: two")
    app.run("nomad deploy")
    expect(app.run("nomad exec live web sh -c 'ls /app 2>&-; echo $A'"), "two\n")


@STEPS.add
def a_port_is_open_only_for_its_protocol(host):
    app = Folder(host, "game", '  web: {image: "busybox:1", command: httpd -fp 25565, stop_signal: SIGKILL, '
                 'ports: ["25565:25565", "27015:27015/udp"]}')
    app.run("nomad deploy")
    ports = app.run(f"docker port web-{app.instances('web')[0]['ID']}")
    expect({line.split()[0] for line in ports.splitlines()}, {"27015/udp", "25565/tcp"})


@STEPS.add
def a_paused_schedule_does_not_run_and_makes_up_nothing(host):
    app = Folder(host, "bills", '  bill: {image: "busybox:1", command: "true", x-schedule: "* * * * *"}\n' + web([]))
    expect_in(app.run("nomad deploy"), "scheduled: * * * * * UTC, next at ")
    change(app, "web: {", "web: {environment: {BAD: one}, ")
    app.run("nomad deploy; nomad scale bills bill=0")
    expect_in(app.run("nomad rollback bills"), "to version 0", "bill is resumed")
    expect_in(app.run("nomad scale bills bill=0"), "bill is paused")

    def runs():
        return [int(each["ID"].rpartition("-")[2]) for each in host.api("/v1/jobs") if each["ParentID"] == "bills"]

    paused = time.time()
    time.sleep(63 - paused % 60)
    resumed = time.time()
    expect_in(app.run("nomad scale bills bill=1"), "bill is scheduled")
    eventually(lambda: expect(max(runs(), default=0) > resumed, True), 150, 1)
    expect([each for each in runs() if each > paused and (each < resumed or each // 60 == resumed // 60)], [])


@marks.docker
@marks.lasts(3)
def test_guards(package):
    side_by_side(STEPS, start(), at_once=3)
