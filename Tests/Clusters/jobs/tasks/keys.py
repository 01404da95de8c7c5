"""The keys of jobs and of the drivers `exec` and `raw_exec`, each seen from outside."""
import base64
import contextlib
import http.server
import json
import os
import pathlib
import socket
import ssl
import threading
import time

from harness import Steps, eventually, expect, expect_in, sandbox, shell, wait
from jobs.workloads.desk import FOREVER, NO_RESTART, becomes, task, template

from .site import NO_RETRY, QUICK, block, failure, output, shows

BRIDGE_PORT = block("network", 'mode = "bridge"', 'port "http" { to = 80 }')

SIDE_BY_SIDE = Steps()


@contextlib.contextmanager
def web_server(is_secure=False):
    """Yields its port, and the requests that it has got. It has `/file`; `/slow` takes three seconds."""
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            requests.append((self.command, self.path, self.headers.get("X-Word"), body))
            time.sleep(3 if self.path == "/slow" else 0)
            with contextlib.suppress(OSError):
                self.send_response(404 if self.path == "/missing" else 200)
                self.send_header("Content-Length", "8")
                self.end_headers()
                self.wfile.write(b"content\n")

        do_POST = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("", 0), Handler) as server:
        if is_secure:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(f"{sandbox.HOME}/self-signed.pem")
            context.sni_callback = lambda _, name, __: requests.append(("hello", name))
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port, requests
        finally:
            server.shutdown()


def secret(name, path, *lines):
    return block(f'secret "{name}"', 'provider = "nomad"', f'path = "{path}"', *lines)


# Jobs and their placement


@SIDE_BY_SIDE.add
@shows("task.shutdown_delay", "group.shutdown_delay")
def a_restart_waits_while_the_service_of_the_group_is_withdrawn(desk):
    service = block("service", f'name = "{desk.job[:40]}"', 'provider = "nomad"')
    script = "trap 'date +%s.%N; exit' INT; while :; do sleep 0.1; done"
    desk.run(QUICK + 'shutdown_delay = "2s"\n' + service + task(script, more='shutdown_delay = "4s"'))
    [one] = desk.find("running")
    for number, (words, delay) in enumerate(((["-task", "main"], 4), ([], 6))):
        becomes(lambda: len(desk.ask(f"service/{desk.job[:40]}")), 1)
        start = time.time()
        restart = desk.servers[0].begin(desk.command, ["alloc", "restart", *words, one])
        wait("the service to go", lambda: not desk.ask(f"service/{desk.job[:40]}"), 30)
        withdrawn = time.time()
        restart.communicate()
        signalled = eventually(lambda: float(wait("the signal", lambda: desk.logs(one).split()[number:])[0]))
        expect((signalled - start >= delay, withdrawn < signalled), (True, True))


@SIDE_BY_SIDE.add
@shows("template.change_script", "template.once", "change_script.command", "change_script.args",
       "change_script.timeout", "change_script.fail_on_error", "change_script.run_on_first_render")
def a_change_runs_a_script(desk):
    text = '{{ with nomadVar "nomad/jobs/%s" }}{{ .word }}{{ end }}' % desk.job
    script = "cat local/file local/once >>local/seen; if grep -q slow local/file; then sleep 60; fi"
    change = block("change_script", 'command = "/bin/sh"', f'args = ["-c", "{script}"]', 'timeout = "5s"',
                   "fail_on_error = true", "run_on_first_render = true")
    desk.nomad("var", "put", f"nomad/jobs/{desk.job}", "word=one")
    desk.run(QUICK + NO_RETRY + task(FOREVER, more=template(text, "local/file", 'change_mode = "script"\n' + change)
                                     + template(text, "local/once", "once = true")))
    [one] = desk.find("running")
    becomes(lambda: desk.nomad("alloc", "fs", one, "main/local/seen"), "oneone")
    desk.nomad("var", "put", "-force", f"nomad/jobs/{desk.job}", "word=slow")
    eventually(lambda: expect(len(desk.allocations("failed")), 1), 50)
    expect(desk.nomad("alloc", "fs", one, "main/local/seen"), "oneoneslowone")


