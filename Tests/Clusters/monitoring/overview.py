"""What the agent offers the web page, without a browser: verdicts, their WebSocket, merged logs, usage, rights."""
import concurrent.futures
import pathlib
import re
import ssl
import statistics
import subprocess
import time

from harness import Agent, Failure, Steps, eventually, expect, expect_in, marks, sandbox, wait
from harness.websocket import Closed, WebSocket
from monitoring.page import size
from monitoring.page.cluster import CRASHES, NODE, SERVER, PageCluster, agent, job_file, run

ALONE = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "")

PARTS = Steps()


def connect(server, path, token=""):
    socket = WebSocket(server.address, path)
    socket.send({"version": 1, "auth_token": token})
    return socket


class Viewer:
    """Follows /v1/overview/live as the page does."""

    def __init__(self, server, token=""):
        self.socket = connect(server, "/v1/overview/live", token)
        self.hello, self.overview, self.rows = self.socket.receive(), None, {"Jobs": {}, "Nodes": {}}

    def until(self, condition, seconds=40):
        end = time.monotonic() + seconds
        while not (self.overview and condition(self)):
            if time.monotonic() > end:
                raise Failure(f"the overview stayed {self.overview}")
            message = self.socket.receive()
            if message["Type"] == "alive":
                continue
            self.overview = message["Overview"]
            for kind, rows in self.rows.items():
                for key in message.get(f"Gone{kind}", list(rows)):
                    del rows[key]
                rows.update({row["Key"]: row for row in self.overview[kind]})
        return self.overview

    def says(self, *parts):
        return self.until(lambda viewer: all(part in words(viewer.overview) for part in parts))


def words(overview):
    return "\n".join(" ".join([f"{each['Subject']}: {each['Summary']}", each["Cause"], *each["Lines"]])
                     for each in overview["Verdicts"])


def refusal(action):
    try:
        action()
    except Closed as end:
        return end.code
    raise Failure("the WebSocket stayed open")


def lines(socket, count, part):
    """Reads until `count` sources have written a line with `part`; returns their names."""
    names, seen, end = {}, set(), time.monotonic() + 40
    while len(seen) < count and time.monotonic() < end:
        message = socket.receive()
        names.update({each["Source"]: each["Name"] for each in message.get("Sources", [])})
        if any(part in line for line in message.get("Lines", [])):
            seen.add(message["Source"])
    return sorted(names[source] for source in seen)


def resident(server):
    status = pathlib.Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s+(\d+)", status)[1]) << 10


@PARTS.add
def verdicts(options):
    """A cluster forms, has each kind of problem, and loses its leader"""
    cluster = PageCluster(options.nomadd)
    first, client = cluster.first.start(), cluster.nodes["atlas"]
    viewer = eventually(lambda: Viewer(first) if first.ask("agent/self") else None)
    viewer.says("1 of 3 servers is here")
    for server in cluster.servers[1:]:
        server.start()
    viewer.says("There is no host yet")
    cluster.start_clients()
    cluster.fill()
    remote = Viewer(client)
    sentences = [
        "worker: Task main exits with code 3 on", "fatal: QUEUE_URL is not set", "backup: The last 2 runs failed.",
        "pg_dump: could not connect", "database: The instance cannot be placed. Needs 16384 MB of memory, the emptiest",
        "api: The canary of version 1 is healthy", "pi: The host is down."]
    for each in (viewer, remote):
        each.says(*sentences)
        each.until(lambda viewer: sum(node["Used"] is not None for node in viewer.rows["Nodes"].values()) == 3)
    printed = client.run(options.cli, ["status"])
    expect_in(printed, "error worker: Task main exits with code 3", "| fatal: QUEUE_URL", "Submit Date")
    print(printed, end="")
    for command in ("logs", "alloc restart", "job history", "job periodic force", "deployment promote"):
        client.run(options.cli, re.search(rf"\$ nomad ({command} .*)", printed)[1].split())
    viewer.until(lambda viewer: "canary" not in words(viewer.overview))

    logs = connect(client, "/v1/logs/web")
    expect(lines(logs, 3, "listening on port"), [f"web.app[{index}]" for index in range(3)])
    first.ask("job/web/scale", {"Count": 4, "Target": {"Group": "app"}})
    expect(lines(logs, 1, "listening on port"), ["web.app[3]"])

    cluster.servers[2].kill()
    viewer.says("Only 2 of 3 servers", "Missing: server3 (127.0.0.3:4647)")
    cluster.servers[1].kill()
    for each in (viewer, remote):
        overview = each.says("There is no leader: 1 of 3", "server2 (127.0.0.2:4647)", "worker: ")
        expect((overview["AsOf"] > 0, "web@default" in each.rows["Jobs"]), (True, True))
    expect_in(first.run(options.cli, ["status"], status=1), "There is no leader", "The jobs as they were")
    first.kill()
    remote.says("No server answers this agent", "worker: ")
    for server in cluster.servers:
        server.start()
    remote.until(lambda viewer: viewer.overview["Cluster"]["State"] == "ready" and not viewer.overview["AsOf"])


