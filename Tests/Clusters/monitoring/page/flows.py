"""What people do with a cluster that has no ACLs. Each check looks at the page, and at what the agent then says."""

from harness import Steps, expect, expect_in, wait

from . import looks, proxy
from .cluster import CRASHES, PORT, job_file, run, running

ENTER, ESCAPE, TAB, SHIFT = "\ue007", "\ue00c", "\ue004", "\ue008"

# Each goes on from the one before, and may return a pattern for the failed requests that it provokes.
CHECKS = Steps()


def verdict(kind):
    return f".verdict[data-kind={kind}]"


@CHECKS.add
def forming(browser, cluster, folder):
    """A cluster is shown as it forms"""
    cluster.first.start()
    wait("the agent", lambda: cluster.first.ask("agent/self"))
    browser.open(cluster.first, "servers")
    browser.sees("1 of 3 have met", "The cluster is forming")
    cluster.servers[1].start()
    browser.sees("2 of 3 have met", "server2")
    browser.has(".awaited", 1)
    looks.show(browser, "forming", folder)
    cluster.servers[2].start()
    browser.sees("Has a leader", "server3")
    cluster.start_clients()
    browser.go("")
    browser.sees("Nothing needs your attention", "No jobs yet", "4 of 4 hosts")
    looks.show(browser, "empty", folder)
    browser.click("Try the sample job")
    browser.click("Plan")
    browser.sees("hello is new, and it fits")
    browser.go("")


@CHECKS.add
def first_screen(browser, cluster, folder):
    """The first screen has each problem with its cause, without a click or a reload"""
    cluster.fill()
    browser.sees("database", "atlas", scope=verdict("unplaced"))
    browser.sees("worker", "fatal: QUEUE_URL is not set", scope=verdict("crashing"))
    browser.sees("backup", "Run now", scope=verdict("runs-failed"))
    browser.sees("api", "Promote", scope=verdict("canary"))
    browser.sees("pi", scope=verdict("node-down"))
    browser.sees("To promote", "Unplaced", scope="table[aria-label=Jobs]")
    browser.until(lambda: expect(browser.driver.title, "(5) Overview · nomadd"))
    browser.until(lambda: expect_in(browser.text(".verdicts"), *(
        each["Summary"] for each in cluster.first.ask("overview")["Verdicts"])))


@CHECKS.add
def every_page(browser, cluster, folder):
    """Every page is legible and named, in both themes and at 390 px"""
    looks.every_page(browser, cluster, folder)


@CHECKS.add
def plain_words(browser, cluster, folder):
    """Meters, addresses, runs and a node's instances say what is so, and the search finds what has a name"""
    browser.go("clients")
    browser.sees("% used, ", "% reserved", scope="table")
    expect("free" in browser.text("main"), False)
    run_node = cluster.first.ask(f"job/{cluster.first.ask('jobs?prefix=backup/')[0]['ID']}/allocations")[0]["NodeID"]
    browser.go(f"clients/{run_node}")
    browser.sees("metrics.app[0]", "core", "Works as Nomad")
    expect("backup/" in browser.text("table[aria-label=Instances]"), False)
    browser.choose("Which instances", "All, with earlier ones")
    browser.sees("backup/", scope="table[aria-label=Instances]")
    browser.go("jobs/backup@default")
    browser.sees("Runs daily at ", ":14 UTC")
    browser.until(lambda: expect(browser.text("td[data-title='Exit code']").split(), ["1", "1"]))
    browser.sees(" s", scope="td[data-title=Duration]")
    browser.go("jobs")
    browser.sees("1 unplaced", "1 on demand", scope=".details")
    browser.go("services")
    browser.has("tbody tr:last-child a.address[href^='http://']", 3)
    browser.go("jobs/web@default")
    browser.has("td[data-title=Address] a[href^='http://']", 3)
    browser.sees("of 512 MB", scope="td[data-title=Memory]")
    browser.click("Definition")
    browser.sees("job", "group", scope=".cm-keyword")
    expect(browser.script("return document.querySelector('pre.code').textContent"),
           cluster.first.ask("job/web/submission?version=0")["Source"])
    for text, found in (("jobs/we", "nomad/jobs/web"), ("127.0.0.12", "birch")):
        browser.click("Search")
        browser.fill("Search", text)
        browser.sees(found, scope="#found")
        browser.click("Close")
    browser.look("light", 390, 844)
    browser.click("More")
    browser.click("Variables")
    browser.sees("Variables", scope="h1")
    browser.look()
    crons = {
        "*/5 * * * *": "every 5 minutes", "*/7 * * * *": "*/7 * * * *", "@hourly": "every hour at :00",
        "30 2 * * 1": "every Monday at 02:30 UTC", "0 3 * * 1-5": "0 3 * * 1-5", "0 3 1 * 1": "0 3 1 * 1",
        "*/5 * * * * * *": "*/5 * * * * * *",
    }
    expect(browser.script("return import('/ui/core/format.js').then(m => arguments[0].map(each => m.schedule(each)))",
                          list(crons)), list(crons.values()))


