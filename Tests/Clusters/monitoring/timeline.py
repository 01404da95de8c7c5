"""The timeline: what happened can be read later, from any server, and only with the right to."""
import json
import os
import pathlib
import uuid

from harness import Cluster, eventually, expect, expect_in, marks, sandbox, wait
from monitoring.page.cluster import NODE, SERVER, agent, job_file, running

COMMIT = "4f2a9c1e07b35d68aa90c1d2e3f405162738495a"
SERVES = "echo listening; exec sleep 9999"
BAD = 'echo "connecting to the mail server" >&2; echo "fatal: SMTP_URL is not set" >&2; exit 3'
RETRIES = 'restart {\n attempts = %d\n delay = "1s"\n interval = "1h"\n mode = "fail"\n}'
PATIENT = 'heartbeat_grace = "3m"\n'
# Each start of an agent reads its boot ID from the file that is named first.
BOOTED = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"']


class Site(Cluster):
    """Servers with ACLs, and nodes that can reboot."""

    def __init__(self, options, servers, nodes):
        acl = "acl { enabled = true }\n"
        super().__init__(
            [agent(options.nomadd, f"s{n}", n, SERVER % (servers, PATIENT) + acl) for n in range(1, servers + 1)],
            [agent(options.nomadd, name, 11 + n, NODE % (4000, 4096) + acl) for n, name in enumerate(nodes)])
        self.nomad = options.cli
        for client in self.clients:
            client.program = [*BOOTED, self.new_boot(client), *client.program]
        for server in self.servers:
            server.is_favoured = True
            server.start()
        secret = self.bootstrap_acls()
        for each in self.agents:
            each.token = secret
        self.start_clients()

    @staticmethod
    def new_boot(client):
        file = pathlib.Path(sandbox.HOME, f"{client.name}.boot")
        file.write_text(f"{uuid.uuid4()}\n")
        return str(file)

    def reboot(self, client):
        client.kill()
        self.new_boot(client)
        client.start()

    def token(self, name, rules):
        self.ask(f"acl/policy/{name}", {"Name": name, "Rules": rules})
        return self.ask("acl/token", {"Name": name, "Type": "client", "Policies": [name]})["SecretID"]

    def release(self, text, token, commit=COMMIT):
        text = text.replace("max_parallel", 'auto_revert = true\n progress_deadline = "0s"\n max_parallel')
        job = self.ask("jobs/parse", {"JobHCL": text, "Canonicalize": True})
        source = {"Source": text, "Format": "hcl2", "Variables": f"# commit {commit}\n"}
        eventually(lambda: self.ask("jobs", {"Job": job, "Submission": source}, headers={"X-Nomad-Token": token}))

    def says(self, command, *parts, server=None):
        """Waits until the output of a command has these parts, and returns it."""
        def attempt():
            output = (server or self.agent).run(self.nomad, command.split())
            expect_in(output, *parts)
            return output

        return eventually(attempt, 90, 0.5)


def bad_release(site, token):
    site.release(job_file("shop", SERVES, memory=32), token, commit="1" * 40)
    site.says("job timeline shop", "shop was deployed successfully (version 0)")
    text = job_file("shop", BAD, memory=32, group=RETRIES % 2)
    site.release(text.replace('min_healthy_time = "1s"', 'min_healthy_time = "1m"'), token)
    site.says(
        "job timeline shop", "shop was released (version 1, by anna, commit 4f2a9c1e)", "Changed: ",
        "shop exited with code 3 on ", "| fatal: SMTP_URL is not set", "shop failed to deploy (version 1)",
        "shop was reverted to version 0 (version 2, by auto_revert, commit 11111111)", "successfully (version 2)")


def check_rights(site):
    def seen(token, query=""):
        status, _, data = site.agent.request(f"/v1/timeline?{query}", headers={"X-Nomad-Token": token})
        return json.loads(data)["Entries"] if status == 200 else status

    reader = site.token("reader", 'namespace "default" { capabilities = ["read-job"] }')
    stranger = site.token("stranger", 'namespace "other" { policy = "write" }\nnode { policy = "read" }')
    eventually(lambda: expect({each["JobID"] for each in seen(reader)}, {"shop"}))
    expect([each["Lines"] for each in seen(reader) if each["Kind"] == "crash"], [[]])
    eventually(lambda: expect({each["JobID"] for each in seen(stranger)}, {""}))
    expect([seen(stranger, "job=shop"), seen(stranger, "job=shop&namespace=*"), seen(""),
            seen(reader, f"node_id={site.node_id('ash')}"), seen(reader, "since=yesterday")], [403, [], 403, 403, 400])


