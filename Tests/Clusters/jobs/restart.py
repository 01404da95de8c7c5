"""The rolling restart behind a real Traefik: under load, across a change of leader, and when it must stop."""
import pathlib

from harness import Steps, eventually, expect, expect_in, fetch, in_turn, marks, sandbox, side_by_side, wait
from harness.traffic import Traffic, route, start_traefik
from monitoring.health import ALONE, CHECKED, is_green, says
from monitoring.page.cluster import NODE, SERVER, agent, job_file, run, running

# An instance starts to listen after two seconds, and not while the test holds it.
SLOW = """sleep 2; while [ -e %s/$NOMAD_JOB_ID.$NOMAD_ALLOC_INDEX ]; do sleep 0.1; done
mkdir -p local/www; touch local/www/health local/www/$NOMAD_JOB_ID
exec busybox httpd -f -p $NOMAD_PORT_http -h local/www"""

SIDE_BY_SIDE = Steps()


def hold(name, index):
    file = pathlib.Path(sandbox.HOME, f"{name}.{index}")
    file.touch()
    return file


def deployment(node, name):
    return node.ask(f"job/{name}/deployment")


def ends(node, name, version, status="successful"):
    eventually(lambda: expect([deployment(node, name)[key] for key in ("JobVersion", "Status")], [version, status]))


def deploy(node, name, count, delay=0, **options):
    group = f'shutdown_delay = "{delay}s"\n' + CHECKED % (name, f'provider = "nomad"\n{route(name)}')
    text = job_file(name, SLOW % sandbox.HOME, count, group=group, **options).replace("max_parallel = 3", "")
    run(node, text)
    ends(node, name, 0)
    return text


def versions(node, name):
    return [each["JobVersion"] for each in sorted(running(node, name), key=lambda each: each["Name"])]


def restart(options, node, *words, status=0):
    return node.run(options.cli, ["job", "restart", "-rolling", "-yes", *words], status=status)


def under_load(options, node, servers):
    """No request is lost, although the command ends and the leader is killed"""
    proxy = start_traefik(options.traefik, node, 8080)
    text = deploy(node, "shop", 3, delay=5)
    eventually(lambda: fetch(f"{proxy}/shop"))
    held = hold("shop", 1)
    with Traffic(f"{proxy}/shop") as traffic:
        expect("Warning" in restart(options, node, "-detach", "shop"), False)
        eventually(lambda: expect(versions(node, "shop"), [1, 1, 0]))
        leader = node.ask("status/leader")
        next(server for server in servers if leader == f"{server.address}:4647").kill()
        wait("the next leader", lambda: node.ask("status/leader") not in ("", leader))
        # After an error Traefik pauses, and a new route shows that it follows the catalogue again.
        eventually(lambda: deploy(node, "marker", 1))
        eventually(lambda: fetch(f"{proxy}/marker"))
        expect(versions(node, "shop"), [1, 1, 0])
        held.unlink()
        ends(node, "shop", 1)
    print(f"    nomadd lost {len(traffic.failures)} of {traffic.count} requests")
    expect((traffic.failures, traffic.count > 20, versions(node, "shop")), ([], True, [1, 1, 1]))
    run(node, text)
    expect(node.ask("job/shop")["Version"], 1)


@SIDE_BY_SIDE.add
def stopping(options, node):
    """It stops at an instance that does not come back, says so, and begins with that one the next time"""
    text = job_file("api", f"test -e {sandbox.HOME}/api.$NOMAD_ALLOC_INDEX && exit 7; exec sleep 999", 3,
                    group='restart { attempts = 0 }\nreschedule {\n attempts = 0\n unlimited = false\n}')
    run(node, text.replace("max_parallel = 3", "auto_revert = true").replace('"1s"', '"3s"'))
    ends(node, "api", 0)
    held = hold("api", 1)
    for _ in range(2):
        expect_in(restart(options, node, "api", status=1), "has failed (")
        says(node, "api", "The rolling restart has stopped.", "code 7", "nomad restart api")
        eventually(lambda: expect(versions(node, "api"), [1, 0]))
    held.unlink()
    expect_in(restart(options, node, "api"), " is running.")
    is_green(node, "api")


@SIDE_BY_SIDE.add
def single(options, node):
    """It warns of a single instance, also of a system job, and is in the audit log"""
    deploy(node, "db", 1)
    deploy(node, "edge", 1, top='type = "system"\nupdate { min_healthy_time = "1s" }')
    for name in ("db", "edge"):
        expect_in(restart(options, node, name), "Warning: Group app has one instance", " is running.")
        expect(versions(node, name), [1])
    wait("the audit line", lambda: any("Nomadd.RestartJob" in line and '"db"' in line
                                       for line in (node.data / "audit/audit.log").read_text().splitlines()))
    expect_in(restart(options, node, "-batch-size=2", "db", status=1), "cannot be used with -rolling")


