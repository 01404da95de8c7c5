"""A change of 2 % to an image, over an uplink of 100 Mbit/s, until three hosts serve it. IMAGE_MB sets its size."""
import os
import re
import time

from harness import eventually, expect, marks
from harness.agent import fetch
from network.private.site import routed

from .site import Site

MEGABYTES = int(os.environ.get("IMAGE_MB", 250))
GROUP = """count = 3
    update { max_parallel = 0 }
    network {
      port "http" {
        static       = 8080
        to           = 80
        host_network = "public"
      }
    }"""


def peaks(site):
    """The most memory that each agent has had, in MiB."""
    return [int(re.search(r"VmHWM:\s*(\d+)", host.run("cat /proc/$(cat /run/agent)/status"))[1]) >> 10
            for host in site.hosts]


def push(site, name):
    site.nomad(f"image push {name}")


def save_and_load(site, name):
    """The hosts load side by side."""
    site.laptop.run(f"docker save {name} >image.tar")
    for host in site.hosts:
        host.run(f"(busybox wget -qO- {site.laptop.address}/image.tar | docker load && touch loaded) >load.log 2>&1 &")
    eventually(lambda: expect([(host.root / "loaded").exists() for host in site.hosts], [True] * 3), 600, 0.1)


def release(site, text, name, deliver):
    site.build(text, name, MEGABYTES * 20_000)
    job = site.write("app", name, group=GROUP, config='ports = ["http"]')
    start = time.monotonic()
    deliver(site, name)
    delivered = time.monotonic() - start
    site.nomad(f"job run -detach {job}")
    for host in site.hosts:
        eventually(lambda: expect(fetch(f"http://{host.address}:8080/web", timeout=1), text), 600, 0.1)
    took = time.monotonic() - start
    print(f"{text}: {deliver.__name__} {delivered:.1f} s, served after {took:.1f} s, agents' peaks {peaks(site)} MiB")
    return took


@marks.measures
@marks.docker
@marks.lasts(6)
def test_speed_and_memory(package):
    site = Site(routed("first", "second", "third"))
    site.laptop.run("""tc qdisc replace dev eth0 root tbf rate 100mbit burst 256k latency 50ms
        busybox httpd </dev/null >/dev/null 2>&1""")
    base = site.laptop.root / "app/base/filler"
    base.write_bytes(os.urandom(10_000_000))
    release(site, "small", "myapp:1", push)
    before = peaks(site)
    base.write_bytes(os.urandom(MEGABYTES * 1_000_000))
    release(site, "whole", "myapp:1", push)
    ours = min(release(site, text, "myapp:1", push) for text in ("change", "another"))
    growth = max(after - former for after, former in zip(peaks(site), before))
    ratio = release(site, "plain", "plain:1", save_and_load) / ours
    print(f"{ratio:.1f} times as soon at load {os.getloadavg()[0]:.0f}; memory grew by {growth} MiB")
    expect(growth < 32, True)
    # Only the plain way waits for the uplink, so a busy processor shifts the ratio.
    if MEGABYTES >= 250 and os.getloadavg()[1] <= os.cpu_count():
        expect(ratio >= 5, True)