def test_timeline(options):
    site = Site(options, 3, ["ash", "birch"])
    anna = site.token("anna", 'namespace "default" { policy = "write" }')
    bad_release(site, anna)
    check_rights(site)

    # The node is back before it is marked as down.
    name = wait("an instance", lambda: running(site.agent, "shop"))[0]["NodeName"]
    host, other = sorted(site.clients, key=lambda each: each.name != name)
    site.reboot(host)
    site.says(f"timeline -node={name}", f"{name} was rebooted", "Interrupted: shop.")
    site.says("job timeline shop", f"shop was interrupted by a reboot of {name}")
    site.ask(f"node/{site.node_id(name)}/drain", {"DrainSpec": {"Deadline": 60 * 10**9}})
    site.says("job timeline shop", f"moved from {name} to {other.name}", "Its host was drained.")

    # A problem begins under one leader, and ends under the next.
    site.release(job_file("huge", SERVES, memory=99999), anna)
    site.says("job timeline huge", "cannot be placed", "Still going on.")
    address = eventually(lambda: site.ask("status/leader").split(":")[0])
    site.servers.sort(key=lambda each: each.address == address)
    leader = site.servers[-1]
    leader.kill()
    eventually(lambda: site.ask("job/huge?purge=true", method="DELETE"), 60)
    output = site.says("timeline", "huge was stopped and removed", "    Until ", "| fatal: SMTP_URL is not set",
                       f"{leader.name} became the leader", f"The server {leader.name} was not read")
    eventually(lambda: expect([each["IsOngoing"] for each in site.ask("timeline?job=huge")["Entries"]
                               if each["Kind"] == "problem"], [False]), 60)
    expect(output.count("became the leader") > 1, True)

    # A server that reads its log again records nothing twice, and one without its file is made up for.
    def crashes_and_releases(server):
        answer = server.ask("timeline?job=shop")
        expect([each["Text"] for each in answer["Omissions"] if "not read" in each["Text"]], [])
        return [(each["Key"], each["Count"]) for each in answer["Entries"] if each["Kind"] in ("crash", "release")]

    leader.start()
    before = eventually(lambda: crashes_and_releases(leader), 60)
    expect([count for _, count in before if count > 1], [3])
    leader.kill()
    for file in (leader.data / "server").glob("timeline.db*"):
        file.write_bytes(b"damaged" * 1000)
    leader.start()
    wait("the warning", lambda: "timeline.db is damaged" in leader.log.read_text(), 60)
    expect(eventually(lambda: crashes_and_releases(leader), 60), before)


@marks.root
@marks.heavy
def test_two_days_later(options):
    """A leak, a bad release and a reboot are found in the web UI. With --output, the pages are saved."""
    from monitoring.page.browser import Browser
    os.environ["TMPDIR"] = sandbox.HOME
    # libfaketime names its shared memory by PID, and other sandboxes have the same PIDs.
    sandbox.shell("mount -t tmpfs shm /dev/shm")
    site = Site(options, 1, ["ash"])
    anna = site.token("anna", 'namespace "default" { policy = "write" }')
    leak = 'x=0123456789; for n in $(seq 23); do x=$x$x; echo "cache has $n parts"; sleep 0.3; done'
    text = job_file("worker", f"if [ -e leaked ]; then exec sleep 9999; fi; touch leaked; {leak}", memory=32,
                    group=RETRIES % 5)
    site.release(text, anna)
    bad_release(site, anna)
    site.says("job timeline worker", "ran out of memory", "Its limit is 32 MB.", "| cache has")
    site.reboot(site.clients[0])
    site.says("timeline", "ash was rebooted")
    site.kill()
    for each in site.agents:
        each.program = ["env", "FAKETIME_DONT_FAKE_MONOTONIC=1", "faketime", "-m", "-f", "+2d", *each.program]
        each.start()
    eventually(lambda: site.ask("system/gc", {}, "PUT"))

    browser = Browser()
    browser.open(site.agent)
    browser.script("sessionStorage.setItem('nomadd.token', arguments[0])", site.agent.token)
    browser.open(site.agent)

    def show(name, *texts):
        browser.sees(*texts, scope="main")
        browser.settle()
        for width, height in ((390, 844), (1440, 900)):
            browser.look("light", width, height)
            if options.output:
                os.makedirs(options.output, exist_ok=True)
                browser.picture(f"{options.output}/{name}-{width}.png")
            browser.audit()

    show("overview", "ash was rebooted")
    browser.click("History", "nav")
    browser.sees("No leader was recording")
    expect("rebooted" in browser.text("main"), False)
    browser.click("These are the last 24 hours. Show the week")
    show("cluster", "ash was rebooted", "fatal: SMTP_URL is not set", "commit 4f2a9c1e", "Its limit is 32 MB.")
    browser.until(lambda: browser.hit(browser.driver.find_element("partial link text", "ran out of memory")))
    show("leak", "Its limit is 32 MB.", "cache has")
    expect_in(browser.path(), "jobs/worker@default/history?task=main&since=", "&until=")
    browser.go("jobs/shop@default/history?since=7d")
    show("release", "was reverted to version 0", "interrupted by a reboot of ash")
    browser.click("Releases")
    show("releases", "commit 4f2a9c1e", "Failed")
    browser.go(f"clients/{site.node_id('ash')}?since=7d")
    show("node", "ash was rebooted")
    site.ask("job/shop?purge=true", method="DELETE")
    browser.go("jobs/shop@default")
    browser.click("See its history")
    show("removed", "was stopped and removed", "fatal: SMTP_URL is not set")