@CHECKS.add
def keyboard(browser, cluster, folder):
    """The keyboard alone finds a job, and promotes its canary"""
    browser.go("")
    browser.press("gj")
    browser.until(lambda: expect(browser.path(), "jobs"))
    browser.sees("Jobs", scope="h1")
    browser.sees("api", scope="tbody")
    browser.press("jjk")
    browser.until(lambda: expect(browser.focused(), "api"))
    browser.press("/")
    browser.press("wor", ENTER)
    browser.sees("worker", scope="h1")
    browser.press("/")
    browser.press("api", ENTER)
    browser.sees("Deployment of v1", "1 of 2 healthy")
    for _ in range(20):
        browser.press(TAB)
        if browser.focused() == "Promote":
            break
    browser.press(ENTER)
    browser.has("dialog[open]", 1)
    browser.press(ESCAPE)
    browser.has("dialog .dialog", 0)
    browser.until(lambda: expect(browser.focused(), "Promote"))
    browser.press(ENTER)
    browser.sees("nomad deployment promote " + cluster.first.ask("job/api/deployment")["ID"][:8], scope="dialog")
    browser.press(ENTER)
    browser.misses("Deployment of v1")
    expect(cluster.first.ask("job/api/deployment")["Status"], "successful")


@CHECKS.add
def late_events(browser, cluster, folder):
    """A dialog that the browser has closed, as on Escape, stays closed if the page is drawn before it hears of that"""
    browser.click("Search")
    browser.has("dialog[open]", 1)
    expect(browser.script("""return import('/ui/core/store.js').then(({drawNow}) => {
      document.querySelector('dialog').close();
      drawNow();
      return document.querySelector('dialog').open;
    })"""), False)


@CHECKS.add
def versions(browser, cluster, folder):
    """Versions show their difference and can be gone back to; a deployment can be paused and given up"""
    first = cluster.first
    browser.click("Releases")
    browser.sees("MemoryMB: 768 → 1024")
    browser.act("Revert", "nomad rollback api 0")
    browser.sees("MemoryMB: 1024 → 768")
    browser.click("Overview", "main")
    identifier = wait("v2", lambda: (found := first.ask("job/api/deployment"))["JobVersion"] == 2 and found["ID"][:8])
    for label, status in (("Pause", "paused"), ("Resume", "running"), ("Fail deployment", "failed")):
        browser.act(label, f"nomad deployment {label.lower().split()[0]} {identifier}")
        expect(first.ask("job/api/deployment")["Status"], status)
    browser.click("Releases")
    browser.sees("Failed", "back to v0", scope=".version:first-of-type header")
    browser.sees("Deployed", scope=".version:nth-of-type(2) header")
    browser.click("Revert", ".version:nth-of-type(2)")
    browser.has("dialog .loading", 0)
    expect("failed" in browser.text("dialog"), False)
    browser.click("Cancel")


