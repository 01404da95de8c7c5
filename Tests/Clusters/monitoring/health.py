"""Troubles that the overview must name, and must forget once they are over, on real agents."""
import concurrent.futures
import datetime
import os
import pathlib
import signal
import socket
import struct
import subprocess
import time

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, side_by_side, wait
from harness.engines import Engine
from monitoring.page.cluster import CHECKED, HTTPD, NODE, SERVER, agent, job_file, run, running

ALONE = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "") + NODE % (16000, 8192)

PARTS = Steps()


def said(server, subject):
    return "\n".join(" ".join([each["Summary"], each["Cause"], each["Remedy"]])
                     for each in server.ask("overview")["Verdicts"] if each["Subject"] == subject)


def says(server, subject, *parts):
    eventually(lambda: expect_in(said(server, subject), *parts), 60)


def is_green(server, subject):
    eventually(lambda: expect(said(server, subject), ""), 60)


def in_dns(name, host="127.0.0.1"):
    """The number of SRV records."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in (name, "service", "nomad", ""))
    with socket.socket(type=socket.SOCK_DGRAM) as asker:
        asker.settimeout(20)
        asker.sendto(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!2H", 33, 1), (host, 4653))
        return struct.unpack("!6H", asker.recv(512)[:12])[3]


def checks(server, name, provider, listed):
    run(server, job_file(name, HTTPD, count=2, group=CHECKED % (name, provider)))
    wait("the deployment", lambda: (server.ask(f"job/{name}/deployment") or {}).get("Status") == "successful")
    eventually(lambda: expect(in_dns(name), 2))
    file = server.data / "alloc" / running(server, name)[0]["ID"] / "main/local/www/health"
    file.unlink()
    says(server, name, "1 of 2 instances fails its checks.", 'the check "up"', "HTTP status 404")
    eventually(lambda: expect((in_dns(name), len(server.ask(f"service/{name}"))), (1, listed)))
    gauges = [each["Value"] for each in server.ask("metrics")["Gauges"]
              if each["Name"].endswith("unhealthy_services") and each["Labels"]["job"] == name]
    expect(sorted(gauges), [0, 1])
    file.touch()
    is_green(server, name)
    eventually(lambda: expect((in_dns(name), len(server.ask(f"service/{name}"))), (2, 2)))


@PARTS.add
def native(server):
    """A failing instance with provider = "nomad" leaves DNS, and stays in the catalogue"""
    checks(server, "native", 'provider = "nomad"', 2)


@PARTS.add
def usual(server):
    """A failing instance without a provider leaves the catalogue too"""
    checks(server, "usual", "", 1)


@PARTS.add
def restart(server):
    """A restart never lists an instance that does not answer, and ends at one that does not come back"""
    slow = f"test -e {sandbox.HOME}/broken && exit 1; sleep 3; {HTTPD}"
    group = 'shutdown_delay = "3s"\nrestart {\n attempts = 0\n mode = "fail"\n}\n'
    group += "reschedule {\n attempts = 0\n unlimited = false\n}\n"
    run(server, job_file("shop", slow, count=2, group=group + CHECKED % ("shop", 'provider = "nomad"')))
    wait("the deployment", lambda: (server.ask("job/shop/deployment") or {}).get("Status") == "successful")

    def command():
        words = [os.path.dirname(server.program[0]) + "/nomad", "job", "restart", "-yes", "shop"]
        return subprocess.run(words, capture_output=True, text=True, timeout=300)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcome = pool.submit(command)
        while not outcome.done():
            expect(answer(server, "shop") > 0, True)
            time.sleep(0.05)
    expect((outcome.result().returncode, len(server.ask("service/shop"))), (0, 2))
    eventually(lambda: expect([each["TaskStates"]["main"]["Restarts"] for each in running(server, "shop")], [1, 1]))

    pathlib.Path(sandbox.HOME, "broken").touch()
    expect_in(command().stderr, 'the check "up"', "does not pass again")
    eventually(lambda: expect([each["TaskStates"]["main"]["Restarts"] for each in running(server, "shop")], [1]))
    server.ask("job/shop", method="DELETE")


@PARTS.add
def slow_restart(server):
    """A restart takes the next instance only when one that has counted as failing is back in the catalogue and DNS"""
    script = f"test -e local/www && sleep 36; {HTTPD}"
    group = (CHECKED % ("slow", "")).replace('"1s"', '"5s"')
    run(server, job_file("slow", script, count=2, memory=32, group=group))
    wait("the deployment", lambda: (server.ask("job/slow/deployment") or {}).get("Status") == "successful")
    words = [os.path.dirname(server.program[0]) + "/nomad", "alloc", "restart", running(server, "slow")[0]["ID"]]
    subprocess.run(words, check=True, timeout=300)
    expect(answer(server, "slow"), 2)
    eventually(lambda: expect(in_dns("slow"), 2))


def restart_beside(server, name, *disturbance):
    command = os.path.dirname(server.program[0]) + "/nomad"
    group = 'restart {\n delay = "8s"\n}\n' + CHECKED % (name, "")
    run(server, job_file(name, f"sleep 8; {HTTPD}", count=2, memory=32, group=group))
    wait("the deployment", lambda: (server.ask(f"job/{name}/deployment") or {}).get("Status") == "successful")
    server.run(command, ["alloc", *disturbance, running(server, name)[0]["ID"]])
    wait("the loss", lambda: len(server.ask(f"service/{name}")) == 1)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcome = pool.submit(subprocess.run, [command, "job", "restart", "-yes", name], text=True, timeout=300,
                              capture_output=True)
        while not outcome.done():
            expect(len(server.ask(f"service/{name}")) > 0, True)
            time.sleep(0.2)
    expect((outcome.result().stderr, outcome.result().returncode, answer(server, name)), ("", 0, 2))
    server.ask(f"job/{name}", method="DELETE")


@PARTS.add
def beside_starting(server):
    """A restart keeps the last working instance until the one that is starting serves"""
    restart_beside(server, "early", "stop", "-detach")


@PARTS.add
def beside_crashed(server):
    """A restart keeps the last working instance until the one that has crashed serves"""
    restart_beside(server, "fallen", "signal", "-s", "SIGKILL")


@PARTS.add
def unchecked_restart(server):
    """The restart of a job without checks ends at the first instance that exits"""
    command = os.path.dirname(server.program[0]) + "/nomad"
    script = "test -e local/ran && exit 3; touch local/ran; exec sleep 999"
    run(server, job_file("brittle", script, count=2, memory=32))
    wait("the deployment", lambda: (server.ask("job/brittle/deployment") or {}).get("Status") == "successful")
    expect_in(server.run(command, ["job", "restart", "-yes", "brittle"], status=1), "has crashed since its restart")
    expect(min(each["TaskStates"]["main"]["Restarts"] for each in running(server, "brittle")), 0)
    server.ask("job/brittle", method="DELETE")


@PARTS.add
def undelayed_crashes(server):
    """A restart leaves out an instance that has ended, and ends at one that crashes and is started again at once"""
    command = os.path.dirname(server.program[0]) + "/nomad"
    script = "test $NOMAD_ALLOC_INDEX = 0 && exit; test -e local/ran && sleep 1 && exit 3; touch local/ran; sleep 999"
    policy = 'restart {\ndelay = "0s"\nattempts = 200\n}'
    run(server, job_file("hasty", script, count=3, memory=32, top='type = "batch"', group=policy))
    wait("the instances", lambda: sorted(each["ClientStatus"] for each in server.ask("job/hasty/allocations"))
         == ["complete", "running", "running"])
    folders = [server.data / "alloc" / each["ID"] for each in running(server, "hasty")]
    wait("their first runs", lambda: all((folder / "main/local/ran").exists() for folder in folders))
    expect_in(server.run(command, ["job", "restart", "-yes", "hasty"], status=1), "has crashed since its restart")
    server.ask("job/hasty", method="DELETE")


@PARTS.add
def task_restart(server):
    """The restart of one task waits for the check of its group"""
    run(server, job_file("part", f"sleep 3; {HTTPD}", memory=32, group=CHECKED % ("part", "")))
    wait("the deployment", lambda: (server.ask("job/part/deployment") or {}).get("Status") == "successful")
    words = [os.path.dirname(server.program[0]) + "/nomad", "job", "restart", "-yes", "-task", "main", "part"]
    subprocess.run(words, check=True, capture_output=True, timeout=300)
    expect(answer(server, "part"), 1)


@PARTS.add
def relapsed_canary(server):
    """A canary that was healthy and fails now is shown by `job status`, and promoted neither by hand nor by itself"""
    def nomad(*words):
        return subprocess.run([os.path.dirname(server.program[0]) + "/nomad", *words], text=True, timeout=60,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout

    def deployed():
        return server.ask("job/bird/deployment")["TaskGroups"]["app"]

    run(server, job_file("bird", HTTPD, count=2, memory=32, group=CHECKED % ("bird", "")))
    wait("the deployment", lambda: (server.ask("job/bird/deployment") or {}).get("Status") == "successful")
    unready = HTTPD.replace("touch", "true")
    text = job_file("bird", unready, count=2, memory=32, group=CHECKED % ("bird", ""), canaries=2)
    run(server, text.replace("max_parallel = 3", "auto_promote = true"))
    wait("the canaries", lambda: len(running(server, "bird")) == 4)
    first, second = (server.data / "alloc" / each / "main/local/www/health" for each in deployed()["PlacedCanaries"])
    wait("their directories", lambda: first.parent.exists() and second.parent.exists())
    first.touch()
    wait("the first canary", lambda: deployed()["HealthyAllocs"] == 1)
    first.unlink()
    eventually(lambda: expect_in(nomad("job", "status", "bird"), "Failing Checks", "HTTP status 404"), 60)
    second.touch()
    wait("the second canary", lambda: deployed()["HealthyAllocs"] == 2)
    expect_in(nomad("job", "promote", "-detach", "bird"), "is no longer healthy")
    expect(deployed()["Promoted"], False)
    first.touch()
    wait("the promotion", lambda: deployed()["Promoted"], 120)


@PARTS.add
def late_recovery(server):
    """A first deployment whose instance passes its unnamed check only after the deadline is no longer a problem"""
    group = (CHECKED % ("tardy", "")).replace('name = "up"', "")
    text = job_file("tardy", HTTPD.replace("touch", "true"), memory=32, group=group)
    run(server, text.replace("max_parallel = 3", 'healthy_deadline = "3s"'))
    says(server, "tardy", "fails its checks", 'the check "service: tardy check"')
    # The check also fails while the task has not made its directory yet.
    eventually(lambda: (server.data / "alloc" / running(server, "tardy")[0]["ID"] / "main/local/www/health").touch())
    is_green(server, "tardy")


# Prints each number that appears as a file: odd ones to standard output, and even ones to standard error.
ECHOES = """trap exit INT TERM; cd $NOMAD_TASK_DIR; while sleep 0.1; do for n in 1 2 3 4 5 6; do
if [ -e $n ]; then rm $n; echo word$n >&$((2 - n % 2)); fi; done; done"""


@PARTS.add
def logs(server, name="chat", change=str):
    """The lines of all instances and both streams are printed in the order in which they were written"""
    command = os.path.dirname(server.program[0]) + "/nomad"
    run(server, change(job_file(name, ECHOES, count=2)))
    wait("the instances", lambda: len(running(server, name)) == 2, 120)
    folders = [server.data / "alloc" / each["ID"] for each in running(server, name)]

    def say(number):
        folder = folders[number // 2 % 2]
        (folder / f"main/local/{number}").touch()
        file = folder / f"alloc/logs/main.{'stdout' if number % 2 else 'stderr'}.0"
        wait("the line", lambda: f"word{number}" in file.read_text())

    def lines(*options):
        """Other parts lose nodes, of which a search warns."""
        process = server.begin(command, ["job", "logs", *options, name])
        return process, (line for line in process.stdout if not line.startswith("Warning: Host "))

    def words(*options):
        return [line.split()[-1] for line in lines(*options)[1]]

    for number in (1, 2, 3):
        say(number)
    middle = datetime.datetime.now(datetime.timezone.utc).isoformat()
    for number in (4, 5):
        say(number)
    expect(words(), [f"word{number}" for number in range(1, 6)])
    expect(words(f"-since={middle}"), ["word4", "word5"])
    expect(words("-since=1h", "-stderr"), ["word2", "word4"])
    expect_in(server.run(command, ["job", "logs", "-task=none", name], status=1), "no task")
    follower, followed = lines("-f", "-stderr", f"-since={middle}")
    expect_in(next(followed), "Z app[", "main stderr | word4")
    say(6)
    expect_in(next(followed), "word6")
    follower.terminate()
    server.ask(f"job/{name}", method="DELETE")


def in_container(text):
    config = 'network_mode = "none"\nimage = "busybox:1"\ncommand ='
    return text.replace('"raw_exec"', '"docker"').replace("command =", config)


@PARTS.add
def hung_run(server):
    """A run that blocks the next is named, until it is stopped"""
    top = 'type = "batch"\nperiodic {\n crons = ["*/3 * * * * * *"]\n prohibit_overlap = true\n}'
    run(server, job_file("backup", f"mkdir {sandbox.HOME}/hangs && exec sleep 999; true", top=top))
    says(server, "backup", "A run is still going, so")
    child = next(each["ChildID"] for each in server.ask("overview")["Verdicts"] if each["Subject"] == "backup")
    server.ask(f"job/{child}", method="DELETE")
    is_green(server, "backup")


@PARTS.add
def overlapping_run(server):
    """A run that hangs is named although later ones may start"""
    top = 'type = "batch"\nperiodic { crons = ["*/10 * * * * * *"] }'
    run(server, job_file("sync", f"mkdir {sandbox.HOME}/syncs && exec sleep 999; true", top=top))
    eventually(lambda: expect_in(said(server, "sync"), "A run is still going", "launches later"), 120)
    child = next(each["ChildID"] for each in server.ask("overview")["Verdicts"] if each["Subject"] == "sync")
    server.ask(f"job/{child}", method="DELETE")
    is_green(server, "sync")


def answer(server, name):
    """Connects to each listed instance of a service, and returns their number."""
    listed = server.ask(f"service/{name}")
    for each in listed:
        socket.create_connection((each["Address"], each["Port"]), 20).close()
    return len(listed)


@PARTS.add
def newcomers(server):
    """Scaling up, a move and a new secret list only instances that answer"""
    def watch(is_done):
        end = time.monotonic() + 120
        while (count := answer(server, "cart")) < 2 or not is_done():
            expect((count > 0, time.monotonic() < end), (True, True))
            time.sleep(0.2)

    def deployed():
        deployment = server.ask("job/cart/deployment")
        return (deployment["JobVersion"], deployment["Status"]) == (server.ask("job/cart")["Version"], "successful")

    template = ('template {\n data = "{{ with nomadVar \\"nomad/jobs/cart\\" }}{{ .a }}{{ end }}"\n'
                ' destination = "t"\n splay = "0s"\n}\n')
    group = 'shutdown_delay = "3s"\n' + CHECKED % ("cart", 'provider = "nomad"')
    text = job_file("cart", f"sleep 3; {HTTPD}", group=group).replace("max_parallel = 3", "")
    server.ask("var/nomad/jobs/cart", {"Items": {"a": "old"}}, "PUT")
    run(server, text.replace("resources {", template + "resources {"))
    wait("the deployment", deployed)
    server.ask("job/cart/scale", {"Count": 2, "Target": {"Group": "app"}})
    watch(deployed)
    moved = running(server, "cart")[0]["ID"]
    server.ask(f"allocation/{moved}/stop", {})
    watch(lambda: [each["AllocID"] == moved for each in server.ask("service/cart")] == [False, False])
    server.ask("var/nomad/jobs/cart", {"Items": {"a": "new"}}, "PUT")
    watch(lambda: [each["TaskStates"]["main"]["Restarts"] for each in running(server, "cart")] == [1, 1])
    server.ask("job/cart", method="DELETE")


@PARTS.add
def rescheduled(server):
    """`job restart -reschedule` replaces the instances of system and batch jobs, and waits for their checks"""
    command = os.path.dirname(server.program[0]) + "/nomad"
    update = 'update {\n min_healthy_time = "1s"\n healthy_deadline = "20s"\n}'
    for name, top in (("edge", f'type = "system"\n{update}'), ("import", 'type = "batch"')):
        script = f"test -e {sandbox.HOME}/{name}.hangs && exec sleep 999; sleep 3; {HTTPD}"
        run(server, job_file(name, script, top=top, group=CHECKED % (name, 'provider = "nomad"')))
        wait("the instance", lambda: answer(server, name))
        wait("the deployment", lambda: (server.ask(f"job/{name}/deployment") or {}).get("Status") != "running")
        server.run(command, ["job", "restart", "-yes", "-reschedule", name])
        expect(answer(server, name), 1)
    pathlib.Path(sandbox.HOME, "edge.hangs").touch()
    expect_in(server.run(command, ["job", "restart", "-yes", "-reschedule", "edge"], status=1), "not become healthy")


def nowhere(server):
    """A stopped instance of a system job is replaced; if no node takes it, the job is named"""
    node = server.ask("nodes")[0]["ID"]
    if server.engine:
        wait("the driver", lambda: server.ask(f"node/{node}")["Drivers"]["docker"]["Healthy"])
    run(server, job_file("agent", top='type = "system"\nupdate { max_parallel = 0 }'))
    allocation = wait("the instance", lambda: running(server, "agent"))[0]
    server.ask(f"allocation/{allocation['ID']}/stop", {})
    successor = wait("the replacement", lambda: {each["ID"] for each in running(server, "agent")} - {allocation["ID"]})
    server.ask(f"node/{node}/eligibility", {"NodeID": node, "Eligibility": "ineligible"})
    server.ask(f"allocation/{successor.pop()}/stop", {})
    says(server, "agent", "It runs on no host.")
    server.ask(f"node/{node}/eligibility", {"NodeID": node, "Eligibility": "eligible"})
    is_green(server, "agent")
    server.ask("job/agent?purge=true", method="DELETE")


@PARTS.add
def unsuited(server):
    """A system job that runs on a node that no longer suits it is no problem, nor is the run of a purged job"""
    node = agent(server.program[0], "four", 7, (NODE % (8000, 8192)).replace("client {", 'client {\nnode_pool = "rim"'))
    node.start()
    wait("the pool", lambda: server.ask("node/pool/rim"))
    node.ask("client/metadata", {"Meta": {"role": "proxy"}})
    top = 'node_pool = "rim"\nconstraint {\n attribute = "${meta.role}"\n value = "proxy"\n}\n'
    run(server, job_file("proxy", top=top + 'type = "system"\nupdate { max_parallel = 0 }'))
    wait("the instance", lambda: running(server, "proxy"))
    node.ask("client/metadata", {"Meta": {"role": None}})
    wait("the evaluation", lambda: max(server.ask("job/proxy/evaluations"),
                                       key=lambda each: each["ModifyIndex"]).get("FailedTGAllocs"))
    run(server, job_file("trim", top=top + 'type = "sysbatch"\nperiodic { crons = ["@yearly"] }'))
    server.ask("job/trim/periodic/force", {})
    says(server, "trim", "cannot be placed")
    expect(said(server, "proxy"), "")
    server.ask("job/trim?purge=true", method="DELETE")
    eventually(lambda: expect([each for each in server.ask("overview")["Verdicts"] if "trim" in each["Subject"]], []))
    node.kill()


@PARTS.add
def variable(server):
    """A variable or an item that is absent is named until it exists, also while its task runs"""
    template = 'template {\n data = "{{ with nomadVar \\"nomad/jobs/db\\" }}{{ .a }}{{ end }}"\n destination = "t"\n}\n'
    run(server, job_file("db", "exec sleep 999").replace("resources {", template + "resources {"))
    says(server, "db", "The variable nomad/jobs/db does not exist.", "nomad var put")
    server.ask("var/nomad/jobs/db", {"Items": {"a": "b"}}, "PUT")
    is_green(server, "db")
    wait("the task", lambda: running(server, "db"))
    server.ask("var/nomad/jobs/db", method="DELETE")
    says(server, "db", "reads the variable nomad/jobs/db, which does not exist.")
    server.ask("var/nomad/jobs/db", {"Items": {"A": "b"}}, "PUT")
    says(server, "db", "prints the item a, which does not exist.")
    server.ask("var/nomad/jobs/db", {"Items": {"a": "b"}}, "PUT")
    is_green(server, "db")


@PARTS.add
def silent_node(server):
    """A node's operator can take failing services out of the catalogue; a node that hangs is named before it is down"""
    # Both nodes have one address, so their ports must differ.
    own = 'node_pool = "far"\nwithdraw_failing_services = true\nmin_dynamic_port = 19000\nmax_dynamic_port = 19999'
    node = agent(server.program[0], "two", 9, (NODE % (8000, 8192)).replace("client {", "client {\n" + own)).start()
    wait("the pool", lambda: server.ask("node/pool/far"))
    run(server, job_file("far", HTTPD, top='node_pool = "far"', group=CHECKED % ("far", 'provider = "nomad"')))
    wait("the deployment", lambda: (server.ask("job/far/deployment") or {}).get("Status") == "successful")
    allocation = running(server, "far")[0]
    eventually(lambda: expect(len(server.ask("service/far")), 1), 60)
    (node.data / "alloc" / allocation["ID"] / "main/local/www/health").unlink()
    eventually(lambda: expect(server.ask("service/far"), []), 60)

    def hang():
        node.process.send_signal(signal.SIGSTOP)
        try:
            eventually(lambda: expect_in(said(server, "two"), "The host does not answer."), 15)
        finally:
            node.process.send_signal(signal.SIGCONT)

    # The leader judges only a node that has answered one of its pings, and nothing tells when that was.
    eventually(hang, 90, pause=5)
    eventually(lambda: expect("not answer" in said(server, "two"), False), 60)
    expect(running(server, "far")[0]["ID"], allocation["ID"])
    node.kill()


