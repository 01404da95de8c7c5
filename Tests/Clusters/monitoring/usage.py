"""A week of usage: a kill for lack of memory, a move, a restart, a damaged file and a node that is gone."""
import contextlib
import json
import os
import pathlib
import re
import signal
import sqlite3
import struct
import subprocess
import time

from harness import eventually, expect, expect_in, marks, passed, sandbox, wait
from harness.agent import Refusal, fetch
from harness.engines import Engine
from monitoring.page.browser import Browser
from monitoring.page.cluster import NODE, SERVER, agent, job_file, run, running

MB, MINUTE, DAY = 1 << 20, 60_000, 86_400_000
# It is killed within a second, which no sample would see, and stays small after its restart.
LEAKS = "if [ ! -e local/once ]; then touch local/once; exec tail /dev/zero; fi; exec sleep 3600"
RESTARTS = 'restart {\n delay = "1s"\n}'


def start(options, memory=2048):
    """Returns a server that is also a node."""
    ash = agent(options.nomadd, "ash", 1, SERVER % (1, "") + NODE % (20_000, memory))
    ash.is_favoured = True
    ash.start()
    wait("the node", lambda: [node["Status"] for node in ash.ask("nodes")] == ["ready"])
    ash.await_root_key()
    return ash


def stop(node):
    node.process.send_signal(signal.SIGTERM)
    node.process.wait(120)