@SIDE_BY_SIDE.add
@shows("reschedule.delay", "reschedule.delay_function", "reschedule.max_delay")
def the_delay_of_rescheduling_grows_up_to_its_maximum(desk):
    groups = [block(f'group "{name}"', NO_RESTART, task("exit 1"), block(
        "reschedule", 'delay = "6s"', f'delay_function = "{name}"', 'max_delay = "7s"', "unlimited = true",
        "attempts = 0"))
        for name in ("constant", "exponential", "fibonacci")]
    desk.nomad("job", "run", "-detach", "-", text=block(f'job "{desk.job}"', 'type = "batch"', *groups))

    def delays():
        return {one["TaskGroup"]: [event["Delay"] / 1e9 for event in one["RescheduleTracker"]["Events"]][:3]
                for one in desk.allocations() if one["RescheduleTracker"]}

    eventually(lambda: expect(delays(), {"constant": [6, 6, 6], "exponential": [6, 7, 7], "fibonacci": [6, 6, 7]}))


@SIDE_BY_SIDE.add
@shows("service.check", "check.name", "check.type", "check.path", "check.method", "check.header", "check.body",
       "check.port", "check.protocol", "check.tls_skip_verify", "check.tls_server_name", "check.interval",
       "check.timeout", "check.on_update", "check.address_mode", "service.on_update")
def checks_ask_as_they_are_told(desk):
    def http(name, port, path, *lines):
        return check(name, 'type = "http"', f'port = "{port}"', f'path = "{path}"', *lines)

    with web_server() as (plain, requests), web_server(is_secure=True) as (secure, handshakes):
        ignored = 'on_update = "ignore"'
        checks = [http("posted", plain, "/file", 'method = "POST"', 'body = "text"', 'header { X-Word = ["sent"] }'),
                  http("slow", plain, "/slow", ignored),
                  http("trusting", secure, "/file", 'protocol = "https"', "tls_skip_verify = true",
                       'tls_server_name = "named.example"'),
                  http("careful", secure, "/file", 'protocol = "https"', ignored),
                  check("inside", 'type = "tcp"', 'port = "81"', 'address_mode = "alloc"')]
        services = service("checked", 'address = "10.77.0.1"', *checks) + service(
            "lenient", 'address = "10.77.0.1"', ignored, http("missing", plain, "/missing"))
        expect_in(desk.run(QUICK + BRIDGE_PORT + services + task("exec busybox httpd -f -p 81")), "successful")
        [one] = desk.find("running")
        path = f"client/allocation/{one}/checks"
        becomes(lambda: {each["Check"]: each["Status"] for each in desk.ask(path).values()},
                {"posted": "success", "slow": "failure", "trusting": "success", "careful": "failure",
                 "inside": "success", "missing": "failure"})
        eventually(lambda: expect(requests.count(("POST", "/file", "sent", "text")) > 5, True), 30)
        expect(("hello", "named.example") in handshakes, True)


@SIDE_BY_SIDE.add
@shows("resources.memory_max")
def a_task_may_use_memory_up_to_its_maximum(desk):
    desk.ask("operator/scheduler/configuration", {"MemoryOversubscriptionEnabled": True}, "PUT")
    for driver in ("raw_exec", "exec"):
        def using(megabytes):
            # `dd` fills one block in its memory.
            script = f"exec dd if=/dev/zero of=/dev/null bs={megabytes}M count=1"
            return task(script, driver=driver).replace("cpu = 20", "cpu = 20\nmemory_max = 96")

        output(desk, using(64))
        expect_in(failure(desk, using(128)), "137")


