"""Prints what nomadd gets of a link with 100 ms and 100 Mbit/s, beside plain TCP. LINK_MB sets the size."""
import json
import os
import re
import socket
import subprocess
import time
import types

from data.volume_data.hosts import Site
from harness import Agent, Steps, cable, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker
from jobs.pushed_images.site import blobs, write_archive

from .costs import CLIENT, download, start_with_file

ROUND_TRIP, BYTES = 0.1, int(os.environ.get("LINK_MB", 200)) * 1_000_000
COMPOSE = """name: shop
services:
  web: {image: "busybox:1", command: httpd -f, ports: ["8080:80"], environment: {SECRET_KEY: secret}}
"""
STEPS = Steps()


def seconds(function, *arguments):
    began = time.monotonic()
    function(*arguments)
    return time.monotonic() - began


def compare(site, what, taken):
    print(f"{what}, as a share of plain TCP: {site.plain_seconds / taken:.2f}")
    # A transfer that beats the cable has not passed it.
    expect(min(taken, site.plain_seconds) > BYTES / 12_500_000, True)


def read_file(site):
    path = f"/v1/client/fs/cat/{site.running('db')[0]['ID']}?path=alloc/data/file"
    taken = seconds(site.nomad, f"operator api '{path}' >read")
    expect((site.one.root / "read").read_bytes() == site.content, True)
    return taken


@STEPS.add
def plain_tcp(site):
    site.push_seconds = push(site, site.laptop)
    site.directory_before = site.create("db", "two")
    site.content = os.urandom(BYTES)
    (site.directory_before / "file").write_bytes(site.content)
    site.run("db", "exec busybox httpd -fp 8001 -h /data")
    os.link(site.directory_before / "file", site.two.data / "alloc" / site.running("db")[0]["ID"] / "alloc/data/file")
    # The connection to the second host has measured a short round trip before its link becomes long.
    read_file(site)
    cable.lengthen(site.two, ROUND_TRIP)
    site.two.run(f"busybox httpd -p 8000 -h {site.directory_before} </dev/null >/dev/null 2>&1")
    site.plain_seconds = seconds(site.one.run, f"busybox wget -qO /dev/null {site.two.address}:8000/file")
    print(f"plain TCP: {BYTES / site.plain_seconds / 1e6:.1f} MB/s")


@STEPS.add
def a_file_through_the_server(site):
    compare(site, "a file, after the link has become long", read_file(site))


@STEPS.add
def a_log_and_a_forwarded_port(site):
    allocation = site.running("db")[0]["ID"]
    os.link(site.directory_before / "file", site.two.data / "alloc" / allocation / "alloc/logs/t.stderr.1")
    compare(site, "`alloc logs`", seconds(site.nomad, f"alloc logs -stderr {allocation} >read"))
    expect((site.one.root / "read").read_bytes() == site.content, True)
    site.one.run("setsid nomad port-forward db 9000:8001 </dev/null >forward.log 2>&1 &")
    eventually(lambda: site.one.run("ss -ltn | grep -q :9000"))
    compare(site, "`port-forward`", seconds(site.one.run, "busybox wget -qO read 127.0.0.1:9000/file"))
    expect((site.one.root / "read").read_bytes() == site.content, True)


@STEPS.add
def a_move(site):
    compare(site, "`volume move`", seconds(site.nomad, "volume move db one"))
    expect((site.directory("db") / "file").read_bytes() == site.content, True)


def push(site, host):
    layer = os.urandom(BYTES)
    write_archive(host.root / "image.tar", layer)
    began = time.monotonic()
    expect_in(host.run(f"NOMAD_INVITATION={site.invitation} nomad image push -input image.tar app"), "to 2 hosts")
    taken = time.monotonic() - began
    for holder in site.clients:
        expect(any(blob.stat().st_size == BYTES and blob.read_bytes() == layer for blob in blobs(holder)), True)
    return taken


@STEPS.add
def a_push(site):
    compare(site, "`image push` from a far laptop", site.push_seconds)
    compare(site, "`image push` from near, with a far second copy", push(site, site.one))


@STEPS.add
def round_trips(site):
    def count(words):
        command = f"NOMAD_INVITATION={site.invitation} nomad {words}"
        return min(seconds(site.laptop.run, command) for _ in range(3)) / ROUND_TRIP

    print(f"round trips of `job status`, with TCP and TLS: {count('job status db'):.0f}")
    start_docker([site.one], [Image("busybox:1")])
    (site.laptop.root / "compose.yaml").write_text(COMPOSE)
    eventually(lambda: expect_in(site.nomad("node status -verbose -self"), "driver.docker.version"), 60, 1)
    site.laptop.run(f"NOMAD_INVITATION={site.invitation} nomad deploy")
    print(f"round trips of an unchanged `deploy`, with TCP and TLS: {count('deploy'):.0f}")