@PARTS.add
def rights(options):
    """Each token sees what it may, also after a restart, and no longer than it lasts"""
    server = agent(options.nomadd, "guarded", 1, ALONE + NODE % (4000, 4096) + "acl { enabled = true }\n").start()
    server.token = eventually(lambda: server.ask("acl/bootstrap", {}))["SecretID"]
    server.ask("namespace/team", {"Name": "team"})
    run(server, job_file("hidden", CRASHES))
    run(server, job_file("worker", CRASHES, top='namespace = "team"'))

    def token(name, *capabilities):
        rules = f'namespace "team" {{ capabilities = {list(capabilities)} }}'.replace("'", '"')
        server.ask(f"acl/policy/{name}", {"Name": name, "Rules": rules})
        return server.ask("acl/token", {"Name": name, "Type": "client", "Policies": [name]})

    Viewer(server, server.token).says("hidden: Task", "worker: Task", "fatal")
    reader, follower = token("reader", "read-job"), token("follower", "read-job", "read-logs")
    lister = token("lister", "list-jobs")
    for secret, jobs, count in (("", 0, 0), (lister["SecretID"], 1, 0), (reader["SecretID"], 1, 1)):
        seen = server.ask("overview", headers={"X-Nomad-Token": secret})
        expect((len(seen["Jobs"]), len(seen["Verdicts"]), seen["Nodes"]), (jobs, count, []))
        expect([part for part in ("hidden", "fatal", "4647") if part in str(seen)], [])
    expect(refusal(lambda: Viewer(server, "0" * 36).says("")), 1008)
    expect(refusal(lambda: lines(connect(server, "/v1/logs/worker?namespace=team", reader["SecretID"]), 1, "")), 1008)
    foreign = {"Origin": "http://elsewhere.example", "Connection": "Upgrade", "Upgrade": "websocket",
               "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="}
    expect([server.request(path, headers=foreign)[0] for path in ("/v1/overview/live", "/v1/logs/x")], [403, 403])

    server.kill()
    server.launch()

    def reconnect():
        try:
            return Viewer(server, follower["SecretID"])
        except OSError as error:
            raise Failure(error) from error

    viewer = eventually(reconnect, pause=0.005)
    viewer.says("worker: Task", "fatal")
    logs = connect(server, "/v1/logs/worker?namespace=team", follower["SecretID"])
    expect(lines(logs, 1, "fatal"), ["worker.app[0]"])
    server.ask(f"acl/token/{follower['AccessorID']}", method="DELETE")
    expect([refusal(lambda: viewer.says("never")), refusal(lambda: lines(logs, 1, "never"))], [1008, 1008])


@PARTS.add
def operators(options):
    """With an operator_token a browser gets a shell, and a reader who stalls costs no memory"""
    settings = ALONE + NODE % (4000, 4096) + 'operator_token = "sesame"\nui { label { text = "Staging" } }\n'
    server = agent(options.nomadd, "open", 1, settings).start()
    server.token = "sesame"
    eventually(lambda: run(server, job_file("loud", "yes $(printf %0200d 0) | head -c 60000000; echo done; sleep 99")))
    stalled = connect(server, "/v1/logs/loud?type=stdout")
    before = resident(server)
    hellos = [Viewer(server, secret).hello for secret in ("sesame", "")]
    expect([(each["IsOperator"], each["Label"]["Text"]) for each in hellos], [(True, "Staging"), (False, "Staging")])
    expect(lines(connect(server, "/v1/logs/loud?type=stdout&tail=9"), 1, "done"), ["loud.app[0]"])
    expect(resident(server) - before < 30 << 20 or resident(server) - before, True)
    expect(lines(stalled, 1, "done"), ["loud.app[0]"])
    path = f"/v1/client/allocation/{server.ask('job/loud/allocations')[0]['ID']}/exec?task=main&ws_handshake=true"
    for secret, answer in (("sesame", "hello"), ("", "operator_token")):
        expect_in(server.converse(f"{path}&command=[%22echo%22,%22hello%22]", [{"version": 1, "auth_token": secret}]),
                  answer)