@PARTS.add
def broken_first(server):
    """A restart, an update and a scaling take the instance that fails its checks before the one that serves"""
    group = 'migrate { min_healthy_time = "1s" }\n' + CHECKED % ("pair", 'provider = "nomad"')

    def deploy(script):
        text = job_file("pair", script, count=2, memory=32, group=group)
        run(server, text.replace("max_parallel = 3", "max_parallel = 1"))
        wanted = (server.ask("job/pair")["Version"], "successful")
        wait("the deployment", lambda: wanted in [(each["JobVersion"], each["Status"])
                                                  for each in server.ask("job/pair/deployments") or []], 120)

    def instances():
        return sorted(running(server, "pair"), key=lambda each: each["Name"])

    def spoil(index):
        is_green(server, "pair")
        victim = instances()[index]["ID"]
        (server.data / "alloc" / victim / "main/local/www/health").unlink()
        wait("the failure", lambda: instances()[index].get("FailingChecks"))
        return victim

    command = os.path.dirname(server.program[0]) + "/nomad"
    deploy(HTTPD)
    spoil(1)
    deploy(f"true; {HTTPD}")
    expect(instances()[1]["CreateIndex"] < instances()[0]["CreateIndex"], True)
    victim = spoil(1)
    expect_in(server.run(command, ["job", "restart", "-yes", "pair"]).splitlines()[1], victim[:8])
    server.run(command, ["job", "restart", "-yes", "-reschedule", "pair"])
    expect([(each["DeploymentStatus"] or {}).get("Healthy") for each in instances()], [True, True])
    spoil(0)
    server.ask("job/pair/scale", {"Count": 1, "Target": {"Group": "app"}})
    eventually(lambda: expect([each["Name"] for each in instances()], ["pair.app[1]"]), 60)


