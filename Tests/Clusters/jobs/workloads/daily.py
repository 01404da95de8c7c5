"""What people do with a cluster every day. Each scenario is one job, run with the `nomad` command."""
import functools
import hashlib
import http.client
import http.server
import json
import pathlib
import shutil
import tarfile
import threading
import urllib.request

from harness import Failure, Steps, eventually, expect, expect_in, fetch, in_turn, processes, shell, side_by_side

from .desk import FOREVER, NO_RESTART, Desk, becomes, task, template

DRIVERS = ("raw_exec", "exec", "docker")
QUICK = 'update {\nmin_healthy_time = "1s"\n%s\n}\n'
NO_RESCHEDULE = "reschedule {\nattempts = 0\nunlimited = false\n}\n"
WEB = "cd $NOMAD_TASK_DIR; echo hello >index.html; exec busybox httpd -f -p $NOMAD_PORT_http"
SERVICE = """
    network {
      port "http" {}
    }
    service {
      name = "${NOMAD_JOB_NAME}"
      provider = "nomad"
      port = "http"
      tags = ["web"]
      check {
        type = "http"
        path = "/"
        interval = "1s"
        timeout = "1s"
        %s
      }
    }\n"""

WITH_EACH_DRIVER = Steps()
SIDE_BY_SIDE = Steps()
ALONE = Steps()
# The first is not promised by Nomad, whose clients stop their tasks when the servers are empty.
OURS_ONLY = Steps()


@WITH_EACH_DRIVER.add
def batch_with_output(desk, driver):
    desk.run(task("echo $NOMAD_META_word $NOMAD_ALLOC_INDEX; echo trouble >&2", driver=driver), "batch",
             'meta { word = "hello" }')
    [done] = desk.find("complete")
    becomes(lambda: (desk.logs(done), desk.logs(done, "-stderr")), ("hello 0\n", "trouble\n"))
    becomes(lambda: desk.ask(f"job/{desk.job}")["Status"], "dead")


@WITH_EACH_DRIVER.add
def restarts_and_rescheduling(desk, driver):
    policies = """
        restart {\nattempts = 1\ndelay = "1s"\ninterval = "10m"\nmode = "fail"\n}
        reschedule {\nattempts = 1\ndelay = "5s"\ninterval = "1h"\ndelay_function = "constant"\n}"""
    desk.run(policies + task("exit 3", driver=driver), "batch")
    first, second = desk.find("failed", 2)
    expect([desk.exit_codes(first), desk.exit_codes(second)], [[3, 3], [3, 3]])
    expect(desk.ask(f"allocation/{second}")["PreviousAllocation"], first)
    becomes(lambda: desk.ask(f"job/{desk.job}")["Status"], "dead")


@WITH_EACH_DRIVER.add
def order_of_steps(desk, driver):
    def step(name, script, hook=None, sidecar="false"):
        lifecycle = f'lifecycle {{\nhook = "{hook}"\nsidecar = {sidecar}\n}}' if hook else ""
        return task(f"cd $NOMAD_ALLOC_DIR; {script}", name, driver, lifecycle)
    desk.run(step("before", "sleep 1; echo before >>order; chmod 666 order", "prestart")
             + step("beside", f"touch beside; {FOREVER}", "prestart", "true")
             + step("main", "echo main >>order; until [ -e seen -a -e beside ]; do sleep 0.2; done")
             + step("started", "until grep main order; do sleep 0.2; done; echo started >>order; >seen", "poststart")
             + step("after", "echo after >>order", "poststop"), "batch")
    [done] = desk.find("complete")
    expect(desk.nomad("alloc", "fs", done, "alloc/order").split(), ["before", "main", "started", "after"])
    expect(len(desk.events(done, "Main Tasks Dead", "beside")), 1)


@WITH_EACH_DRIVER.add
def leader_and_kill_timeout(desk, driver):
    stubborn = "trap '' INT TERM; touch $NOMAD_ALLOC_DIR/deaf; while :; do sleep 0.5; done"
    desk.run(task("until [ -e $NOMAD_ALLOC_DIR/deaf ]; do sleep 0.2; done", driver=driver, more="leader = true")
             + task(stubborn, "stubborn", driver, 'kill_timeout = "1s"'), "batch")
    [done] = desk.find("complete")
    expect([desk.exit_codes(done), desk.exit_codes(done, "stubborn")], [[0], [137]])


