"""How much the page loads, how soon it draws, and what 20,000 allocations do to it."""
import statistics
import time
import uuid

from harness import Steps, expect, passed, rpc, wait

from . import looks, proxy
from .cluster import SERVER, agent, job_file, run, running

# A ninth of what the page of Nomad 1.11.3 loads.
MAXIMUM_BYTES = 155_000
# Notes when each text of `window.awaited` is first on the screen.
WATCH = """
window.awaited = ['j00']; window.seen = {};
new MutationObserver(() => {
  for (const text of awaited.filter(text => document.body?.textContent.includes(text))) {
    requestAnimationFrame(() => seen[text] ??= Date.now());
  }
}).observe(document, {childList: true, subtree: true, characterData: true});
"""
TRANSFERRED = """return ['navigation', 'resource'].flatMap(kind => performance.getEntriesByType(kind))
  .filter(entry => !entry.name.includes('/v1/')).reduce((sum, entry) => sum + entry.transferSize, 0)"""

CHECKS = Steps()


def small(name, count=0):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Resources": {"CPU": 1, "MemoryMB": 10}}
    return {"Job": {"ID": name, "TaskGroups": [{"Name": "g", "Count": count, "Tasks": [task]}]}}


def cold_load(browser, url):
    """Returns the milliseconds until the first job is shown."""
    browser.driver.get("about:blank")
    browser.tool("Network.clearBrowserCache")
    browser.driver.get(url)
    return wait("the first job", lambda: browser.script("return seen.j00 && seen.j00 - performance.timeOrigin"))


def delay(browser, server, name):
    """The milliseconds from before a job is registered until it is shown."""
    browser.script("awaited = [arguments[0]]", name)
    began = time.time() * 1000
    server.ask("jobs", small(name))
    return wait("the job", lambda: browser.script("return seen[arguments[0]]", name)) - began


def start(cluster):
    settings = SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, 'heartbeat_grace = "1h"\n')
    server = agent(cluster.program, "large", 23, settings).start()
    wait("a leader", lambda: server.ask("status/leader"))
    for number in range(5):
        server.ask("jobs", small(f"j{number:02}"))
    return server


def add_node(server, number):
    """A node that exists only in the state."""
    cores = [{"ID": 0, "BaseSpeed": 64000, "MaxSpeed": 64000, "Grade": True}]
    resources = {"Cpu": {"CpuShares": 64000}, "Processors": {"Topology": {"Nodes": [0], "Cores": cores}},
                 "Memory": {"MemoryMB": 65536}, "Disk": {"DiskMB": 10**6}}
    node = {"ID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4()), "Name": f"node{number}", "Datacenter": "dc1",
            "NodePool": "default", "Status": "initializing", "NodeResources": resources,
            "Drivers": {"raw_exec": {"Detected": True, "Healthy": True}},
            "Attributes": {"driver.raw_exec": "1", "kernel.name": "linux", "nomad.version": "1.11.3"}}
    rpc.call(server.address, "Node.Register", Node=node)
    rpc.call(server.address, "Node.UpdateStatus", node["SecretID"], NodeID=node["ID"], Status="ready")


@CHECKS.add
def large(browser, cluster, folder):
    """The cold load is small, and 20,000 allocations are neither all fetched nor all drawn"""
    server = start(cluster)
    watch = browser.tool("Page.addScriptToEvaluateOnNewDocument", source=WATCH)
    drawn = cold_load(browser, f"{server.url}/ui/")
    wait("the other pages", lambda: browser.script("return performance.getEntriesByName(location + 'parts/logs.js')"))
    size = browser.script(TRANSFERRED)
    expect(size < MAXIMUM_BYTES or size, True)
    for number in range(100):
        add_node(server, number)
    server.ask("jobs", small("many", 20000))
    wait("the plan", lambda: "20,000 instances" in browser.text(".details"), 300)
    delays = [delay(browser, server, f"a{number}") for number in range(5)]
    print(f"    {size} bytes; drawn after {drawn:.0f} ms; a change shows after {statistics.median(delays):.0f} ms")
    browser.tool("Page.removeScriptToEvaluateOnNewDocument", **watch)

    for number in range(10):
        server.ask("jobs", small(f"z{number}"))
    browser.until(lambda: expect(browser.text("table[aria-label=Jobs] td:first-child").split()[:2], ["many", "z9"]))

    browser.script("performance.clearResourceTimings()")
    for path, text in (("clients", "1–50 of 100"), ("jobs/many@default", "of about 20,000")):
        browser.go(path)
        browser.sees(text)
        expect(browser.count("*") < 3000, True)
    looks.show(browser, "large", folder, ["light"])
    browser.fill("Filter instances", "[12345]")
    browser.sees("g[12345]")
    browser.has("table[aria-label=Instances] tbody tr", 1)
    largest = browser.script("return Math.max(...performance.getEntriesByType('resource').map(e => e.decodedBodySize))")
    expect(largest < 10**6 or largest, True)
    browser.driver.get("about:blank")
    server.kill()