@PARTS.add
def last_words(server):
    """A warning from the start of a task is not shown as what it said last"""
    script = 'echo "this option is deprecated" >&2; sleep 15; echo "the queue is full"; exit 1'
    patient = 'restart {\n attempts = 5\n delay = "10m"\n interval = "2h"\n}'
    run(server, job_file("queue", script, memory=32, group=patient))

    def lines(path, key):
        return [each["Lines"] for each in server.ask(path)[key] if each["Subject"] == "queue" and each["Lines"]]

    eventually(lambda: expect(lines("overview", "Verdicts"), [["the queue is full"]]), 120, 1)
    eventually(lambda: expect(lines("timeline", "Entries"), [["the queue is full"]]), 60, 1)


@PARTS.add
def prestart(server):
    """A prestart task that does not end is named, also when it runs for the second time"""
    task = """task "wait" {
      driver = "raw_exec"
      lifecycle { hook = "prestart" }
      config {
        command = "/bin/sh"
        args = ["-c", "[ $NOMAD_JOB_ID = again ] && mkdir local/once || exec sleep 999"]
      }
    }"""
    for name in ("late", "again"):
        run(server, job_file(name, memory=32, group=task))
    wait("the first start", lambda: server.ask("job/again/deployment")["Status"] == "successful")
    server.begin(os.path.dirname(server.program[0]) + "/nomad", ["alloc", "restart", "-all-tasks", "again"])
    for name in ("late", "again"):
        eventually(lambda: expect_in(said(server, name), "Task wait has not finished", "prestart"), 120)