@WITH_EACH_DRIVER.add
def templates_follow_a_variable(desk, driver):
    text = 'WORD={{ with nomadVar "nomad/jobs/%s" }}{{ .word }}{{ end }}\n' % desk.job
    desk.nomad("var", "put", f"nomad/jobs/{desk.job}", "word=one")
    desk.run(QUICK % "" + task(f"echo $WORD; {FOREVER}", "main", driver, template(text, "secrets/env", "env = true"))
             + task(f"trap 'cat $NOMAD_TASK_DIR/file' HUP; echo ready; {FOREVER}", "signalled", driver,
                    template(text, "local/file", 'change_mode = "signal"\nchange_signal = "SIGHUP"')))
    [one] = desk.find("running")
    becomes(lambda: (desk.logs(one), desk.logs(one, name="signalled")), ("one\n", "ready\n"))
    desk.nomad("var", "put", "-force", f"nomad/jobs/{desk.job}", "word=two")
    becomes(lambda: (desk.logs(one), desk.logs(one, name="signalled")), ("one\ntwo\n", "ready\nWORD=two\n"))


@WITH_EACH_DRIVER.add
def exec_signal_and_restart(desk, driver):
    desk.run(QUICK % "" + task(f"trap 'echo signalled' USR1; echo started; {FOREVER}", driver=driver))
    [one] = desk.find("running")
    becomes(lambda: desk.logs(one), "started\n")
    script = "cat; echo $NOMAD_TASK_NAME; exit 7"
    expect(desk.nomad("alloc", "exec", "-t=false", one, "/bin/sh", "-c", script, text="in\n", status=7), "in\nmain\n")
    desk.nomad("alloc", "signal", "-s", "SIGUSR1", one)
    becomes(lambda: desk.logs(one), "started\nsignalled\n")
    desk.nomad("alloc", "restart", one)
    becomes(lambda: desk.logs(one), "started\nsignalled\nstarted\n")
    desk.nomad("alloc", "stop", one)
    becomes(lambda: [each["ClientStatus"] for each in desk.allocations()], ["complete", "running"])


@WITH_EACH_DRIVER.add
def variables_of_the_node(desk, driver):
    dns = 'network {\ndns { servers = ["${attr.unique.network.ip-address}"] }\n}\n'
    desk.run(dns + task("echo $${upper(node.datacenter)}; cat /etc/resolv.conf", driver=driver), "batch")
    [done] = desk.find("complete")
    becomes(lambda: desk.logs(done).split()[:1], ["DC1"])
    if driver != "raw_exec":
        eventually(lambda: expect_in(desk.logs(done), f"nameserver {desk.client_of(done).address}"))


@WITH_EACH_DRIVER.add
def memory_limit(desk, driver):
    desk.run(NO_RESTART + NO_RESCHEDULE + task("exec tail /dev/zero", driver=driver, memory=24), "batch")
    expect(desk.exit_codes(*desk.find("failed")), [137])


@WITH_EACH_DRIVER.add
def log_rotation(desk, driver):
    padding = "." * 100
    # The engine rotates a log of its own, and Nomad loses lines if that happens several times a second.
    script = f"for n in $(seq 0 1000 34000); do seq $((n + 1)) $((n + 1000)); sleep 0.2; done | sed 's/$/{padding}/'"
    desk.run(task(script, driver=driver, more="logs {\nmax_files = 2\nmax_file_size = 1\n}"), "batch")
    [done] = desk.find("complete")
    becomes(lambda: desk.logs(done, "-tail", "-n", "2"), f"34999{padding}\n35000{padding}\n")
    becomes(lambda: desk.nomad("alloc", "fs", done, "alloc/logs").count(" main.stdout."), 2)
    lines = desk.logs(done).replace(padding, "").split()
    expect(lines == [str(number) for number in range(int(lines[0]), 35001)], True)