@CHECKS.add
def logs(browser, cluster, folder):
    """The logs of all instances are merged, followed, filtered, paused and downloaded"""
    browser.go("jobs/web@default/logs")
    browser.sees("app[0]", "app[1]", "app[2]", "slow query", scope=".log")

    def write(line):
        each = running(cluster.first, "web")[0]
        with open(cluster.nodes[each["NodeName"]].data / "alloc" / each["ID"] / "main/local/requests", "a") as file:
            file.write(line + "\n")

    write("a new line")
    browser.sees("a new line", scope=".log")
    # On a new connection the sources arrive as blocks, in any order.
    browser.choose("Instances", "With earlier attempts")
    browser.sees("nomad logs -f -all web", "a new line", "slow query")
    times = browser.script("return [...document.querySelectorAll('.line .time')].map(each => each.title)")
    expect((times, "-" in times), (sorted(times), False))
    browser.choose("Instances", "Current")
    browser.sees("nomad logs -f web")
    browser.fill("Filter lines", "/CART")
    browser.has(".line", 3)
    browser.click("Regex")
    browser.fill("Filter lines", "cart|login")
    browser.has(".line mark", 6)
    browser.click("Download")
    expect(len(browser.downloaded("web.log").splitlines()), 6)
    browser.go("jobs/web@default/logs")
    browser.sees("a new line", scope=".log")
    write("\n".join(f"line {number}" for number in range(30000)))
    browser.sees("line 29999", "The last 20,000 lines")
    browser.has(".line", 400)
    browser.click("Pause")
    write("while paused")
    browser.sees("1 new")
    expect("while paused" in browser.text(".log"), False)
    browser.click("Pause")
    browser.sees("while paused", scope=".log")
    browser.choose("Stream", "stderr")
    browser.has(".line", 3)
    # The line is far beyond what the page has loaded.
    for part in ("logs", "history"):
        browser.go(f"jobs/web@default/{part}?grep=A+new+line")
        browser.sees("1 matching line in", "-grep=A new line")
        browser.has(".line mark", 1)


@CHECKS.add
def job_actions(browser, cluster, folder):
    """A job is scaled, restarted in turn, stopped and started"""
    first = cluster.first
    browser.go("jobs/web@default")
    browser.click("Scale")
    browser.fill("Instances", "2")
    browser.confirm("nomad scale web app=2")
    browser.sees("2 of 2 running")

    def is_deployed():
        deployment = first.ask("job/web/deployment")
        return (deployment["JobVersion"], deployment["Status"]) == (first.ask("job/web")["Version"], "successful")

    wait("the scaling", is_deployed)
    before = {each["ID"] for each in running(first, "web")}
    browser.click("Restart")
    browser.sees("Group app waits for no check", scope="dialog")
    browser.confirm("nomad restart web")
    wait("the restart", lambda: len({each["ID"] for each in running(first, "web")} - before) == 2 and is_deployed())
    browser.click("Restart")
    browser.click("Restart in place, with the same files", "dialog")
    browser.confirm("nomad job restart web")
    browser.sees("All instances of web have restarted")
    tasks = [each["TaskStates"]["main"] for each in sorted(running(first, "web"), key=lambda each: each["Name"])]
    expect([task["Restarts"] for task in tasks], [1, 1])
    expect(tasks[0]["StartedAt"] < tasks[1]["LastRestart"], True)
    browser.act("Stop", "nomad stop web")
    browser.sees("Stopped", scope=".heading")
    browser.act("Start", "nomad job start web")
    browser.sees("2 of 2 running")
    expect(first.ask("job/web")["TaskGroups"][0]["Count"], 2)


@CHECKS.add
def runs(browser, cluster, folder):
    """Runs are dispatched and forced, and a crashing task is retried from the first screen"""
    first = cluster.first
    browser.go("jobs/report@default")
    browser.click("Dispatch")
    browser.fill("month", "May '26")
    browser.confirm("nomad job dispatch -meta 'month=May '\\''26' report")
    browser.sees("report/dispatch-", scope="h1")
    browser.click("Logs", ".tabs")
    browser.sees("report for May '26", scope=".log")
    browser.go("")
    browser.act("Run now", "nomad job periodic force backup", verdict("runs-failed"))
    wait("a third run", lambda: len(first.ask("jobs?prefix=backup/")) == 3)
    waiting = first.ask("job/worker/allocations")[0]["ID"][:8]
    browser.act("Retry", f"nomad alloc restart -all-tasks {waiting}", verdict("crashing"))
    browser.click("Logs", verdict("crashing"))
    browser.until(lambda: expect(browser.text(".log").count("QUEUE_URL"), 2))
    run(first, job_file("mailer", CRASHES, group='restart { attempts = 0 }\nreschedule { delay = "30m" }'))
    browser.go("jobs/mailer@default")
    browser.act("Retry", "nomad job eval -force-reschedule mailer")
    wait("one more allocation, after which the delay counts again", lambda: [True, True] == [
        bool(each["NextAllocation"] or each["FollowupEvalID"]) for each in first.ask("job/mailer/allocations")])