@marks.docker
@marks.measures
@marks.lasts(5)
def test_far_link(options):
    site = Site(options)
    site.laptop = Host("laptop")
    site.invitation = re.search(r"ni1\.\S+", site.nomad("acl invite -policy deployer laptop"))[0]
    cable.lengthen(site.laptop, ROUND_TRIP)
    in_turn(STEPS, site)


@marks.root
@marks.measures
@marks.peers("nomad")
@marks.lasts(2)
def test_far_nomad_client(options):
    """The receiver chooses the window, so Nomad's client is not held to its own 256 KB in a round trip."""
    there = sandbox.add_machine("far", "10.0.0.2")
    sandbox.shell(f"ip -n far route add default via {sandbox.ADDRESS}")
    cable.lengthen(types.SimpleNamespace(label="far"), ROUND_TRIP)
    server = Agent([options.nomadd], "server", sandbox.ADDRESS, "server {\nenabled = true\nbootstrap_expect = 1\n}")
    nomad = [*there, "env", "-u", "AWS_CA_BUNDLE", options.nomad, "agent"]
    client = Agent(nomad, "client", "10.0.0.2", CLIENT.format(server=server.address))
    allocation, file = start_with_file(server, client, BYTES)
    subprocess.Popen([*there, "busybox", "httpd", "-fp", "8000", "-h", file.parent])
    eventually(lambda: socket.create_connection((client.address, 8000)).close())
    plain = types.SimpleNamespace(plain_seconds=seconds(download, f"http://{client.address}:8000/file", BYTES))
    print(f"plain TCP: {BYTES / plain.plain_seconds / 1e6:.1f} MB/s")
    url = f"{server.url}/v1/client/fs/cat/{allocation}?path=alloc/data/file"
    compare(plain, "a file of Nomad's client", seconds(download, url, BYTES))


@marks.root
@marks.lasts(2)
def test_bulk_data_passes_the_leader_only_if_it_must(options):
    site = Site(options, servers=1)
    leader, megabytes = site.operator, 20

    def through_leader(function, *arguments):
        def sent():
            return json.loads(leader.run("ip -j -s link show eth0"))[0]["stats64"]["tx"]["bytes"] // 1_000_000

        before = sent()
        function(*arguments)
        return sent() - before

    def move(target):
        site.nomad(f"volume move db {target}")
        expect((site.directory("db") / "file").read_bytes() == content, True)

    def push_anew():
        write_archive(leader.root / "image.tar", os.urandom(megabytes * 1_000_000))
        expect_in(site.nomad("image push -input image.tar app"), "to 2 hosts")

    content = os.urandom(megabytes * 1_000_000)
    (site.create("db", "two") / "file").write_bytes(content)
    eventually(lambda: site.one.run("busybox ping -c 1 -W 1 10.92.2.1 && busybox ping -c 1 -W 1 10.92.0.1"))
    expect(through_leader(move, "one") < 2, True)
    expect(through_leader(push_anew) < 1.5 * megabytes, True)
    for host in site.clients:
        expect(":4649 " in host.run("ss -ltn"), False)
        host.run("iptables -I INPUT -p udp --dport 4647 -j DROP")
    expect(through_leader(move, "two") >= megabytes, True)
    expect(through_leader(push_anew) >= 2 * megabytes, True)


@marks.root
@marks.lasts(2)
def test_a_push_stays_on_its_host(options):
    site = Site(options, servers=1)
    eventually(lambda: site.one.run("busybox ping -c 1 -W 1 10.92.2.1 && busybox ping -c 1 -W 1 10.92.0.1"))
    token = json.loads(site.nomad("acl token create -type management -json"))["SecretID"]
    for host in site.clients:
        layer = os.urandom(20_000_000)
        write_archive(host.root / "image.tar", layer)
        before = [traffic(each) for each in (site.operator, host)]
        expect_in(host.run(f"NOMAD_TOKEN={token} nomad image push -input image.tar app"), "to 2 hosts")
        at_leader, at_host = (traffic(each) - former for each, former in zip((site.operator, host), before))
        expect((at_leader < 5_000_000, at_host < 30_000_000), (True, True))
        for holder in site.clients:
            expect(any(blob.read_bytes() == layer for blob in blobs(holder)), True)
    node = json.loads(site.one.run(f"NOMAD_TOKEN={token} nomad node status -self -json"))["ID"]
    answer = site.one.run(f"echo x | nomad operator api -X PUT '/v1/images/chunk?holder={node}/guessed'")
    expect_in(answer, "does not expect the upload")


def traffic(host):
    counters = json.loads(host.run("ip -j -s link show eth0"))[0]["stats64"]
    return counters["tx"]["bytes"] + counters["rx"]["bytes"]


@marks.root
@marks.lasts(1)
def test_path_that_drops_large_packets(package):
    server, client = Host("server"), Host("client")
    cable.lengthen(client, round_trip=0.002, packet_bytes=1300)
    server.run("nomadd init")
    client.join(server.token("client"))
    server.await_cluster([server], [client])
    server.run_job("idle", 999, 1)
