"""The benchmark."""
import http.server
import json
import os
import pathlib
import re
import socket
import statistics
import struct
import threading
import time

from harness import Failure, eventually, expect, fetch, sandbox, shell, wait
from harness.consul import Consul

from .peers import CATALOG
from .site import NODE, Site, dig, service

COUNT, TRIALS = 1000, 5
# How long dnsperf runs against each program.
SECONDS = 10


def processor_seconds(processes):
    rows = [pathlib.Path(f"/proc/{each.pid}/stat").read_text().split() for each in processes]
    return sum(int(row[13]) + int(row[14]) for row in rows) / os.sysconf("SC_CLK_TCK")


def rate(name, port, processes, seconds):
    before = processor_seconds(processes)
    report = shell(f"dnsperf -s 127.0.0.1 -p {port} -d {sandbox.HOME}/queries -l {seconds}")
    used = processor_seconds(processes) - before
    answers = int(re.search(r"NOERROR (\d+) \(100", report)[1])
    lost = re.search(r"lost: +(\d+)", report)[1]
    print(f"{name}: {answers / seconds:.0f} answers/s, {answers / used:.0f} per second of processor, {lost} lost")
    return answers / used


class Health(http.server.BaseHTTPRequestHandler):
    """Fails the paths in `failures`, and records when. The paths that have passed are in `passed`."""
    failures, passed = {}, set()

    def do_GET(self):
        times = self.failures.get(self.path)
        if times is None:
            self.passed.add(self.path)
        else:
            times.append(time.monotonic())
        self.send_response(200 if times is None else 500)
        self.end_headers()

    def log_message(self, *arguments):
        pass


def listings(name):
    """Whether DNS, and whether the catalog, has a healthy instance."""
    question = bytes([len(name)]) + name.encode() + b"\7service\6consul\0\0\1\0\1"
    with socket.socket(type=socket.SOCK_DGRAM) as asker:
        asker.settimeout(10)
        asker.sendto(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + question, ("127.0.0.1", 4653))
        return asker.recv(512)[7] > 0, fetch(f"{CATALOG}health/service/{name}?passing").strip() != "[]"


def delay(name):
    """Milliseconds from the second failed probe, with which a check counts as failing, until neither lists it."""
    wait("the instance", lambda: f"/{name}" in Health.passed and all(listings(name)))
    times = Health.failures.setdefault(f"/{name}", [])
    wait("the removal", lambda: not any(listings(name)), pause=0.005)
    return (time.monotonic() - times[1]) * 1000


def speed(options):
    """With 1,000 services: 3 times Consul's DNS answers per second of processor, and a failed check out in 200 ms"""
    site = Site(options, "task_dns = true\nconsul_catalog {}")
    consul = Consul(options.consul, {"ports": {"http": 8501}, "log_level": "warn"})
    services = [(f"s{number}", f"10.1.{number // 250}.{number % 250 + 1}") for number in range(COUNT)]
    for start in range(0, COUNT, 100):
        site.register(f"job{start}", [service(*each) for each in services[start:start + 100]])
    for name, address in services:
        consul.ask("agent/service/register", {"Name": name, "Address": address})
    for url, port in ((CATALOG, 4653), (f"{consul.url}/v1/", 8600)):
        wait("all services", lambda: dict(services).keys() <= json.loads(fetch(url + "catalog/services")).keys())
        eventually(lambda: expect(dig("s0.service.consul", port=port)[1], ["10.1.0.1"]))
    pathlib.Path(sandbox.HOME, "queries").write_text("".join(f"{name}.service.consul A\n" for name, _ in services))
    ours = rate("nomadd, client and server", 4653, [site.client.process, site.server.process], SECONDS)
    ratio = ours / rate("Consul, one agent", 8600, [consul.process], SECONDS)
    print(f"ratio: {ratio:.1f}")
    threading.Thread(target=http.server.ThreadingHTTPServer((NODE, 8080), Health).serve_forever, daemon=True).start()
    slowest = 0
    for provider in ("consul", "nomad"):
        names = [f"{provider}{number}" for number in range(TRIALS)]
        site.register(provider, ['network {\nport "http" { static = 8080 }\n}\n'] + [service(name, NODE, f"""
            provider = "{provider}"
            port = "http"
            check {{
              type = "http"
              path = "/{name}"
              interval = "1s"
              timeout = "1s"
            }}""") for name in names])
        delays = [delay(name) for name in names]
        print(f"provider {provider}: out after {statistics.median(delays):.0f} ms, at most {max(delays):.0f} ms")
        slowest = max(slowest, *delays)
        site.server.stop(provider)
    if ratio < 3 or slowest > 200:
        raise Failure("a target was missed")