@SIDE_BY_SIDE.add
def rolling_update_and_revert(desk):
    for version in range(2):
        desk.run("count = 3\n" + QUICK % "" + task(f"echo v{version}; {FOREVER}"))
        becomes(desk.versions, [version] * 3)
    desk.nomad("job", "revert", desk.job, "0")
    becomes(desk.versions, [2] * 3)
    becomes(lambda: [desk.logs(one) for one in desk.find("running", 3)], ["v0\n"] * 3)


@SIDE_BY_SIDE.add
def automatic_revert(desk):
    deadlines = 'healthy_deadline = "19s"\nprogress_deadline = "20s"\n'
    group = "count = 2\n" + NO_RESTART + QUICK % (deadlines + "auto_revert = true")
    desk.run(group + task(FOREVER))
    before = desk.find("running", 2)
    desk.run(group + task("exit 1"), options=["-detach"])
    becomes(desk.versions, [2, 2])
    expect(len(set(before) & set(desk.find("running", 2))), 1)


@SIDE_BY_SIDE.add
def canary(desk):
    group = "count = 2\n" + QUICK % "canary = 1"
    desk.run(group + task(FOREVER))
    desk.run(group + task(f"echo new; {FOREVER}"), options=["-detach"])
    becomes(lambda: desk.ask(f"job/{desk.job}/deployment")["TaskGroups"]["group"]["HealthyAllocs"], 1)
    expect(desk.versions(), [0, 0, 1])
    desk.nomad("job", "promote", desk.job)
    becomes(desk.versions, [1, 1])


@SIDE_BY_SIDE.add
def scaling(desk):
    desk.run(QUICK % "" + task(FOREVER))
    [first] = desk.find("running")
    desk.nomad("job", "scale", desk.job, "3")
    desk.find("running", 3)
    desk.nomad("job", "scale", desk.job, "1")
    expect(desk.find("running"), [first])


@SIDE_BY_SIDE.add
def dispatch(desk):
    script = "echo ${NOMAD_META_who} ${NOMAD_META_more}; cat local/input"
    desk.run(task(script, more='dispatch_payload { file = "input" }'), "batch",
             'parameterized {\npayload = "required"\nmeta_required = ["who"]\nmeta_optional = ["more"]\n}')
    expect_in(desk.nomad("job", "dispatch", desk.job, "-", text="x", status=1), "who")
    child = desk.nomad("job", "dispatch", "-detach", "-meta", "who=me", desk.job, "-", text="payload\n").split()[4]
    [done] = desk.find("complete", job=child)
    becomes(lambda: desk.logs(done), "me\npayload\n")


@SIDE_BY_SIDE.add
def periodic(desk):
    desk.run(task("true"), "batch", 'periodic {\ncrons = ["*/5 * * * * * *"]\ntime_zone = "Europe/Berlin"\n}')
    becomes(lambda: desk.ask(f"job/{desk.job}/summary")["Children"]["Dead"] >= 2, True)


@SIDE_BY_SIDE.add
def system_jobs(desk):
    for version in range(2):
        desk.run(QUICK % 'stagger = "1s"' + task(f"echo v{version}; {FOREVER}"), "system")
        becomes(desk.versions, [version] * len(desk.clients))
    desk.nomad("job", "stop", "-purge", desk.job)
    desk.run(task("true"), "sysbatch")
    expect({desk.client_of(one) for one in desk.find("complete", len(desk.clients))}, set(desk.clients))


@SIDE_BY_SIDE.add
def services(desk):
    listing = '{{ range nomadService "%s" }}{{ .Port }} {{ end }}' % desk.job
    desk.run("count = 2\n" + QUICK % "" + SERVICE % ""
             + task(WEB, more=template(listing, "local/ports", 'change_mode = "noop"')))
    instances = json.loads(desk.nomad("service", "info", "-json", desk.job))
    expect([fetch("http://%(Address)s:%(Port)d/" % one) for one in instances], ["hello\n"] * 2)
    becomes(lambda: sorted(desk.nomad("alloc", "fs", instances[0]["AllocID"], "main/local/ports").split()),
            sorted(str(one["Port"]) for one in instances))
    desk.nomad("job", "stop", desk.job)
    becomes(lambda: desk.ask(f"service/{desk.job}"), [])