def plant(node, job, minutes, number=1, task="main"):
    """Writes the past into a stopped node's file. `minutes` has the peak in MB of each, by its Unix milliseconds."""
    def columns(at, peak, seconds):
        values = [seconds, 50_000 + at // MINUTE % 97 * 500, 150_000, 150_000, 0, int(peak * 0.9 * MB), int(peak * MB),
                  64 * MB, 64 * MB, MB, 0, peak >= 64, peak >= 64, at, at]
        return bytes([0x90 + len(values)]) + b"".join(struct.pack(">Bq", 0xD3, value) for value in values)

    quarters = {at // 900_000 * 900_000: (at, peak) for at, peak in sorted(minutes.items(), key=lambda each: each[1])}
    with contextlib.closing(sqlite3.connect(node.data / "client/usage.db")) as file, file:
        owner = file.execute("INSERT INTO owners VALUES (NULL, 'default', ?, '', 'app', ?, ?, ?)",
                             (job, task, f"{number:08}-0000-0000-0000-000000000000", max(minutes))).lastrowid
        file.executemany("INSERT INTO points VALUES (?, ?, ?, ?)", [
            *((MINUTE, at, owner, columns(at, peak, 60)) for at, peak in minutes.items()),
            *((900_000, start, owner, columns(*top, 900)) for start, top in quarters.items())])


def this_minute():
    return int(time.time()) // 60 * MINUTE


def total(server, job, since="1h"):
    series = server.ask(f"usage/job/{job}?since={since}")["Series"]
    expect(len(series), 1)
    return series[0]["Total"]


def count_requests(server):
    """The issuer's report reaches the nodes, and counts once although both keep it."""
    server.ask("namespace/ingress", {"Name": "ingress"})
    entry = {"Namespace": "default", "Job": "leak", "Start": this_minute() // 1000 - 600,
             "Minutes": [[0, 30, 3, 10, 40], [1, 10, 0, 50, 90]]}
    server.ask("var/traffic?namespace=ingress", {"Items": {"report": json.dumps({"Jobs": [entry]})}}, "PUT")
    eventually(lambda: expect([(each["Requests"], each["Errors"], each["LatencyPeak"])
                               for each in server.ask("usage/job/leak?since=1h")["Traffic"]],
                              [(30, 3, 40), (10, 0, 90), (0, 0, 0)]))
    passed("Requests are kept; a minute that was counted is zero, and the others are gaps")
    report = {"Jobs": [entry], "PartialMinutes": [entry["Start"] + 60, entry["Start"] + 120]}
    server.ask("var/traffic?namespace=ingress", {"Items": {"report": json.dumps(report)}}, "PUT")
    eventually(lambda: expect([(each["Requests"], each["IsPartial"])
                               for each in server.ask("usage/job/leak?since=1h")["Traffic"][:3]],
                              [(30, False), (10, True), (0, True)]))
    passed("A minute whose counts an issuer has taken along is marked, also if it was stored before")


@marks.root
@marks.lasts(1)
def test_usage(options):
    ash = start(options)
    birch = agent(options.nomadd, "birch", 11, NODE % (20_000, 2048)).start()
    wait("the nodes", lambda: [node["Status"] for node in ash.ask("nodes")] == ["ready"] * 2)
    run(ash, job_file("leak", LEAKS, memory=32, group=RESTARTS, top='constraint {\n attribute = "${node.unique.name}"\n'
                      'value = "ash"\n}'))
    eventually(lambda: expect([total(ash, "leak")[name] for name in ("Kills", "Restarts", "MemoryPeak", "MemoryLimit")],
                              [1, 1, 32 * MB, 32 * MB]), 120)
    sample = wait("a sample", lambda: birch.ask("usage/tasks?job=leak")["Tasks"], 120)[0]
    expect((sample["Task"], 0 < sample["Usage"]["Memory"] < 16 * MB), ("main", True))
    passed("A kill shows at the limit, although no sample has seen the memory grow")
    count_requests(ash)

    # The job has run on the other node two days ago, for an hour.
    stop(birch)
    then = this_minute() - 2 * DAY
    plant(birch, "leak", {then + step * MINUTE: 50 if step == 17 else 10 for step in range(60)})
    birch.start()
    eventually(lambda: expect(total(ash, "leak", "7d")["MemoryPeakAt"], then + 17 * MINUTE))
    week = ash.ask("usage/job/leak?since=7d")
    expect((week["Step"], week["Omissions"], len(week["Series"][0]["Points"]) <= 5), (30 * MINUTE, [], True))
    printed = ash.run(options.cli, ["job", "usage", "-since=3d", "le"])
    expect_in(printed, "app.main", "50 MiB", "Killed for lack of memory: 1", "00000001 on birch", "···", "Requests")
    print(printed, end="")
    expect_in(ash.run(options.cli, ["job", "usage", "-since=soon", "leak"], status=1), "-since takes")
    passed("A week joins both nodes, and keeps the minute of its peak")

    stop(ash)
    ash.start()
    eventually(lambda: expect(total(ash, "leak")["Kills"], 1), 120)
    eventually(lambda: expect_in(ash.run(options.cli, ["node", "usage", "ash"]), "cores", "lack of memory: 1"), 120, 1)
    passed("Usage outlives the agent")

    stop(birch)
    (birch.data / "client/usage.db").write_bytes(b"damaged" * 1000)
    eventually(lambda: expect([each["NodeName"] for each in ash.ask("usage/job/leak")["Omissions"]], ["birch"]))
    expect_in(ash.run(options.cli, ["node", "usage", "birch"], status=1), "Warning: Host birch")
    birch.start()
    eventually(lambda: expect(ash.ask("usage/job/leak?since=7d")["Omissions"], []), 120)
    expect((total(ash, "leak", "7d")["MemoryPeak"], birch.log.read_text().count("is damaged")), (32 * MB, 1))
    passed("A node that is away is named, and its damaged file is set aside with one warning")

    for query in ("since=1h&until=2h", "namespace=*"):
        try:
            expect(ash.ask(f"usage/job/leak?{query}"), "a refusal")
        except Refusal as refusal:
            expect(refusal.status, 400)


@marks.docker
def test_drivers(options):
    """Each driver's task holds 20 MB and spins, and is then killed at its limit."""
    Engine()
    ash = start(options)
    script = ("dd if=/dev/zero bs=20M count=1 | (while [ ! -e /local/end ]; do :; done; "
              "dd if=/dev/zero of=/dev/null bs=200M count=1); exit 137")
    drivers = {"docker": 'image = "busybox:1"\n', "exec": ""}
    for name, config in drivers.items():
        text = job_file(name, script, memory=64).replace("raw_exec", name)
        run(ash, text.replace("config {", "config {\n" + config))
    for name in drivers:
        def measured():
            sums = total(ash, name)
            expect((sums, 20 * MB <= sums["MemoryPeak"] < 30 * MB, 0 < sums["CPUPeak"] < 1.2), (sums, True, True))

        eventually(measured, 180, 1)
        (ash.data / f"alloc/{running(ash, name)[0]['ID']}/main/local/end").touch()
        eventually(lambda: expect((total(ash, name)["Kills"] > 0, total(ash, name)["MemoryPeak"]), (True, 64 * MB)), 90)
        ash.ask(f"job/{name}", method="DELETE")
        passed(f"A task of {name} is measured, and its kill shows")


@marks.root
@marks.heavy
def test_a_leak_is_seen(options):
    """A leak far below the limit fills its chart, and the chosen task comes alone."""
    os.environ["TMPDIR"] = sandbox.HOME
    ash = start(options)
    stop(ash)
    ramp = {this_minute() - (20 - step) * MINUTE: 2 + step for step in range(17)}
    plant(ash, "shop", ramp)
    plant(ash, "shop", dict.fromkeys(ramp, 50), 2, task="db")
    ash.start()
    eventually(lambda: expect(len(ash.ask("usage/job/shop")["Series"]), 2), 120)
    browser = Browser()
    browser.open(ash, "jobs/shop@default/history")
    # The limit of 64 MB is on the axis only for the task that comes near it.
    browser.until(lambda: expect(browser.text(".tile:first-child .scale :first-child"), "80 MB\n20 MB"))
    browser.go("jobs/shop@default/history?task=main")
    browser.until(lambda: expect((browser.text(".caption h3"), browser.count(".chart")), ("app.main", 2)))
    box = browser.script("return document.querySelector('.chart .mean').getBBox()")
    expect((box, box["width"] > 500 and box["height"] > 50), (box, True))
    browser.look(width=390)
    browser.audit()


def resident_mb(process, field="VmRSS"):
    return int(re.search(rf"{field}:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())[1]) / 1024


def processor_ms(process):
    threads = pathlib.Path(f"/proc/{process.pid}/task").glob("*/schedstat")
    return sum(int(each.read_text().split()[0]) for each in threads) / 1e6


@marks.root
@marks.manual
@marks.peers("debian_prometheus", "node_exporter")
def test_cost(options):
    """Compares the memory for recording 50 tasks with that of Debian's Prometheus and node exporter.

    Recording cannot be turned off. So it is charged with all that the agent allocates for having the tasks at all, and
    with SQLite's code.
    """
    ash = start(options)
    settings = pathlib.Path(sandbox.HOME, "prometheus.yml")
    settings.write_text(json.dumps({"global": {"scrape_interval": "10s"}, "scrape_configs": [
        {"job_name": "node", "static_configs": [{"targets": ["127.0.0.1:9100"]}]}]}))
    peers = [subprocess.Popen(words, stderr=subprocess.DEVNULL) for words in (
        [options.node_exporter, "--web.listen-address=127.0.0.1:9100"],
        [options.debian_prometheus, f"--config.file={settings}", f"--storage.tsdb.path={sandbox.HOME}/prometheus",
         "--web.listen-address=127.0.0.1:9090"])]
    before = resident_mb(ash.process, "RssAnon")
    run(ash, job_file("many", "exec sleep 3600", count=50, memory=16))
    wait("the instances", lambda: len(running(ash, "many")) == 50, 300)
    wait("two minutes of samples", lambda: [each for each in ash.ask("usage/job/many")["Series"]
                                            if each["Total"]["Seconds"] >= 50 * 120], 400, 10)
    began = time.monotonic(), processor_ms(ash.process)
    wait("another minute", lambda: time.monotonic() > began[0] + 60, 120, 1)
    busy = (processor_ms(ash.process) - began[1]) / (time.monotonic() - began[0])
    maps = pathlib.Path(f"/proc/{ash.process.pid}/smaps").read_text()
    code = sum(map(int, re.findall(r"libsqlite3.*\n(?:.*\n)*?Rss:\s*(\d+)", maps))) / 1024
    ours, theirs = resident_mb(ash.process, "RssAnon") - before + code, sum(map(resident_mb, peers))
    expect_in(fetch("http://127.0.0.1:9090/api/v1/query?query=node_load1"), "node_load1")
    print(f"    nomadd: at most {ours:.1f} MB, of which {code:.1f} are SQLite's code; the agent takes {busy:.1f} ms/s")
    print(f"    Prometheus and node exporter: {theirs:.1f} MB; the ratio is {ours / theirs:.2f}")
    for peer in peers:
        os.kill(peer.pid, signal.SIGKILL)

    stop(ash)
    week = dict.fromkeys(range(this_minute() - 7 * DAY, this_minute() - 30 * MINUTE, MINUTE), 10)
    for number in range(50):
        plant(ash, f"job{number // 2}", week, number)
    ash.start()
    eventually(lambda: total(ash, "job0"), 120)
    for since in ("1h", "24h", "7d"):
        began = time.monotonic()
        total(ash, "job0", since)
        print(f"    {since} of two instances among 50: {1000 * (time.monotonic() - began):.0f} ms")
    expect(ours <= theirs / 10 or f"{ours:.1f} MB", True)