@SIDE_BY_SIDE.add
def the_variables_of_a_job_replace_those_of_its_account(desk):
    more = 'env { HOME = "/local" }\n' + template("USER=own", "local/env", "env = true")
    expect(output(desk, task("echo $HOME $USER $LOGNAME", driver="exec", more=more)), "/local own nobody\n")


@SIDE_BY_SIDE.add
@shows("job.id", "job.name", "job.namespace", "job.region", "job.task", "job.group", "job.meta", "group.meta",
       "group.task", "task.meta", "task.env")
def names_and_variables_reach_the_task(desk):
    script = "echo $NOMAD_META_a $NOMAD_META_b $NOMAD_META_c $WORD $NOMAD_JOB_NAME"
    group = 'meta { b = "group" }\n' + task(script, more='meta { c = "task" }\nenv { WORD = "env" }')
    expect(output(desk, group, more='name = "shown"\nmeta { a = "job" }'), "job group task env shown\n")
    desk.nomad("namespace", "apply", "other")
    loose = task("true", "loose")
    text = block('job "label"', 'id = "own"', 'namespace = "other"', 'type = "batch"', loose)
    desk.nomad("job", "run", "-", text=text)
    expect([one["TaskGroup"] for one in desk.ask("job/own/allocations?namespace=other")], ["loose"])
    expect_in(desk.run(loose, more='region = "far"', status=1), "No path to region")


@shows("constraint.version", "constraint.semver", "constraint.regexp", "constraint.set_contains", "affinity.version",
       "affinity.semver", "affinity.regexp", "affinity.set_contains", "affinity.set_contains_any",
       "affinity.set_contains_all", "constraint.distinct_hosts", "constraint.distinct_property")
def short_forms_choose_the_node(desk):
    forms = {"version": ("< 2", "> 2"), "semver": ("< 2.0.0", "> 2.0.0"), "regexp": ("^1", "^3"),
             "set_contains": ("1.0.0", "3.0.0")}
    more = {"set_contains_any": ("1.0.0,9", "3.0.0,9"), "set_contains_all": ("1.0.0", "3.0.0")}
    groups = {}
    for kind, table in (("constraint", forms), ("affinity", forms | more)):
        for form, values in table.items():
            for agent, value in zip(("agent1", "agent2"), values):
                rule = block(kind, 'attribute = "${meta.release}"', f'{form} = "{value}"')
                groups[f"{kind}-{form}-{agent}"] = rule + task("true")
    groups["hosts"] = "count = 3\nconstraint { distinct_hosts = true }\n" + task(FOREVER)
    groups["property"] = 'count = 3\nconstraint { distinct_property = "${node.datacenter}" }\n' + task(FOREVER)
    text = block(f'job "{desk.job}"', 'type = "batch"', *(block(f'group "{name}"', groups[name]) for name in groups))
    desk.nomad("job", "run", "-", text=text, status=2)
    placed = sorted((one["TaskGroup"], one["NodeName"]) for one in desk.allocations())
    expect([pair for pair in placed if "agent" in pair[0]],
           sorted((name, name[-6:]) for name in groups if "agent" in name))
    expect([name for name, _ in placed if "agent" not in name], ["hosts", "hosts", "property"])


@SIDE_BY_SIDE.add
@shows("group.scaling", "task.scaling", "scaling.enabled", "scaling.min", "scaling.max", "scaling.policy",
       "scaling.type")
def scaling_has_bounds_and_a_policy_for_an_autoscaler(desk):
    policy = block("scaling", "enabled = false", "min = 1", "max = 2", 'type = "horizontal"', 'policy { a = "b" }')
    desk.run(QUICK + policy + task(FOREVER, more=block('scaling "cpu"', "min = 10", "max = 50")))
    for count, bound in (("0", "minimum"), ("3", "maximum")):
        expect_in(desk.nomad("job", "scale", desk.job, count, status=1), bound)
    listed = {one["Type"]: one for one in desk.ask(f"scaling/policies?job={desk.job}")}
    expect({kind: one["Enabled"] for kind, one in listed.items()}, {"horizontal": False, "vertical_cpu": True})
    expect(desk.ask(f"scaling/policy/{listed['horizontal']['ID']}")["Policy"], {"a": "b"})