def beside_nomad(browser, cluster, program):
    """Measures both pages with the same jobs, and then uses Nomad's in front of nomadd."""
    ours = start(cluster)
    theirs = agent(program, "theirs", 24, "server {\n enabled = true\n bootstrap_expect = 1\n}\n")
    theirs.program.append("agent")
    theirs.start()
    wait("Nomad", lambda: theirs.ask("status/leader"))
    for number in range(5):
        theirs.ask("jobs", small(f"j{number:02}"))
    browser.tool("Page.addScriptToEvaluateOnNewDocument", source=WATCH)
    for name, server in (("nomadd", ours), ("Nomad", theirs)):
        drawn = statistics.median(cold_load(browser, f"{server.url}/ui/") for _ in range(5))
        shown = statistics.median(delay(browser, server, f"a{number}") for number in range(5))
        print(f"{name}: {browser.script(TRANSFERRED)} bytes; drawn after {drawn:.0f} ms; a change after {shown:.0f} ms")

    for server in cluster.servers:
        server.start()
    wait("a leader", lambda: cluster.first.ask("status/leader"))
    cluster.start_clients()
    run(cluster.first, job_file("web", count=2))
    proxy.start("127.0.0.1", 8081, lambda path: ((cluster.first if path.startswith("/v1/") else theirs).address, path))
    first = wait("an allocation", lambda: cluster.first.ask("job/web/allocations"))[0]["ID"]
    for path, *texts in (
        ("jobs", "web", "Healthy"), ("jobs/web@default", "2/2"),
        (f"allocations/{first}/main/logs", "listening on port"),
        ("clients", "atlas", "cedar"), ("servers", "server3"), ("topology", "birch"),
    ):
        browser.driver.get(f"http://127.0.0.1:8081/ui/{path}")
        browser.sees(*texts)
        passed(f"Nomad's page in front of nomadd: /ui/{path}")
    use_nomads_buttons(browser, cluster.first)


def use_nomads_buttons(browser, server):
    def press(path, labels, outcome):
        if path:
            browser.driver.get(f"http://127.0.0.1:8081/ui/{path}")
        for label in labels:
            browser.until(lambda: browser.driver.find_element(
                "xpath", f"//button[not(@disabled)][starts-with(normalize-space(), '{label}')]").click())
        wait(f"the effect of {labels}", outcome)
        passed(f"Nomad's page in front of nomadd: {', '.join(labels)}")

    run(server, job_file("web", count=2, memory=128, canaries=1))
    press("jobs/web@default", ["Promote Canary"],
          lambda: server.ask("job/web/deployment")["TaskGroups"]["app"]["Promoted"])
    press("jobs/web@default/versions", ["Revert", "Yes"], lambda: server.ask("job/web")["Version"] == 2)
    press("jobs/web@default/definition", ["Edit", "Plan", "Run"], lambda: "definition" not in browser.path())
    each = running(server, "web")[0]
    press(f"allocations/{each['ID']}", ["Restart Alloc", "Yes"],
          lambda: server.ask(f"allocation/{each['ID']}")["TaskStates"]["main"]["Restarts"])
    press("jobs/web@default", ["Stop Job", "Yes"], lambda: server.ask("job/web")["Stop"])
    press("jobs/web@default", ["Start Job", "Yes"], lambda: not server.ask("job/web")["Stop"])
    node = f"node/{each['NodeID']}"
    browser.driver.get(f"http://127.0.0.1:8081/ui/clients/{each['NodeID']}")
    browser.until(lambda: browser.driver.find_element("xpath", "//*[@role='button'][contains(., 'Drain')]").click())
    press(None, ["Drain"], lambda: server.ask(node)["SchedulingEligibility"] == "ineligible")
