"""A Compose file runs as it is written, and what was private on a laptop stays so. Containers are asked, not plans."""
import hashlib
import time

from harness import Steps, eventually, expect, expect_in, marks, sandbox, side_by_side

from . import make_host

STEPS = Steps()
IDLE = "command: sleep 9999, stop_signal: SIGKILL, restart: always"
# A decomposed letter, a sign that composing replaces, an icon from a private plane, and what HCL would evaluate.
ODD = "u\u0308 \u2126 \U000F0001 ${a} %{b} {{c}}"


class Folder:
    def __init__(self, host, name, services, rest="", files=None):
        self.host, self.name = host, name
        self.write({"compose.yaml": f"name: {name}\nservices:\n{services}\n{rest}\n", **(files or {})})

    def write(self, files):
        for name, text in files.items():
            path = self.host.root / self.name / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(text.encode())

    def run(self, command, status=0):
        output = self.host.run(f"cd {self.name}; {command}", status)
        print(f"$ {command}\n{output}")
        return output

    def holds(self, reading, text):
        """Compares bytes, which a terminal might not."""
        digest = self.run(f"nomad exec {self.name} web sh -c '{reading} | sha256sum'").split()[0]
        expect(digest, hashlib.sha256(text.encode()).hexdigest())

    def instances(self, group):
        return [each for each in self.host.api(f"/v1/job/{self.name}/allocations") if each["TaskGroup"] == group]


@STEPS.add
def bytes_arrive_unchanged(host):
    written = ODD.replace("$", "$$")
    text = f"\ufeff{ODD}\r\nlast"
    app = Folder(host, "bytes", f"""  web:
    image: busybox:1
    command: [sh, -c, 'printf %s "$$0" >/argument; exec sleep 9999', '{written} $$${{GIVEN}}']
    stop_signal: SIGKILL
    environment: {{WRITTEN: '{written}', GIVEN: $GIVEN}}
    volumes: [./a.txt:/a.txt:ro, ./conf:/conf:ro]""", files={
        "a.txt": text, "conf/u\u0308.txt": text, ".env": f"GIVEN='{ODD}'\n"})
    app.run("nomad deploy")
    app.holds("cat /a.txt /conf/$(printf u\\\\314\\\\210).txt", text * 2)
    app.holds('printf %s "$WRITTEN$GIVEN"', ODD * 2)
    app.holds("cat /argument", f"{ODD} ${ODD}")


@STEPS.add
def only_a_common_network_connects(host):
    def service(name, networks):
        serve = "command: httpd -fp 80 -h /etc, stop_signal: SIGKILL, restart: always"
        return f'  {name}: {{image: "busybox:1", {serve}, networks: {networks}}}\n'

    app = Folder(host, "nets", service("proxy", "[front]") + service("web", "[front, back]")
                 + service("store", "[back]"), "networks: {front: {}, back: {}}")
    app.run("nomad deploy")
    fetch = "nomad exec nets {} timeout 3 wget -qO- http://{}/hosts"
    for pair in (("proxy", "web"), ("web", "store"), ("store", "web")):
        eventually(lambda: app.run(fetch.format(*pair)))
    app.run("! " + fetch.format("proxy", "store"))


@STEPS.add
def a_build_does_not_print_a_secret(host):
    app = Folder(host, "loud", f"  web: {{build: {{context: ., args: [API_TOKEN]}}, {IDLE}}}", files={
        "Dockerfile": "FROM busybox:1\nARG API_TOKEN\nRUN echo got $API_TOKEN; exit 1\n",
        ".env": "API_TOKEN=hunter2-build\n"})
    output = app.run("nomad deploy", 1)
    expect(("got [redacted]" in output, "hunter2" in output), (True, False))


@STEPS.add
def a_large_file_with_a_password_is_edited_and_rolled_back(host):
    def dump(number):
        return f"CREATE USER a PASSWORD 'hunter2-db';\n{'-- {{ filler }}' * 50000}\n-- {number} [hunter2-db]\n"

    app = Folder(host, "dump", f"""  web: {{image: "busybox:1", {IDLE}, environment: [DB_PASSWORD],
    volumes: ["./init.sql:/init.sql:ro"]}}""", files={".env": "DB_PASSWORD=hunter2-db\n"})
    for number in range(3):
        app.write({"init.sql": dump(number)})
        app.run("nomad deploy")
    app.holds("cat /init.sql", dump(2))
    expect("hunter2" in host.run("nomad job inspect dump"), False)
    app.run("nomad rollback dump")
    app.holds("cat /init.sql", dump(1))