@SIDE_BY_SIDE.add
@shows("periodic.enabled", "periodic.cron")
def a_periodic_job_can_be_turned_off(desk):
    off = type(desk)(desk.command, desk.servers, desk.clients, desk.job + "-off")
    for each, state in ((off, "false"), (desk, "true")):
        each.run(task("true"), "batch", block("periodic", 'cron = "*/2 * * * * * *"', f"enabled = {state}"))
    becomes(lambda: len(desk.ask(f"jobs?prefix={desk.job}/")) >= 2, True)
    expect(desk.ask(f"jobs?prefix={off.job}/"), [])


# Processes


@SIDE_BY_SIDE.add
@shows("task.user", "raw_exec.work_dir", "raw_exec.denied_envvars", "raw_exec.oom_score_adj")
def raw_exec_runs_as_it_is_told(desk):
    config = 'work_dir = "/usr"\ndenied_envvars = ["*_KEY"]\noom_score_adj = 700'
    more = 'user = "daemon"\nenv {\nA_KEY = "a"\nKEPT = "kept"\n}'
    script = "id -un; pwd; echo $A_KEY $KEPT; cat /proc/self/oom_score_adj"
    expect(output(desk, task(script, config=config, more=more)).split(), ["daemon", "/usr", "kept", "700"])


@SIDE_BY_SIDE.add
@shows("exec.work_dir", "exec.cap_add", "exec.cap_drop", "exec.pid_mode", "exec.ipc_mode", "resources.secrets")
def exec_runs_as_it_is_told(desk):
    script = "pwd; grep CapEff /proc/self/status; readlink /proc/self/ns/pid /proc/self/ns/ipc; "
    script += "df --output=size /secrets"
    own = [os.readlink(f"/proc/self/ns/{kind}") for kind in ("pid", "ipc")]
    usual = output(desk, task(script, driver="exec")).split()
    expect([usual[0], int(usual[2], 16), usual[3] in own, usual[4] in own, usual[6]],
           ["/", 1 << 10, False, False, "1024"])
    config = 'work_dir = "/usr"\ncap_add = ["kill"]\ncap_drop = ["all"]\npid_mode = "host"\nipc_mode = "host"'
    told = task(script, driver="exec", config=config).replace("cpu = 20", "cpu = 20\nsecrets = 3")
    printed = output(desk, told).split()
    expect([printed[0], int(printed[2], 16), *printed[3:5], printed[6]], ["/usr", 1 << 5, *own, "3072"])
    expect_in(failure(desk, task("true", driver="exec", config='cap_drop = ["net_bind"]')), "cap_drop", "net_bind")


@SIDE_BY_SIDE.add
@shows("task.success_exit_codes", "logs.disabled")
def exit_codes_and_logs_follow_the_job(desk):
    desk.run(NO_RETRY + "".join(
        task("echo word; exit 24", driver, driver, "success_exit_codes = [24]\nlogs { disabled = true }")
        for driver in ("exec", "raw_exec")), "batch")
    [done] = desk.find("complete")
    logs = pathlib.Path(desk.client_of(done).data, "alloc", done, "alloc/logs")
    expect([path.name for path in logs.iterdir() if path.is_file() and path.read_text()], [])


@SIDE_BY_SIDE.add
@shows("task.action", "action.command", "action.args")
def an_action_runs_in_its_task(desk):
    action = block('action "greet"', 'command = "/bin/sh"', 'args = ["-c", "echo from $NOMAD_TASK_NAME"]')
    desk.run(QUICK + task(FOREVER, more=action))
    words = ["job", "action", "-job", desk.job, "-group", "group", "-task", "main", "-t=false", "-i=false", "greet"]
    expect(desk.nomad(*words), "from main\n")