@PARTS.add
def full_volume(server):
    """A full host volume is named until there is room, and so is a volume or a disk that has become read-only"""
    folder = pathlib.Path(sandbox.HOME, "pg")
    own = f'node_pool = "store"\nhost_volume "pg" {{ path = "{folder}" }}'
    node = agent(server.program[0], "three", 8, (NODE % (8000, 8192)).replace("client {", "client {\n" + own))
    for place in (folder, node.data / "alloc"):
        sandbox.shell(f"mkdir -p {place} && mount -t tmpfs -o size=16m small {place}")
    (folder / "ballast").write_bytes(bytes(16 << 20))
    node.start()
    says(server, "three", "The volume pg is full.")
    (folder / "ballast").unlink()
    eventually(lambda: expect("volume" in said(server, "three"), False), 60)
    volume = 'volume "pg" {\n type = "host"\n source = "pg"\n}\nephemeral_disk { size = 10 }'
    logs = "logs {\n max_files = 1\n max_file_size = 1\n}\nresources {"
    run(server, job_file("pg", top='node_pool = "store"', group=volume).replace("resources {", logs))
    wait("the writer", lambda: running(server, "pg"))
    sandbox.shell(f"mount -o remount,ro {folder}")
    says(server, "three", "The volume pg is read-only.")
    server.ask("job/pg", method="DELETE")
    eventually(lambda: expect("volume" in said(server, "three"), False), 60)
    wait("its end", lambda: server.ask("job/pg")["Status"] == "dead")
    sandbox.shell(f"mount -o remount,ro {node.data}/alloc")
    says(server, "three", "The host's disk is read-only.")
    node.kill()