@SIDE_BY_SIDE.add
def failing_check_restarts(desk):
    service = SERVICE % 'check_restart {\nlimit = 3\ngrace = "3s"\n}'
    desk.run(QUICK % "" + 'restart { delay = "1s" }' + service + task(WEB))
    [one] = desk.find("running")
    desk.nomad("alloc", "exec", "-t=false", one, "/bin/rm", "local/index.html")
    becomes(lambda: desk.state(one)["Restarts"], 1)
    expect_in(desk.events(one, "Restart Signaled")[0]["DisplayMessage"], "unhealthy")


@SIDE_BY_SIDE.add
def docker_ports_and_limits(desk):
    network = 'network {\nport "http" { to = 80 }\nport "fixed" {\nstatic = 8099\nto = 80\n}\n}\n'
    desk.run(QUICK % "" + network + task(WEB, "main", "docker", 'kill_timeout = "1s"', 'ports = ["http", "fixed"]', 40))
    [one] = desk.find("running")
    ports = desk.ask(f"allocation/{one}")["AllocatedResources"]["Shared"]["Ports"]
    becomes(lambda: [fetch("http://%(HostIP)s:%(Value)d/" % port) for port in ports], ["hello\n"] * 2)
    expect(json.loads(shell(f"docker inspect main-{one}"))[0]["HostConfig"]["Memory"], 40 << 20)
    desk.nomad("job", "stop", desk.job)
    becomes(lambda: shell(f"docker ps -aq --filter name={one}"), "")