# Files

@SIDE_BY_SIDE.add
@shows("artifact.headers", "artifact.mode", "artifact.destination", "artifact.insecure", "artifact.options",
       "artifact.chown")
def artifacts_are_fetched_as_they_are_told(desk):
    with web_server(is_secure=True) as (port, requests):
        source = f'source = "https://127.0.0.1:{port}/file"'
        expect_in(failure(desk, task("true", more=block("artifact", source))), "certificate")
        artifact = block("artifact", source, "insecure = true", 'mode = "file"', 'destination = "local/named"',
                         "chown = true", 'headers { X-Word = "sent" }', 'options { version = "2" }')
        printed = output(desk, task("cat local/named; stat -c %U local/named", more='user = "daemon"\n' + artifact))
    expect((printed, requests[-1]), ("content\ndaemon\n", ("GET", "/file?version=2", "sent", "")))


@SIDE_BY_SIDE.add
@shows("template.destination", "template.source", "template.perms", "template.uid", "template.gid",
       "template.left_delimiter", "template.right_delimiter", "template.error_on_missing_key")
def templates_are_written_as_they_are_told(desk):
    first = template('[[ "{" ]]{ print "rendered" }}', "local/source", 'left_delimiter = "[["\nright_delimiter = "]]"')
    writer = task("cp local/source $NOMAD_ALLOC_DIR", "first", more=first + 'lifecycle { hook = "prestart" }')
    second = block("template", 'source = "../alloc/source"', 'destination = "local/file"', 'perms = "640"', "uid = 7",
                   "gid = 8")
    expect(output(desk, writer + task("cat local/file; stat -c ' %a %u %g' local/file", more=second)),
           "rendered 640 7 8\n")
    missing = '{{ (parseJSON "{}").absent }}'
    expect(output(desk, task("cat local/file", more=template(missing, "local/file"))), "<no value>")
    strict = template(missing, "local/file", "error_on_missing_key = true")
    expect_in(failure(desk, task("true", more=strict)), "absent")


@SIDE_BY_SIDE.add
@shows("task.identity", "identity.name", "identity.aud", "identity.env", "identity.file", "identity.filepath",
       "identity.ttl")
def identities_are_made_as_they_are_told(desk):
    identity = block("identity", 'name = "cloud"', 'aud = ["cloud.example"]', 'ttl = "2h"', "env = true", "file = true",
                     'filepath = "local/token"')
    tokens = output(desk, task("echo $NOMAD_TOKEN_cloud; cat local/token", more=identity)).split()
    claims = json.loads(base64.urlsafe_b64decode(tokens[0].split(".")[1] + "=="))
    expect((tokens[1], claims["exp"] - claims["iat"]), (tokens[0], 7200))
    expect_in(json.dumps(claims["aud"]), '"cloud.example"')


@SIDE_BY_SIDE.add
@shows("job.secret", "group.secret", "task.secret", "secret.provider", "secret.path", "secret.config")
def secrets_come_from_every_level(desk):
    path = f"nomad/jobs/{desk.job}"
    desk.nomad("var", "put", path, "word=found")
    variables = 'env { WORDS = "${secret.outer.word} ${secret.inner.word}" }\n'
    for group, own in ((secret("inner", path), ""), ("", secret("inner", path))):
        # The two jobs must differ, or the second would not run.
        reader = task(f"echo $WORDS # {len(own)}", more=variables + own)
        expect(output(desk, group + reader, more=secret("outer", path)), "found found\n")
    foreign = secret("inner", path, 'config { namespace = "elsewhere" }')
    desk.run(task("true", more=foreign), "batch", options=["-detach"])
    becomes(lambda: "elsewhere" in json.dumps(desk.state(desk.allocations()[-1]["ID"])), True)