@SIDE_BY_SIDE.add
def one_secret(options, node):
    """A changed item restarts only its readers, and one that breaks them is explained and leaves them serving"""
    def group(item):
        secret = 'secret "s" {\nprovider = "nomad"\npath = "nomad/jobs/mail"\n}\nenv {\nWORD = "${secret.s.%s}"' % item
        text = job_file("mail", "echo got $WORD; test $WORD = bad && exit 7; exec sleep 999", canaries=1,
                        group="restart { attempts = 0 }").replace("env {", secret).replace('"app"', f'"{item}"')
        return text[text.index("group"):text.rindex("}")].replace('"1s"', '"3s"\nprogress_deadline = "0s"')

    def instances():
        return {each["TaskGroup"]: each["ID"] for each in running(node, "mail") if each["DesiredStatus"] == "run"}

    def command(line, status=0):
        return node.run(options.cli, line.split(), status=status)

    command("var put nomad/jobs/mail web=one db=two")
    text = 'job "mail" {\n%s%s}' % (group("web"), group("db"))
    run(node, text)
    ends(node, "mail", 0)
    before = instances()
    expect_in(command("var set nomad/jobs/mail web=bad", 1), "| got bad", "exited with code 7). Now web runs version 0")
    expect_in(command("var set nomad/jobs/mail web=new"), "Restarting web of mail", "Version 2 is running")
    expect_in(command(f"alloc logs {instances()['web']}"), "got new")
    expect_in(command("var set nomad/jobs/mail web=new"), "No instance of mail needs a restart")
    run(node, text)
    expect((node.ask("job/mail")["Version"], instances()["db"]), (2, before["db"]))
    expect_in(command("var put -force nomad/jobs/mail web=new db=three"), "nomad restart mail db")
    expect_in(restart(options, node, "-group=none", "mail", status=1), 'runs no group "none"')


@SIDE_BY_SIDE.add
def warnings(options, node):
    """It warns of a check that does not count, of a delay that only a sidecar has, and of a canary's static port"""
    checked = CHECKED % ("warned", 'provider = "nomad"')
    sidecar = """
        task "side" {
          driver = "raw_exec"
          shutdown_delay = "1s"
          config {
            command = "/bin/sleep"
            args = ["999"]
          }
        }"""
    for name, group, warning in (
            ("ignored", checked.replace("check {", 'check {\non_update = "ignore"'), "waits for no check"),
            ("sidecar", checked + sidecar, "has no shutdown_delay"),
            ("static", checked.replace("{}", "{ static = 8099 }"), "has a static port")):
        run(node, job_file(name, SLOW % sandbox.HOME, group=group, canaries=1))
        ends(node, name, 0)
        expect_in(" ".join(node.ask(f"job/{name}/rolling-restart")["Warnings"]), warning)


@SIDE_BY_SIDE.add
def with_canary(options, node):
    """It promotes its own canary, and never spreads a version whose canary was turned down"""
    text = deploy(node, "blog", 1, canaries=1)
    expect_in(restart(options, node, "blog"), "has no shutdown_delay", " is running.")
    run(node, text.replace("sleep 2", "sleep 1"))
    ends(node, "blog", 2, "running")
    node.ask(f"deployment/fail/{deployment(node, 'blog')['ID']}", {})
    expect_in(restart(options, node, "blog", status=1), "Version 2 is not fully deployed")


@marks.peers("traefik", "nomad")
def test_beside_nomad(options):
    """Nomad's own restart loses requests of the same job, and its agents refuse ours by name"""
    # Nomad's client pauses for up to half a minute after each listed server that is not there.
    theirs = agent(options.nomad, "theirs", 1, ALONE.replace(', "127.0.0.2:4647", "127.0.0.3:4647"', ""))
    theirs.program.append("agent")
    theirs.start()
    wait("the node", lambda: [node["Status"] for node in theirs.ask("nodes")] == ["ready"])
    proxy = start_traefik(options.traefik, theirs, 8081)
    deploy(theirs, "shop", 3, delay=5)
    eventually(lambda: fetch(f"{proxy}/shop"))
    with Traffic(f"{proxy}/shop") as traffic:
        theirs.run(options.nomad, ["job", "restart", "-yes", "shop"])
    print(f"    Nomad lost {len(traffic.failures)} of {traffic.count} requests")
    expect(bool(traffic.failures), True)
    ours = agent(options.nomadd, "ours", 12, NODE % (1000, 1024)).start()
    wait("our node", lambda: len(ours.ask("nodes")) == 2)
    for each in (theirs, ours):
        expect_in(restart(options, each, "shop", status=1), "Leave out -rolling")


@marks.peers("traefik")
@marks.lasts(2)
def test_restart(options):
    servers = [agent(options.nomadd, f"server{number}", number, SERVER % (3, "")) for number in (1, 2, 3)]
    for server in servers:
        server.is_favoured = True
        server.start()
    node = agent(options.nomadd, "node", 11, NODE % (16000, 16384) + "audit { enabled = true }\n").start()
    wait("the node", lambda: [each["Status"] for each in node.ask("nodes")] == ["ready"])
    node.await_root_key()
    side_by_side(SIDE_BY_SIDE, options, node)
    in_turn([under_load], options, node, servers)
