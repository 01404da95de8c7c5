"""Any change is rolled out with the job's care, and the commands tell the truth about it, on a real agent."""
import concurrent.futures
import os
import socket
import sys

from harness import Steps, eventually, expect, expect_in, in_turn, marks, side_by_side, wait
from harness.engines import Engine
from monitoring.page.cluster import CHECKED, HTTPD, NODE, SERVER, agent, job_file, run, running

ALONE = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "") + NODE % (16000, 8192)
UNCHECKED = 'network {\n port "http" {}\n}\nservice {\n name = "%s"\n port = "http"\n}\n'
# Each run of a task waits until the test lets it go on.
GATE = "trap exit INT TERM; until rm $NOMAD_TASK_DIR/go 2>/dev/null; do sleep 0.2; done; "

SIDE_BY_SIDE = Steps()


def nomad(server, line, text="", status=0):
    return server.run(os.path.dirname(server.program[0]) + "/nomad", line.split(), text, status)


def await_deployment(server, name, version):
    eventually(lambda: expect([server.ask(f"job/{name}/deployment")[key] for key in ("JobVersion", "Status")],
                              [version, "successful"]))


def listed(server, name):
    return [each["AllocID"] for each in server.ask(f"service/{name}")]


def let_go(server, allocation):
    (server.data / "alloc" / allocation / "main/local/go").touch()


def wrong_check(server, name, canaries, plan, serving):
    text = job_file(name, HTTPD, count=2, memory=32, group=CHECKED % (name, ""), canaries=canaries)
    text = text.replace("max_parallel = 3", "auto_revert = true")
    nomad(server, "job run -", text)
    first = sorted(each["ID"] for each in running(server, name))
    wrong = text.replace('"/health"', '"/helth"')
    expect_in(nomad(server, "job plan -", wrong, canaries), plan)
    nomad(server, "job run -detach -", wrong)
    wait("the failure", lambda: any(each.get("FailingChecks") for each in running(server, name)))
    expect(sorted(each["JobVersion"] for each in running(server, name)), [0] * serving + [1])
    eventually(lambda: expect(len(listed(server, name)), serving))
    nomad(server, "deployment fail -detach " + server.ask(f"job/{name}/deployment")["ID"])
    await_deployment(server, name, 2)
    eventually(lambda: expect(sorted(listed(server, name)), first))
    nomad(server, "job stop -detach " + name)


@SIDE_BY_SIDE.add
def checks_get_a_canary(server):
    """A wrong check reaches only the canary"""
    wrong_check(server, "bird", 1, "1 canary", 2)


@SIDE_BY_SIDE.add
def in_place(server):
    """Without a canary, a wrong check reaches one instance, and none is replaced"""
    wrong_check(server, "turns", 0, "1 in-place update", 1)


@SIDE_BY_SIDE.add
def scale_back(server):
    """A count that does not fit can be lowered, and an unchanged job reports no deployment"""
    text = job_file("big", "exec sleep 999", memory=5000)
    nomad(server, "job run -", text)
    output = nomad(server, "job run -", text)
    expect(("Nothing has changed" in output, "successful" in output), (True, False))
    nomad(server, "job scale -detach big 3")
    eventually(lambda: expect(server.ask("job/big/deployment")["JobVersion"], 1))
    wait("the lack of room", lambda: any(each["Status"] == "blocked" for each in server.ask("job/big/evaluations")))
    expect_in(nomad(server, "job scale big 4", status=1), "active deployment")
    expect_in(nomad(server, "scale big 4", status=1), "A release of big is under way", "'nomad status big'")
    expect_in(nomad(server, "job scale big 1"), "successful")