# Services in the native catalogue

def service(name, *lines):
    return block("service", f'name = "{name}"', 'provider = "nomad"', *lines)


def check(name, *lines):
    return block("check", f'name = "{name}"', 'interval = "1s"', 'timeout = "2s"', *lines)


@SIDE_BY_SIDE.add
@shows("group.service", "task.service", "service.name", "service.tags", "service.canary_tags", "service.port",
       "service.address", "service.address_mode", "service.provider")
def services_are_listed_as_they_are_told(desk):
    def run(word):
        tags = ['tags = ["live", "nomadd.register=early"]', 'canary_tags = ["new"]']
        own = service("inner", 'port = "http"', 'address_mode = "alloc"', *tags)
        desk.run(block("update", 'min_healthy_time = "1s"', "canary = 1") + BRIDGE_PORT + own + task(
            f"echo {word}; {FOREVER}", more=service("named", 'address = "named.example"')), options=["-detach"])

    run("one")
    becomes(lambda: desk.ask(f"job/{desk.job}/deployment")["Status"], "successful")
    [one] = desk.find("running")
    inside = desk.ask(f"allocation/{one}")["NetworkStatus"]["Address"]
    becomes(lambda: [(each["Address"], each["Port"]) for each in desk.ask("service/inner")], [(inside, 80)])
    becomes(lambda: [each["Address"] for each in desk.ask("service/named")], ["named.example"])
    run("two")
    becomes(lambda: sorted(each["Tags"][0] for each in desk.ask("service/inner")), ["live", "new"])


@SIDE_BY_SIDE.add
@shows("template.splay")
def a_splay_puts_off_a_restart(desk):
    text = '{{ with nomadVar "nomad/jobs/%s" }}{{ .word }}{{ end }}' % desk.job
    desk.nomad("var", "put", f"nomad/jobs/{desk.job}", "word=one")
    late = template(text, "local/file").replace('splay = "0s"', 'splay = "8000h"')
    desk.run(QUICK + task(FOREVER, more=template(text, "local/file")) + task(FOREVER, "late", more=late))
    [one] = desk.find("running")
    desk.nomad("var", "put", "-force", f"nomad/jobs/{desk.job}", "word=two")
    becomes(lambda: len(desk.events(one, "Started")), 2)
    expect(desk.events(one, "Restart Signaled", "late"), [])


@SIDE_BY_SIDE.add
@shows("job.reschedule", "job.migrate", "job.update", "job.vault", "group.vault")
def outer_blocks_are_inherited(desk):
    outer = 'reschedule { delay = "7s" }\nmigrate { min_healthy_time = "8s" }\nupdate { max_parallel = 9 }\n'
    desk.run("count = 0\n" + task(FOREVER), more=outer, options=["-detach"])
    [group] = desk.ask(f"job/{desk.job}")["TaskGroups"]
    expect((group["ReschedulePolicy"]["Delay"], group["Migrate"]["MinHealthyTime"]), (7e9, 8e9))
    expect(group["Update"]["MaxParallel"], 9)
    text = block('job "j"', 'vault { role = "job" }', block('group "a"', task("true")),
                 block('group "b"', 'vault { role = "group" }', task("true")))
    groups = desk.ask("jobs/parse", {"JobHCL": text})["TaskGroups"]
    expect([each["Tasks"][0]["Vault"]["Role"] for each in groups], ["job", "group"])


@SIDE_BY_SIDE.add
@shows("group.max_run_duration")
def batch_work_ends_when_its_time_is_up(desk):
    desk.run('max_run_duration = "3s"\n' + task(FOREVER), "batch", options=["-detach"])
    desk.find("complete")
    expect_in(desk.allocations()[0]["ClientDescription"], "max_run_duration")