@PARTS.add
def named_volume(server):
    """A volume that is written as for Compose gets a warning, and a folder of the task gets none"""
    for volume, is_warned in (("cache:/data", True), ("local:/data", False), ("./cache:/data", False)):
        text = in_container(job_file("compose", count=0)).replace("command =", f'volumes = ["{volume}"]\ncommand =')
        expect((volume, "no named volume" in run(server, text)["Warnings"]), (volume, is_warned))


@PARTS.add
def full_disk(server):
    """A disk that is nearly full is named, until there is room"""
    space = os.statvfs(server.data / "alloc")
    ballast = server.data / "alloc/ballast"
    with open(ballast, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, int(space.f_bavail * space.f_frsize * 0.93))
    says(server, "one", "The host's disk is nearly full.")
    ballast.unlink()
    eventually(lambda: expect("disk" in said(server, "one"), False), 60)


@PARTS.add
def stopped_engine(server):
    """A paused container is named; one that ends while its engine is away does not stay running"""
    # The output of containers is tried here, because it needs the engine before that is stopped.
    logs(server, "boxes", in_container)
    wait("their removal", lambda: not server.engine.containers(), 120)
    text = job_file("cache", "exec sleep 987", group='restart {\n attempts = 100\n delay = "2s"\n mode = "delay"\n}')
    run(server, in_container(text))
    wait("the container", lambda: running(server, "cache"), 120)
    name = server.engine.containers()[0]
    process = server.engine.ask(f"/containers/{name}/json")["State"]["Pid"]
    server.engine.ask(f"/containers/{name}/pause", method="POST")
    says(server, "cache", "The container of task main is paused on one.")
    server.engine.ask(f"/containers/{name}/unpause", method="POST")
    is_green(server, "cache")
    server.engine.kill()
    says(server, "one", "The driver docker is not healthy.", "No task of cache can start")
    expect(len(running(server, "cache")), 1)
    os.kill(process, 9)
    eventually(lambda: expect(running(server, "cache"), []), 60)
    says(server, "cache", "The driver docker is not healthy on that host.")
    server.engine.start()
    eventually(lambda: expect("driver" in said(server, "one"), False), 60)
    wait("the next container", lambda: running(server, "cache"), 120)
    server.ask("job/cache", method="DELETE")
    wait("its removal", lambda: not server.engine.containers(), 60)
    full_engine(server)


def full_engine(server):
    """Docker's data root is full, on a file system of its own."""
    folder = server.engine.home / "data/containers"
    sandbox.shell(f"mount -t tmpfs -o size=1m small {folder}")
    (folder / "ballast").write_bytes(bytes(1 << 20))
    says(server, "one", "Docker's disk is full.", "docker image prune")
    (folder / "ballast").unlink()
    eventually(lambda: expect("Docker's disk" in said(server, "one"), False), 60)


@marks.docker
@marks.lasts(3)
def test_health(options):
    server = agent(options.nomadd, "one", 1, ALONE)
    sandbox.shell(f"mkdir -p {server.data}/alloc && mount -t tmpfs -o size=16g alloc {server.data}/alloc")
    server.engine = Engine()
    server.start()
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])
    # Other parts change nodes, and any such change places a system job again.
    in_turn([nowhere], server)
    # The node has announced room for its jobs, and now the disk becomes small enough to fill.
    sandbox.shell(f"mount -o remount,size=100m {server.data}/alloc")
    server.await_root_key()
    side_by_side(PARTS, server)