@SIDE_BY_SIDE.add
def second_crash(server):
    """An unchanged job that fails says so, with the lines of its last run and a command that has its variables"""
    script = "test -e local/ran && echo later && exit 1; touch local/ran; echo former >&2; " + GATE + "exit 1"
    group = 'restart {\n attempts = 1\n delay = "1s"\n}\nreschedule {\n attempts = 0\n unlimited = false\n}'
    text = 'variable "host" {}\nvariable "token" {}\n' + job_file("twice", script, memory=32, group=group)
    line = "job run -var host=shop -var token=hunter2 -"
    nomad(server, line, text)
    allocation = running(server, "twice")[0]["ID"]
    wait("the first line", lambda: "former" in nomad(server, "alloc logs -stderr " + allocation))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        followers = [pool.submit(nomad, server, each) for each in ("alloc logs -f " + allocation, "job logs -f twice")]
        let_go(server, allocation)
        for follower in followers:
            expect_in(follower.result(), "former", "later")

    def tells():
        output = nomad(server, line, text, 1)
        expect_in(output, "Nothing has changed", "| later", "logs -stdout", "host=shop", "The job is failing")
        expect([word for word in ("former", "hunter2") if word in output], [])

    eventually(tells)


def replace(server, name, text):
    """Returns the ID of a replacement that runs and does not listen yet."""
    run(server, text)
    former = wait("the instance", lambda: running(server, name), 120)[0]["ID"]
    server.ask(f"allocation/{former}/stop", {})
    return wait("the next", lambda: [each["ID"] for each in running(server, name) if each["ID"] != former], 120)[0]


def is_listed_once_it_listens(server, name, allocation):
    def checks():
        return [each["Check"] for each in (server.ask(f"client/allocation/{allocation}/checks") or {}).values()]

    eventually(lambda: expect((checks(), listed(server, name)), (["open port"], [])), 20)
    let_go(server, allocation)
    # A port that is not found is registered after a minute.
    eventually(lambda: expect((checks(), listed(server, name)), ([], [allocation])), 40)


@SIDE_BY_SIDE.add
def udp(server):
    """A service on UDP is listed once its port is bound"""
    program = "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('', $NOMAD_PORT_http)); s.recv(1)"
    text = job_file("udp", f'{GATE}exec {sys.executable} -c "{program}"', group=UNCHECKED % "udp")
    is_listed_once_it_listens(server, "udp", replace(server, "udp", text))


def restarts(server):
    """An instance without checks is listed once it listens, also across restarts of the agent and of the task"""
    allocation = replace(server, "slow", job_file("slow", GATE + HTTPD, memory=32, group=UNCHECKED % "slow"))
    server.kill()
    server.start()
    eventually(lambda: listed(server, "slow"))
    is_listed_once_it_listens(server, "slow", allocation)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        outcome = pool.submit(nomad, server, "alloc restart " + allocation)
        wait("the restart", lambda: running(server, "slow")[0]["TaskStates"]["main"]["Restarts"])
        expect(outcome.done(), False)
        is_listed_once_it_listens(server, "slow", allocation)
        outcome.result()
    [service] = server.ask("service/slow")
    socket.create_connection((service["Address"], service["Port"]), 20).close()


def start(options):
    server = agent(options.nomadd, "one", 1, ALONE)
    server.start()
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])
    server.await_root_key()
    return server


@marks.lasts(1)
def test_rollouts(options):
    server = start(options)
    side_by_side(SIDE_BY_SIDE, server)
    in_turn([restarts], server)


@marks.docker
@marks.lasts(1)
def test_ports_in_other_namespaces(options):
    Engine()
    server = start(options)
    image = 'image = "busybox:1"\n'
    for number, (driver, mode, config) in enumerate(
            [("docker", "host", image + 'ports = ["http"]\n'), ("docker", "bridge", image), ("exec", "bridge", "")]):
        name = f"inner{number}"
        group = (UNCHECKED % name).replace("{}", f'{{ to = 8080 }}\nmode = "{mode}"')
        text = job_file(name, GATE + HTTPD, group=group).replace("raw_exec", driver)
        is_listed_once_it_listens(server, name, replace(server, name, text.replace("command =", config + "command =")))