@SIDE_BY_SIDE.add
@shows("resources.device", "service.connect")
def what_no_node_has_is_refused(desk):
    expect_in(desk.run(task(FOREVER).replace("cpu = 20", 'device "tpu" {}'), status=1), 'the device "tpu"')
    meshed = block("service", 'name = "meshed"', 'port = "80"', block("connect", "native = true"), 'task = "main"')
    expect_in(desk.run(BRIDGE_PORT + meshed + task(FOREVER), status=1), "needs Consul Connect")


@SIDE_BY_SIDE.add
@shows("task.driver", "task.config", "raw_exec.command", "raw_exec.args", "exec.command", "exec.args", "task.template",
       "template.data")
def each_driver_runs_its_command(desk):
    config = block("config", 'command = "/bin/grep"', 'args = ["-H", "", "${NOMAD_TASK_DIR}/f"]')
    file = block("template", 'data = "word"', 'destination = "local/f"')
    for driver in ("raw_exec", "exec"):
        directory, rest = output(desk, block('task "main"', f'driver = "{driver}"', config, file)).rsplit("/", 1)
        expect((directory == "/local", rest), (driver == "exec", "f:word\n"))


@SIDE_BY_SIDE.add
@shows("job.parameterized", "parameterized.payload", "parameterized.meta_required", "parameterized.meta_optional",
       "task.dispatch_payload", "dispatch_payload.file")
def a_dispatch_needs_what_its_job_asks_for(desk):
    def dispatch(*keys, text="input", status=1):
        meta = [f"-meta={key}={key}" for key in keys]
        return desk.nomad("job", "dispatch", "-detach", *meta, desk.job, "-", text=text, status=status)

    desk.run(task("echo $NOMAD_META_who $NOMAD_META_more; cat local/in", more='dispatch_payload { file = "in" }'),
             "batch", block("parameterized", 'payload = "required"', 'meta_required = ["who"]',
                            'meta_optional = ["more"]'))
    expect_in(dispatch("more"), "required meta", "who")
    expect_in(dispatch("who", "other"), "unpermitted", "other")
    expect_in(dispatch("who", text=""), "Payload")
    [done] = desk.find("complete", job=dispatch("who", "more", status=0).split()[4])
    becomes(lambda: desk.logs(done), "who more\ninput")


@SIDE_BY_SIDE.add
def a_datacenter_without_nodes_has_an_empty_count(desk):
    """Airflow's provider 0.0.7 refuses null here."""
    desk.run(task("true"), "batch", 'datacenters = ["none"]', status=2)
    failed = [each for each in desk.ask(f"job/{desk.job}/evaluations") if each.get("FailedTGAllocs")]
    expect(failed[0]["FailedTGAllocs"]["group"]["NodesAvailable"], {})