@SIDE_BY_SIDE.add
def artifact(desk):
    home = pathlib.Path(desk.clients[0].machine.home)
    with tarfile.open(home / "files.tar.gz", "w:gz") as archive:
        archive.add("/etc/debian_version", "release")
    handler = type("Quiet", (http.server.SimpleHTTPRequestHandler,), {"log_message": lambda *_: None})
    with http.server.HTTPServer(("127.0.0.1", 0), functools.partial(handler, directory=home)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        source = f"http://127.0.0.1:{server.server_port}/files.tar.gz?checksum=sha256:"
        digest = hashlib.sha256((home / "files.tar.gz").read_bytes()).hexdigest()
        for checksum, outcome in (("0" * 64, "failed"), (digest, "complete")):
            desk.run(NO_RESTART + NO_RESCHEDULE
                     + task("cat local/release", more=f'artifact {{ source = "{source}{checksum}" }}'), "batch")
            [done] = desk.find(outcome)
        server.shutdown()
    becomes(lambda: desk.logs(done), pathlib.Path("/etc/debian_version").read_text())


@ALONE.add
def drain_moves_the_disk(desk):
    desk.run(QUICK % "" + 'ephemeral_disk { migrate = true }\nmigrate { min_healthy_time = "1s" }'
             + task(f"cd $NOMAD_ALLOC_DIR/data; echo $NOMAD_ALLOC_ID >>history; cat history; {FOREVER}"))
    [old] = desk.find("running")
    becomes(lambda: desk.logs(old).split(), [old])
    node = desk.ask(f"allocation/{old}")["NodeID"]
    expect_in(desk.nomad("node", "drain", "-enable", "-yes", node), "Drain complete")
    expect(desk.find("complete"), [old])
    [new] = desk.find("running")
    becomes(lambda: desk.logs(new).split(), [old, new])
    expect(desk.client_of(old) == desk.client_of(new), False)
    desk.nomad("node", "eligibility", "-enable", node)


@ALONE.add
def tasks_end_while_the_agent_is_away(desk):
    script = "cd $NOMAD_ALLOC_DIR; until [ -e end ]; do sleep 0.1; done; echo bye; exit 5"
    desk.run(QUICK % "" + 'restart {\ndelay = "1h"\ninterval = "3h"\n}' + task(FOREVER)
             + "".join(task(script, driver, driver) for driver in DRIVERS))
    [one] = desk.find("running")
    client = desk.client_of(one)
    client.kill()
    pathlib.Path(client.machine.home, client.name, "alloc", one, "alloc/end").touch()
    becomes(lambda: [line for line in processes().values() if script in line], [])
    client.start()
    for name in DRIVERS:
        becomes(lambda: (desk.exit_codes(one, name), desk.logs(one, name=name)), ([5], "bye\n"))
    expect([event["Type"] for event in desk.state(one)["Events"]], ["Received", "Task Setup", "Started"])


@OURS_ONLY.add
def a_broken_log_is_an_error(desk):
    desk.run(QUICK % "" + task(f"echo started; {FOREVER}"))
    [one] = desk.find("running")
    url = f"{desk.servers[0].url}/v1/client/fs/logs/{one}?task=main&type=stdout&follow=true&plain=true"
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as answer:
        expect(answer.readline(), b"started\n")
        client = desk.client_of(one)
        client.kill()
        client.start()
        try:
            answer.read()
        except (ConnectionError, http.client.IncompleteRead):
            return
    raise Failure("the log ended as if it were complete")


@ALONE.add
def a_terminal_is_not_repeated(desk):
    script = f"echo before; cd $NOMAD_ALLOC_DIR; until [ -e go ]; do sleep 0.1; done; echo after; {FOREVER}"
    desk.run(QUICK % "" + task(script, driver="docker", config="tty = true"))
    [one] = desk.find("running")
    becomes(lambda: desk.logs(one).split(), ["before"])
    client = desk.client_of(one)
    client.kill()
    client.launch()
    pathlib.Path(client.data, "alloc", one, "alloc/go").touch()
    becomes(lambda: desk.logs(one).split(), ["before", "after"])


@ALONE.add
def all_servers_restart(desk):
    desk.run("count = 2\n" + QUICK % "" + task(f"echo started; {FOREVER}"))
    before = desk.find("running", 2)
    for server in desk.servers:
        server.kill()
    for server in desk.servers:
        server.start()
    becomes(lambda: [desk.logs(one) for one in before], ["started\n"] * 2)
    desk.nomad("job", "scale", desk.job, "3")
    expect(set(before) < set(desk.find("running", 3)), True)
    becomes(lambda: [desk.logs(one) for one in before], ["started\n"] * 2)


@OURS_ONLY.add
def servers_are_rebuilt_from_a_backup(desk):
    backup = f"{desk.servers[0].machine.home}/backup.snap"
    desk.run(QUICK % "" + task(f"echo started; {FOREVER}"))
    [one] = desk.find("running")
    becomes(lambda: [each["ID"] for each in desk.ask("allocations") if each["ClientStatus"] in ("pending", "running")],
            [one])
    desk.nomad("operator", "snapshot", "save", backup)
    for server in desk.servers:
        server.kill()
        shutil.rmtree(f"{server.machine.home}/{server.name}")
    for server in desk.servers:
        server.start()
    # The client with the task waits for its own cluster.
    becomes(lambda: [node["Status"] for node in desk.ask("nodes")], ["ready"] * (len(desk.clients) - 1))
    desk.nomad("operator", "snapshot", "restore", backup)
    desk.nomad("job", "scale", desk.job, "2")
    expect(desk.find("running", 2)[0], one)
    becomes(lambda: desk.logs(one), "started\n")


def run(machine, command, is_ours):
    # Otherwise Nomad copies all of /usr for each `exec` task.
    servers, clients = machine.cluster(3, 2, f'client {{ chroot_env {{ "{machine.home}/image/bin" = "/bin" }} }}')
    servers[0].await_root_key()

    def play(name, scenario, *driver):
        desk = Desk(command, servers, clients, name.replace("_", "-"))
        scenario(desk, *driver)
        desk.nomad("job", "stop", "-detach", desk.job)

    def named(scenarios):
        return {each.__name__: functools.partial(play, each.__name__, each) for each in scenarios}

    with_drivers = {f"{each.__name__}_{driver}": functools.partial(play, f"{each.__name__}_{driver}", each, driver)
                    for each in WITH_EACH_DRIVER for driver in DRIVERS}
    side_by_side(with_drivers | named(SIDE_BY_SIDE), at_once=6)
    in_turn(named(ALONE + (OURS_ONLY if is_ours else [])))