@STEPS.add
def a_build_gets_no_secret_unless_it_asks(host):
    app = Folder(host, "built",
                 f"  web: {{build: {{dockerfile: sub/Recipe}}, {IDLE}, env_file: sub/more, secrets: [k]}}",
                 "secrets: {k: {file: key}}", {
                     "sub/Recipe": "FROM busybox:1\nCOPY . /www\n", ".env": "A=b\n", "sub/more": "C=d\n", "key": "e",
                     ".dockerignore": "ignored\n", "ignored/a": ""})
    listing = "nomad exec built web find /www -type f"
    public = {"/www/.dockerignore", "/www/compose.yaml", "/www/sub/Recipe"}
    expect_in(app.run("nomad deploy"), "stays out of the build")
    expect(set(app.run(listing).split()), public)
    expect_in(app.run("nomad deploy"), "nothing has changed")
    app.run("echo '!.env' >>.dockerignore; nomad deploy")
    expect(set(app.run(listing).split()), public | {"/www/.env"})


@STEPS.add
def the_port_of_a_database_opens_only_on_request(host):
    def answers(port):
        Folder(host, "ports", f"  db: {{image: 'busybox:1', command: httpd -fp 5432 -h /, stop_signal: SIGKILL, "
               f"ports: ['{port}']}}").run("nomad deploy")
        return sandbox.shell(f"curl -sm 5 --noproxy '*' -o /dev/null -w '%{{http_code}}' {host.address}:5432 || true")

    expect(answers("0.0.0.0:5432:5432"), "404")
    expect(answers("5432:5432"), "000")


@STEPS.add
def no_report_of_a_crash_has_a_secret(host):
    app = Folder(host, "crash", """  web: {image: "busybox:1", env_file: .env,
    command: [sh, -c, 'echo "cannot use $$STORE with $$PEPPER" >&2; sleep 1; exit 3']}""",
                 files={".env": "STORE=postgres://u:hunter2-pg@db/x\nPEPPER=hunter2-pepper\n"})
    outputs = [app.run("nomad deploy", 1)]
    for command in ("nomad job timeline crash", "nomad status crash"):
        outputs.append(eventually(lambda: (expect_in(text := app.run(command), "cannot use [redacted]"), text)[1], 30))
    expect_in(outputs[0], "cannot use [redacted] with [redacted]")
    expect("hunter2" in "".join(outputs) + app.run("nomad job inspect crash"), False)


@STEPS.add
def a_worker_gets_its_whole_grace_period(host):
    app = Folder(host, "grace", """  web: {image: "busybox:1", stop_grace_period: 2m, restart: always,
    command: [sh, -c, 'trap "sleep 35; echo finished; exit" TERM; sleep 9999 & wait']}""")
    app.run("nomad deploy; nomad stop -detach -yes grace")
    instance = app.instances("web")[0]["ID"]
    eventually(lambda: expect_in(host.run(f"nomad alloc logs {instance}"), "finished"), 90, 2)


@STEPS.add
def what_must_not_restart_stays_down_and_a_stopped_server_returns(host):
    app = Folder(host, "ends", f"""  mail: {{image: "busybox:1", restart: "no",
    command: [sh, -c, 'trap "exit 1" TERM; sleep 9999 & wait']}}
  queue: {{image: "busybox:1", command: [sh, -c, 'trap "exit 0" TERM; httpd -fp 8000 -h / & wait']}}
  warm: {{image: "busybox:1", command: "false"}}
  web: {{image: "busybox:1", {IDLE}, depends_on: {{queue: {{condition: service_started}},
    warm: {{condition: service_completed_successfully, required: false}}}}}}""")

    def end(group, status):
        app.run(f"nomad exec ends {group} kill 1 || true")
        eventually(lambda: expect([each["ClientStatus"] for each in app.instances(group)], [status]), 30)

    app.run("nomad deploy")
    end("queue", "complete")
    expect_in(app.run("nomad deploy"), "Starting again")
    app.run("nomad exec ends web wget -qO- queue:8000/etc/hostname")
    end("mail", "failed")
    # Nothing is to happen, and a replacement would come after five seconds.
    time.sleep(12)
    expect(len(app.instances("mail")), 1)
    expect_in(app.run("nomad deploy", 1), "mail is down")
    app.run("nomad restart -yes ends mail")


@marks.docker
@marks.lasts(3)
def test_faithful(package):
    host = make_host([])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    side_by_side(STEPS, host, at_once=3)