def paste(browser, text):
    browser.until(lambda: browser.script("arguments[0].focus()", browser.control("Job file", "main")))
    browser.press("\ue009", "a")
    browser.tool("Input.insertText", text=text)


@CHECKS.add
def running_a_file(browser, cluster, folder):
    """A file has its errors at their line, is planned, and runs only as it was planned"""
    text = job_file("shop", group=PORT % "shop")
    browser.go("jobs/run")
    paste(browser, "services: {}")
    browser.click("Plan")
    browser.sees("This looks like a Compose file", "nomad deploy")
    paste(browser, text.replace("count =", "cuont ="))
    browser.click("Plan")
    browser.sees("Line 4", 'Did you mean "count"?')
    browser.has(".CodeMirror .wrong", 1)
    looks.show(browser, "run-error", folder)
    paste(browser, text.replace("memory = 256", "memory = 1"))
    browser.click("Plan")
    line = text.splitlines().index('    task "main" {') + 1
    browser.sees(f"Line {line}", "minimum MemoryMB")
    paste(browser, text)
    browser.click("Plan")
    browser.sees("shop is new", "nomad job run -check-index=0 shop.nomad.hcl")
    run(cluster.first, text.replace("count = 1", "count = 2"))
    browser.click("Run")
    browser.sees("changed since this plan")
    browser.click("Plan")
    browser.sees("Count: 2 → 1")
    looks.show(browser, "run-plan", folder)
    browser.click("Run")
    browser.sees("1 of 1 running")
    expect(cluster.first.ask("job/shop/submission?version=1")["Source"], text)
    return "status of [45]00"


@CHECKS.add
def allocation(browser, cluster, folder):
    """A shell makes a file in a task, which is then browsed; the allocation is replaced"""
    old = wait("one instance", lambda: len(found := running(cluster.first, "shop")) == 1 and found[0]["ID"])
    browser.go(f"exec/shop/app/main?allocation={old[:8]}")
    browser.click("Open the shell")
    browser.has(".xterm textarea:focus", 1)
    browser.press("echo $((6 * 7)) $(stty size) > local/answer; exit 4", ENTER)
    browser.sees("The shell ended with code 4")
    browser.press(SHIFT, TAB)
    expect(browser.focused(), "New shell")
    browser.go(f"allocations/{old}/main/fs/local")
    browser.click("answer")
    browser.sees("42 ", scope="pre")
    expect(int(browser.text("pre").split()[2]) > 100, True)
    browser.act("Replace", f"nomad alloc stop {old[:8]}")
    browser.sees("Stopped", scope=".heading")


@CHECKS.add
def nodes(browser, cluster, folder):
    """A node has charts, is drained and enabled again; a lost one is forgotten"""
    name = running(cluster.first, "web")[0]["NodeName"]
    identifier = cluster.node_id(name)
    # A drain waits for batch work, so it is still there to be stopped.
    here = 'constraint {\n attribute = "${node.unique.name}"\n value = "%s"\n}' % name
    run(cluster.first, job_file("chore", memory=32, top='type = "batch"\n' + here))
    wait("the batch job", lambda: running(cluster.first, "chore"))
    browser.go("clients")
    browser.click(name)
    browser.sees("at the peak", scope=".charts")
    browser.sees("web.app[", scope="table")
    browser.act("Drain", f"nomad node drain -enable -deadline=60m {identifier[:8]}")
    browser.sees("Draining", scope=".heading")
    browser.act("Stop drain", f"nomad node drain -disable {identifier[:8]}")
    browser.act("Make ineligible", f"nomad node eligibility -disable {identifier[:8]}")
    browser.act("Make eligible", f"nomad node eligibility -enable {identifier[:8]}")
    expect(cluster.first.ask(f"node/{identifier}")["SchedulingEligibility"], "eligible")
    lost = cluster.node_id("pi")
    browser.go(f"clients/{lost[:8]}")
    browser.act("Forget", f"nomad operator api -X POST /v1/node/{lost}/purge")
    browser.sees("3 of 3 hosts ready")
    return f"{lost}.* status of 404"


