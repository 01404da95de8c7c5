"""Prints what nomadd gets of a link with 100 ms and 100 Mbit/s, beside plain TCP. LINK_MB sets the size."""
import os
import re
import time

from data.volume_data.hosts import Site
from harness import Steps, cable, expect, expect_in, in_turn, marks
from harness.host import Host
from jobs.pushed_images.site import blobs, write_archive

ROUND_TRIP, BYTES = 0.1, int(os.environ.get("LINK_MB", 200)) * 1_000_000
STEPS = Steps()


def seconds(function, *arguments):
    began = time.monotonic()
    function(*arguments)
    return time.monotonic() - began


def compare(site, what, taken):
    print(f"{what}, as a share of plain TCP: {site.plain_seconds / taken:.2f}")
    # A transfer that beats the cable has not passed it.
    expect(taken > BYTES / 12_500_000, True)


@STEPS.add
def plain_tcp(site):
    site.directory_before = site.create("db", "two")
    site.content = os.urandom(BYTES)
    (site.directory_before / "file").write_bytes(site.content)
    site.run("db", "exec sleep 999")
    site.two.run(f"busybox httpd -p 8000 -h {site.directory_before} </dev/null >/dev/null 2>&1")
    site.plain_seconds = seconds(site.one.run, f"busybox wget -qO /dev/null {site.two.address}:8000/file")
    print(f"plain TCP: {BYTES / site.plain_seconds / 1e6:.1f} MB/s")


@STEPS.add
def a_file_through_the_server(site):
    allocation = site.running("db")[0]["ID"]
    os.link(site.directory_before / "file", site.two.data / "alloc" / allocation / "alloc/data/file")
    read = f"operator api '/v1/client/fs/cat/{allocation}?path=alloc/data/file' >read"
    compare(site, "a file", seconds(site.nomad, read))
    expect((site.one.root / "read").read_bytes() == site.content, True)


@STEPS.add
def a_move(site):
    compare(site, "`volume move`", seconds(site.nomad, "volume move db one"))
    expect((site.directory("db") / "file").read_bytes() == site.content, True)


def push(site, host):
    layer = os.urandom(BYTES)
    write_archive(host.root / "image.tar", layer)
    began = time.monotonic()
    expect_in(host.run(f"NOMAD_INVITATION={site.invitation} nomad image push -input image.tar app"), "to 2 nodes")
    taken = time.monotonic() - began
    for holder in site.clients:
        expect(any(blob.stat().st_size == BYTES and blob.read_bytes() == layer for blob in blobs(holder)), True)
    return taken


@STEPS.add
def a_push(site):
    compare(site, "`image push` with a far second copy", push(site, site.one))
    print(f"the same from a far laptop, where the bytes pass two links in turn: {push(site, site.laptop):.1f} s")


@STEPS.add
def round_trips(site):
    def count(words):
        command = f"NOMAD_INVITATION={site.invitation} nomad {words}"
        return min(seconds(site.laptop.run, command) for _ in range(3)) / ROUND_TRIP

    print(f"round trips of `job status`, with TCP and TLS: {count('job status db'):.0f}")


@marks.root
@marks.measures
@marks.lasts(4)
def test_far_link(options):
    site = Site(options)
    site.laptop = Host("laptop")
    site.invitation = re.search(r"ni1\.\S+", site.nomad("acl invite -policy deployer laptop"))[0]
    for host in (site.two, site.laptop):
        cable.lengthen(host, ROUND_TRIP)
    in_turn(STEPS, site)


@marks.root
@marks.lasts(1)
def test_path_that_drops_large_packets(package):
    server, client = Host("server"), Host("client")
    cable.lengthen(client, round_trip=0.002, packet_bytes=1300)
    server.run("nomadd init")
    client.join(server.token("client"))
    server.await_cluster([server], [client])
    server.run_job("idle", 999, 1)