@PARTS.add
def first_link(options):
    """The link that init prints signs in once"""
    folder = f"{sandbox.HOME}/init"
    printed = subprocess.run([options.nomadd, "init", "--config", folder, "--data-dir", f"{folder}/data", "--bind",
                              "127.0.0.1", "--no-start"], check=True, capture_output=True, text=True).stdout
    server = Agent([options.nomadd], "init", "127.0.0.1")
    server.process = subprocess.Popen([options.nomadd, "--config", folder], stdout=subprocess.DEVNULL)
    server.context = ssl.create_default_context(cafile=f"{folder}/tls/ca.pem")
    body = {"OneTimeSecretID": re.search(r"https://127.0.0.1:4646/ui/\?ott=(\S+)", printed)[1]}
    server.token = eventually(lambda: server.ask("acl/token/onetime/exchange", body), 30)["Token"]["SecretID"]
    expect(server.ask("overview")["Rights"]["IsManagement"], True)
    expect(server.request("/v1/acl/token/onetime/exchange", body)[0], 403)


@PARTS.add
def restarted(options):
    """While a whole region starts again, no server says that a job does not exist"""
    servers = [server.start() for server in PageCluster(options.nomadd).servers]
    eventually(lambda: servers[0].ask("jobs", size.small("web")))

    def first_answer(server):
        def attempt():
            status = server.request("/v1/job/web?stale")[0]
            return status != 500 and status

        return wait("an answer", attempt, pause=0.001)

    for _ in range(3):
        for server in servers:
            server.kill()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            expect(list(pool.map(first_answer, [server.launch() for server in servers])), [200] * 3)


@PARTS.add
def large(options):
    """With 20,000 allocations the overview is small, and 50 tabs see a change as soon as one"""
    server = size.start(PageCluster(options.nomadd))
    for number in range(100):
        size.add_node(server, number)
    server.ask("jobs", size.small("many", 20000))
    viewers = [Viewer(server) for _ in range(50)]
    viewers[-1].until(lambda viewer: viewer.overview["Totals"]["Allocations"] == 20000, 120)
    delays = []
    for number in range(9):
        time.sleep(0.5)  # A person's pace: changes that follow each other closely are sent together.
        began = time.monotonic()
        server.ask("jobs", size.small(f"new{number}"))
        change = viewers[-1].until(lambda viewer: f"new{number}@default" in viewer.rows["Jobs"])
        delays.append((time.monotonic() - began) * 1000)
    expect((len(change["Jobs"]) < 3, len(change["Nodes"]) < 50), (True, True))
    whole = len(server.request("/v1/overview")[2])
    expect(whole < 100_000 or whole, True)
    print(f"    {whole} bytes; a change reaches the last tab after {statistics.median(delays):.0f} ms")


def beside_nomad(options):
    """A client of Nomad's servers makes the verdicts from their lists"""
    server = agent(options.nomad, "theirs", 1, ALONE)
    server.program.append("agent")
    server.start()
    client = agent(options.nomadd, "ours", 11, NODE % (4000, 4096)).start()
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])
    run(client, job_file("worker", CRASHES))
    run(client, job_file("database", memory=16384))
    Viewer(client).says("worker: Task main exits with code 3 on ours", "fatal: QUEUE_URL", "Memory is exhausted on 1")
    expect(lines(connect(client, "/v1/logs/worker"), 1, "fatal"), ["worker.app[0]"])
    expect(server.run(options.cli, ["status"]).split()[0], "ID")
    print(client.ask("overview"))


@marks.each("part", PARTS, [([marks.manual, marks.peers("nomad")], [beside_nomad])])
def test_overview(options, part):
    part(options)