@CHECKS.add
def variables(browser, cluster, folder):
    """Variables are masked, made, guarded against a change meanwhile, and deleted"""
    browser.go("variables")
    browser.click("New variable")
    for label, text in (("Path", "shop/keys"), ("Key", "stripe"), ("Value", "sk 42")):
        browser.fill(label, text)
    browser.confirm("nomad var put -check-index=0 shop/keys stripe=...")
    browser.sees("stripe", scope="table")
    expect("sk 42" in browser.driver.page_source, False)
    browser.click("Show")
    browser.sees("sk 42")
    browser.click("Edit")
    index = cluster.first.ask("var/shop/keys", {"Items": {"stripe": "newer"}}, "PUT")["ModifyIndex"]
    browser.click("Save")
    browser.sees("Somebody has changed", scope="dialog")
    browser.click("Cancel")
    browser.sees("newer")
    browser.act("Delete", f"nomad var purge -check-index={index} shop/keys")
    expect(cluster.first.request("/v1/var/shop/keys")[0], 404)
    return "status of 40[49]"


@CHECKS.add
def volumes(browser, cluster, folder):
    """A host volume is made and deleted"""
    browser.go("storage")
    browser.click("New volume")
    browser.fill("Name", "uploads")
    browser.sees("nomad volume create -", scope="dialog")
    browser.click("Create")
    browser.sees("uploads", "Ready", scope=".heading")
    looks.show(browser, "volume", folder)
    identifier = cluster.first.ask("volumes?type=host")[0]["ID"]
    browser.act("Delete", f"nomad volume delete -type=host {identifier}")
    browser.sees("No host volumes")
    return "status of 404"


@CHECKS.add
def hostile(browser, cluster, folder):
    """Hostile names, logs and files stay text"""
    markup = "<img/src=x/onerror=alert(1)>"
    name = f"{markup}'%2F?#@x" + "w" * 70
    script = r"""echo '<script>alert(2)</script>' | tee 'local/<b>x.html'
        printf '\033]8;;javascript:alert(3)\007link\033]8;;\007 \033[2J\342\200\256end\n' >&2
        printf '%09000d\n' 1; exit 1"""
    job = cluster.first.ask("jobs/parse", {"JobHCL": job_file("x", script), "Canonicalize": True})["TaskGroups"][0]
    job["Name"], job["Tasks"][0]["Name"] = markup, "__proto__"
    job["RestartPolicy"]["Delay"] = job["Tasks"][0]["RestartPolicy"]["Delay"] = 600 * 10**9
    cluster.first.ask("jobs", {"Job": {"ID": name, "Name": name, "TaskGroups": [job]}})

    def check(*parts):
        browser.sees(*parts, scope="main")
        expect(browser.count("main :is(img, script, [href^=javascript])"), 0)
        browser.audit()

    browser.go("jobs/web@default/logs?type=address=https://example.com")
    browser.sees("nomad logs -f web")
    browser.look("light", 390, 844)
    browser.go("")
    check(name, "Task __proto__ exits")
    browser.click(name)
    check(f"{markup}[0]", "__proto__")
    browser.driver.refresh()
    browser.click("Logs", ".tabs")
    check("<script>alert(2)</script>", "link end", "the download has the rest")
    browser.click("Overview", ".tabs")
    for label in (f"{markup}[0]", "Files", "__proto__", "local", "<b>x.html"):
        browser.click(label, "main")
    check("<script>alert(2)</script>")
    browser.click(name, ".trail")
    quoted = "'" + name.replace("'", "'\\''") + "'"
    browser.act("Stop", f"nomad stop {quoted}")
    browser.act("Purge", f"nomad stop -purge {quoted}")
    browser.misses(name, "main")
    browser.go("variables/var/..%2Fsystem%2Fgc@default")
    browser.sees("cannot ask for")
    browser.look()
    return "status of 404"