@SIDE_BY_SIDE.add
@shows("task.restart", "restart.delay")
def a_task_overrides_the_restart_policy_of_its_group(desk):
    desk.run(NO_RETRY + task("exit 3", more=block("restart", "attempts = 1", 'delay = "1s"')), "batch",
             options=["-detach"])
    [one] = desk.find("failed")
    expect(desk.exit_codes(one), [3, 3])
    [restarting] = desk.events(one, "Restarting")
    waited = desk.events(one, "Started")[1]["Time"] - restarting["Time"]
    expect((int(restarting["Details"]["start_delay"]) // 10**9, waited > 0.9e9), (1, True))


@SIDE_BY_SIDE.add
def the_api_names_keys_that_have_no_effect(desk):
    """The agent that gets the job drops `DiskMB` and `MaxClientDisconnect` before the leader sees it."""
    main = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Resources": {"DiskMB": 500}}
    group = {"Name": "g", "Count": 0, "MaxClientDisconnect": 10**9, "Tasks": [main]}
    job = {"ID": desk.job, "AllAtOnce": True, "TaskGroups": [group]}
    for path in ("validate/job", f"job/{desk.job}/plan", "jobs"):
        warnings = desk.servers[0].ask(path, {"Job": job})["Warnings"]
        expect_in(warnings, "3 warnings:", "job: job.all_at_once has no effect",
                  'group "g": group.max_client_disconnect has no effect',
                  'task "t" in group "g": resources.disk has no effect')
    stored = desk.servers[0].ask(f"job/{desk.job}") | {"AllAtOnce": False}
    expect(desk.servers[0].ask("jobs", {"Job": stored})["Warnings"], "")


@SIDE_BY_SIDE.add
@shows("check.command", "check.args", "check.task", "service.task", "service.check_restart", "check.check_restart",
       "check_restart.limit", "check_restart.grace", "check_restart.ignore_warnings")
def script_checks_run_in_their_task_and_restart_it(desk):
    def script(text, *lines):
        return block("check", 'type = "script"', 'command = "/bin/sh"', f'args = ["-c", "{text}"]', 'interval = "1s"',
                     'timeout = "10s"', *lines)

    def warning(name, of_service="", of_check=""):
        own = script("echo >>$NOMAD_ALLOC_DIR/$NOMAD_TASK_NAME; exit 1", of_check)
        return task(FOREVER, name, more=block("service", f'name = "{name}"', of_service, own))

    def limit(*lines):
        return block("check_restart", "limit = 1", *lines)

    noting = "touch $NOMAD_ALLOC_DIR/in-$NOMAD_TASK_NAME"
    desk.run(block("service", 'name = "group"', 'task = "lenient"', script(noting),
                   script(noting, 'name = "other"', 'task = "patient"'))
             + 'restart {\ndelay = "1h"\ninterval = "3h"\n}\n' + warning("first", of_service=limit())
             + warning("second", of_check=limit()) + warning("lenient", limit("ignore_warnings = true"))
             + warning("patient", limit('grace = "1h"')), options=["-detach"])
    [one] = desk.find("running")
    shared = pathlib.Path(desk.client_of(one).data, "alloc", one, "alloc")
    eventually(lambda: expect([len((shared / name).read_text()) > 3 for name in ("lenient", "patient")], [True] * 2))
    becomes(lambda: [desk.state(one, name)["Restarts"] for name in ("first", "second", "lenient", "patient")],
            [1, 1, 0, 0])
    becomes(lambda: sorted(path.name for path in shared.glob("in-*")), ["in-lenient", "in-patient"])


@SIDE_BY_SIDE.add
@shows("check.grpc_service", "check.grpc_use_tls")
def grpc_checks_ask_as_they_are_told(desk):
    with socket.create_server(("", 0)) as plain, web_server(is_secure=True) as (secure, handshakes):
        checks = [check("plain", 'type = "grpc"', f'port = "{plain.getsockname()[1]}"', 'grpc_service = "billing"'),
                  check("secure", 'type = "grpc"', f'port = "{secure}"', "grpc_use_tls = true",
                        'tls_server_name = "grpc.example"')]
        desk.run(block("service", 'name = "grpc"', 'address = "10.77.0.1"', *checks) + task(FOREVER),
                 options=["-detach"])
        plain.settimeout(90)
        with plain.accept()[0].makefile("rb") as request:
            expect(b"billing" in request.read(), True)
        wait("a handshake", lambda: ("hello", "grpc.example") in handshakes)


def run(site):
    shell(f"""openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout {site.home}/self-signed.pem 2>/dev/null \
        >>{site.home}/certificate && cat {site.home}/certificate >>{site.home}/self-signed.pem""")
    consent = block('plugin "exec"', block("config", 'allow_caps = ["kill", "net_bind_service"]',
                                           block("allowed_modes", 'pid = ["host"]', 'ipc = ["host"]')))
    for release in ("1.0.0", "3.0.0"):
        site.add_agent(f'meta {{ release = "{release}" }}', more=consent)
    # The other jobs would tip the scores of the nodes.
    site.play([short_forms_choose_the_node])
    return site.play(SIDE_BY_SIDE, workers=5)
