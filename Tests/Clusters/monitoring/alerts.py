"""Notifications at a real receiver, and the files of deploy/monitoring against the metrics of a real agent."""
import http.server
import json
import os
import pathlib
import re
import shutil
import subprocess
import threading
import time
import urllib.parse

from harness import Steps, eventually, expect, expect_in, fetch, marks, processes, sandbox, wait
from harness.secure import SecureServer
from monitoring.page.cluster import CHECKED, HTTPD, NODE, agent, job_file, run, running

SECRET = "s3cr3t"
MONITORING = sandbox.ROOT / "deploy/monitoring"

PARTS = Steps()


class Receiver(http.server.ThreadingHTTPServer):
    """Keeps the headers and bodies that it has taken, and all command lines that it saw while a caller waited."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            self.server.command_lines.update(processes().values())
            status = self.server.status if self.path == f"/{SECRET}" else 404
            (self.server.taken if status == 200 else self.server.refused).append((self.headers, body))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(self.path.encode())

        def log_message(self, *_):
            """The tests say what matters."""

    def __init__(self, address="127.0.0.1"):
        super().__init__((address, 0), self.Handler)
        self.status, self.taken, self.refused, self.command_lines = 200, [], [], set()
        self.url = f"http://{address}:{self.server_port}/{SECRET}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def told(self, key):
        return [alert["Status"] for _, body in self.taken for alert in json.loads(body)["Alerts"]
                if alert["Key"] == key]


def server_with(options, name, number, alerts, count=1, first=None):
    join = f'retry_join = ["127.0.0.{first}"]' if first else ""
    settings = f"""log_level = "trace"
        server {{
          enabled = true
          bootstrap_expect = {count}
          {join}
          alerts {{\n{alerts}\n}}
        }}\n"""
    server = agent(options.nomadd, name, number, settings)
    server.is_favoured = True
    return server.start()


@PARTS.add
def webhook(options):
    """A problem and its end are told once, through a refusal and a new leader; so is the lack of a leader"""
    receiver = Receiver()
    receiver.status = 503
    alerts = f'webhook = "{receiver.url}"\nauthorization = "Bearer {SECRET}"\ndelay = "2s"\nresolve_delay = "2s"'
    servers = [server_with(options, f"s{n}", 10 + n, alerts, 3, 11) for n in (1, 2, 3)]
    key = "unplaced/default/web/app"
    eventually(lambda: run(servers[0], job_file("web")))
    wait("a second attempt", lambda: sum(key in body for _, body in receiver.refused) >= 2)
    receiver.status = 200
    eventually(lambda: expect(receiver.told(key), ["firing"]))
    eventually(lambda: expect_in(servers[0].ask("var/nomadd/alerts")["Items"]["announced"], key))
    expect(receiver.taken[0][0]["Authorization"], f"Bearer {SECRET}")

    address = wait("a leader", lambda: servers[0].ask("status/leader"))
    leader = next(each for each in servers if address.startswith(each.address + ":"))
    leader.kill()
    second, last = (each for each in servers if each is not leader)
    # The new leader finds the job's problem no later than this one.
    wait("the news of the lost server", lambda: receiver.told("server-down"))
    expect(receiver.told(key), ["firing"])
    eventually(lambda: last.ask("job/web", method="DELETE"))
    eventually(lambda: expect(receiver.told(key), ["firing", "resolved"]))

    # On a busy machine the election may have lasted long enough to be announced.
    eventually(lambda: expect(receiver.told("no-leader")[-1:] == ["firing"], False))
    before = receiver.told("no-leader")
    second.kill()
    eventually(lambda: expect(receiver.told("no-leader"), before + ["firing"]))
    second.start()
    eventually(lambda: expect(receiver.told("no-leader"), before + ["firing", "resolved"]))
    expect(receiver.told(key), ["firing", "resolved"])

    shown = [each.log.read_text() for each in servers] + [json.dumps(last.ask("agent/self")), *receiver.command_lines]
    expect_in("".join(shown), "HTTP status 503", "curl --disable")
    expect([text for text in shown if SECRET in text], [])

    expect(receiver.told("alerts-missing"), [])
    leader.settings = leader.settings.replace(alerts, "")
    leader.start()
    eventually(lambda: expect_in(last.run(options.cli, ["status"]), f"Notifications are not set up on {leader.name}"))
    for server in servers:
        server.kill()


def send_test(options, server, status=0):
    eventually(lambda: server.ask("agent/self"))
    output = server.run(options.cli, ["operator", "test-alert"], status=status)
    expect(SECRET in output, False)
    return output


@PARTS.add
def outcomes(options):
    """`test-alert` succeeds only if the receiver has taken the message"""
    receiver = Receiver()
    server = server_with(options, "ntfy", 21, f'webhook = "{receiver.url}"\nformat = "ntfy"\nseverity = "error"')
    expect_in(send_test(options, server), "Test sent from ntfy", "HTTP status 200")
    (headers, body), = receiver.taken
    expect((headers["Title"], body[:26]), ("nomadd global: test", "test ntfy: This is a test."))
    for receiver.status in (302, 404, 500):
        expect_in(send_test(options, server, 1), f"HTTP status {receiver.status}")
    receiver.shutdown()
    receiver.server_close()
    expect_in(send_test(options, server, 1), "refuses the connection")
    server.kill()
    server = server_with(options, "silent", 22, "")
    expect_in(send_test(options, server, 1), "sends no notifications")
    server.kill()
    client = agent(options.nomadd, "client", 23, NODE.replace("127.0.0.", "127.0.9.") % (1000, 1000)).start()
    expect_in(send_test(options, client, 1), "name one with -address")
    client.kill()


@PARTS.add
def command(options):
    """A command gets the message; when it fails or hangs, that is said"""
    script, got = pathlib.Path(sandbox.HOME, "notify"), pathlib.Path(sandbox.HOME, "got")
    script.write_text(f'cat >{got}; echo "$NOMAD_ALERT_TITLE" >>{got}')
    alerts = f'command = ["sh", "{script}", "argument"]\nformat = "slack"\nseverity = "error"\ntimeout = "5s"'
    server = server_with(options, "runs", 31, alerts)
    expect_in(send_test(options, server), "the command sh has succeeded")
    body, title = got.read_text().splitlines()
    expect_in(json.loads(body)["text"], title, "This is a test")
    script.write_text('echo "cannot mail to $1" >&2; exit 3')
    expect_in(send_test(options, server, 1), "exit status 3: cannot mail to <redacted>")
    script.write_text("sleep 4321; true")
    expect_in(send_test(options, server, 1), "has not ended within 5 seconds")
    wait("the end of all that it has started", lambda: not any("sleep 4321" in line for line in processes().values()))
    server.kill()


def with_prometheus(options, server, queries):
    """The scrape configuration works as it is, and then every panel has something to show."""
    folder = shutil.copytree(MONITORING, f"{sandbox.HOME}/monitoring")
    shutil.copy(server.config / "tls/ca.pem", folder)
    subprocess.run([options.promtool, "test", "rules", "rules.test.yml"], cwd=folder, check=True)
    words = [pathlib.Path(options.promtool).with_name("prometheus"), "--config.file=prometheus.yml",
             "--storage.tsdb.path=data"]
    prometheus = subprocess.Popen(words, cwd=folder, **sandbox.log("prometheus"))

    def ask(query):
        return json.loads(fetch("http://127.0.0.1:9090/api/v1/query?query=" + urllib.parse.quote(query)))["data"]

    for query in [*queries, 'ALERTS{alertname="NomaddProblem",kind="checks-failing",exported_job="web"}']:
        wait(f"a result of {query}", lambda: ask(query)["result"], 90, 0.5)
    prometheus.kill()
    prometheus.wait()


def monitoring(options):
    """After `init`, an agent serves every series that the rules and the dashboard name"""
    node = re.sub(r"servers = .*", "", NODE % (8000, 8192))
    server = SecureServer(options.nomadd, "watched", "127.0.0.1", node + 'server { alerts { command = ["true"] } }')
    server.is_favoured = True
    server.start()
    eventually(lambda: run(server, job_file("web", HTTPD, group=CHECKED % ("web", 'provider = "nomad"'))))
    run(server, job_file("dump", "true", top='type = "batch"\nperiodic {\ncrons = ["@yearly"]\n}'))
    server.ask("job/dump/periodic/force", {})
    wait("the deployment", lambda: (server.ask("job/web/deployment") or {}).get("Status") == "successful", 90)
    (server.data / "alloc" / running(server, "web")[0]["ID"] / "main/local/www/health").unlink()
    server.ask("operator/backup", {}, "PUT")

    panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    named = set(re.findall(r"\bnomad_\w+", " ".join([*queries, (MONITORING / "rules.yml").read_text()])))
    expect(len(named) > 15, True)

    def compare():
        status, _, data = server.request("/v1/metrics?format=prometheus", headers={"X-Nomad-Token": ""})
        expect((status, named - set(re.findall(r"^nomad_\w+", data.decode(), re.M))), (200, set()))
        return data.decode()

    ended = re.search(r'^nomad_health_last_success_timestamp_seconds{.*job="dump".*} (\d+)', eventually(compare), re.M)
    expect(abs(time.time() - int(ended[1])) < 600, True)
    with_prometheus(options, server, queries)


@marks.lasts(1)
@marks.each("part", PARTS, [(marks.peers("promtool"), [monitoring])])
def test_alerts(options, part):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    part(options)