@CHECKS.add
def addresses(browser, cluster, folder):
    """Nomad's addresses work, also behind a proxy's prefix and without the editor's package"""
    first = cluster.first
    each = running(first, "web")[0]

    def route(path):
        return first.address, path.removeprefix("/tools/nomad").replace("/ui/lib/", "/v1/lib/")

    proxy.start("127.0.0.1", 8080, route)
    browser.driver.get("http://127.0.0.1:8080/tools/nomad/ui/jobs/web@default/app")
    browser.sees("app[0]")
    for path, text in (
        ("jobs/web?namespace=default", "app[0]"), ("jobs/web@default/allocations", "app[1]"), ("topology", "reserved"),
        (f"allocations/{each['ID'][:8]}", "Task main"), (f"allocations/{each['ID']}/main/logs", "listening on port"),
        (f"evaluations?currentEval={each['EvalID']}", each["EvalID"][:8]), ("servers/server1.global", "A quorum is 2"),
        (f"clients/{each['NodeID']}/monitor", "Drivers"), ("variables/path/nomad", "nomad/jobs/web"),
        (f"allocations/{each['ID']}/shell", "node-xterm"), ("jobs/none@default", "Not found"), ("a/b", "No such page"),
    ):
        browser.go(path)
        browser.sees(text, scope="main")
    browser.go("jobs/run")
    browser.fill("Job file", 'job "x" {\n  what = 1\n}')
    browser.click("Plan")
    browser.click("Line 2")
    expect(browser.script("const area = document.activeElement; return area.value.slice(area.selectionStart, "
                          "area.selectionEnd)"), "  what = 1")
    expect_in(browser.driver.current_url, "/tools/nomad/ui/")
    return "status of 40[04]"


@CHECKS.add
def tabs(browser, cluster, folder):
    """With eight more tabs that follow logs, a change still shows at once"""
    browser.open(cluster.first)
    browser.script("window.tabs = Array.from({length: 8}, () => open('jobs/web@default/logs', '', 'popup'))")
    wait("the tabs", lambda: browser.script("return tabs.every(tab => tab.document.querySelector('.line'))"))
    cluster.first.ask("var/tabs", {"Items": {"a": "b"}}, "PUT")
    browser.go("variables")
    # With streams over HTTP, this request would wait for one of them to end.
    browser.sees("tabs", scope="table")
    browser.script("tabs.forEach(tab => tab.close())")


@CHECKS.add
def at_a_client(browser, cluster, folder):
    """A client's agent serves the same page, and it stays live when the leader is lost"""
    browser.open(cluster.nodes["atlas"], "jobs/web@default/logs")
    browser.sees("listening on port", scope=".log")
    browser.go("")
    name = cluster.first.ask("overview")["Cluster"]["Leader"]
    browser.sees(f"Leader {name}")
    leader = next(server for server in cluster.servers if server.name == name)
    leader.kill()
    browser.sees(name, scope=verdict("server-down"))
    browser.sees("Leader server", "Live")
    leader.start()
    browser.has(verdict("server-down"), 0)
    # A read that was on its way to the leader fails, and is repeated.
    return "status of 500"


@CHECKS.add
def outages(browser, cluster, folder):
    """Without a leader it says why and keeps the last state; it recovers from that and from a restart by itself"""
    browser.open(cluster.first)
    browser.sees("Live")
    browser.script("window.isSameDocument = true")
    for server in cluster.servers[1:]:
        server.kill()
    browser.sees("server2", "server3", scope=verdict("no-leader"))
    browser.sees("Out of date", "metrics", "state unknown", "Was ready")
    expect("nodes ready" in browser.text(), False)
    looks.show(browser, "no-leader", folder)
    browser.click("web", "table")
    browser.sees("app[0]")
    browser.refuses("Stop", "leader")
    cluster.first.kill()
    browser.sees("The agent does not answer", "app[0]")
    looks.show(browser, "offline", folder, ["light"])
    for server in cluster.servers:
        server.start()
    browser.sees("Live")
    browser.misses("Out of date")
    browser.act("Stop", "nomad stop web")
    browser.sees("Stopped", scope=".heading")
    expect(browser.script("return window.isSameDocument"), True)
    return "ERR_CONNECTION|WebSocket|status of 500"
