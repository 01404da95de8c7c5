"""One secured cluster of x86-64 agents and of arm64 agents under qemu-aarch64. scripts/arm.sh builds and runs it.

The driver `exec` is left out. Its hook enters the task's mounts, which the emulator cannot: qemu-user has a thread of
its own, and Linux refuses setns to a process whose threads share their root directory.
"""
import json
import os

import pytest

from harness import Steps, eventually, expect, expect_in, host, images, in_turn, marks, sandbox, wait

FOLDER = os.environ.get("NOMADD_ARM")
ARM = f"{FOLDER}/build/aarch64-unknown-linux-gnu/debug"
BUSYBOX = f"{FOLDER}/arm64/usr/bin/busybox"
JOB = """job "%(name)s" {
  constraint {
    attribute = "${attr.cpu.arch}"
    value     = "%(architecture)s"
  }
  group "main" {
    network {
      port "http" {}
    }
    service {
      provider = "nomad"
      port     = "http"
      check {
        type     = "http"
        path     = "/page"
        interval = "2s"
        timeout  = "2s"
      }
    }
    update { min_healthy_time = "1s" }
    task "main" {
      driver = "raw_exec"
      config {
        command = "%(busybox)s"
        args    = ["sh", "-c", "uname -m; exec httpd -f -p $NOMAD_PORT_http -h local"]
      }
      template {
        data        = "${upper("grüße")} {{ with nomadVar \\"nomad/jobs\\" }}{{ .word }}{{ end }}"
        destination = "local/page"
      }
    }
  }
}
"""
STEPS = Steps()


def install(machine, programs):
    machine.run(f"ln -sf {programs}/nomadd {programs}/nomad /run/bin")


def is_emulated(machine):
    return "qemu-aarch64" in machine.run("readlink /proc/$(cat /run/agent)/exe")


class Site:
    """The Arm server makes the CA and the keys. Two more servers are x86-64. There is a client of each kind."""

    def __init__(self, options):
        host.prepare(options.bin)
        self.arm, self.intel, third = self.servers = [host.Host(name) for name in ("arm", "intel", "third")]
        self.arm_client, self.intel_client = self.clients = [host.Host("arm-client"), host.Host("intel-client")]
        for machine in (self.arm, self.arm_client):
            install(machine, ARM)
        for server in self.servers:
            # An unoptimised and emulated leader is slow.
            (server.config / "slow.hcl").write_text("server { raft_multiplier = 5 }\n")
        token = host.printed_tokens(self.arm.run("nomadd init --bootstrap-expect 3"))["s"]
        for server in (self.intel, third):
            server.join(token)
        self.arm_client.join(self.intel.token("client"))
        self.intel_client.join(self.arm.token("client"))
        self.intel.await_cluster(self.servers, self.clients)
        expect([is_emulated(each) for each in self.servers + self.clients], [True, False, False, True, False])

    def leader(self):
        address = self.intel.api("/v1/status/leader")
        return [server for server in self.servers if address == f"{server.address}:4647"][0]

    def led_by(self, server, command):
        """Runs a command on a server that leads before and after it."""
        def attempt():
            if self.leader() is not server:
                self.intel.run(f"nomad operator raft transfer-leadership -peer-address {server.address}:4647")
            expect(self.leader().name, server.name)
            server.run(command)
            expect(self.leader().name, server.name)

        eventually(attempt, 180, 1)

    def await_value(self, value):
        """Waits until each server has the encrypted variable in its own state."""
        for server in self.servers:
            eventually(lambda: expect(server.api("/v1/var/kept?stale=true")["Items"], {"value": value}))

    def allocation(self, job):
        return self.intel.api(f"/v1/job/{job}/allocations")[0]


@STEPS.add
def gossip_takes_a_new_key(site):
    key = site.arm.run("nomad operator gossip keyring generate").strip()
    old = site.intel.api("/v1/agent/keyring/list")["Keys"]
    for words in (f"install {key}", f"use {key}", *(f"remove {each}" for each in old)):
        site.arm.ask(f"nomad operator gossip keyring {words}")
    eventually(lambda: expect(site.intel.api("/v1/agent/keyring/list")["Keys"], {key: 3}))
    for server in (site.arm, site.intel):
        eventually(lambda: expect([each["Status"] for each in server.api("/v1/agent/members")["Members"]],
                                  ["alive"] * 3))


@STEPS.add
def tls_and_acls_are_enforced(site):
    address = f"{site.arm.address}:4646/v1/jobs"
    expect_in(site.intel.run(f"curl -sk -w '%{{http_code}}' https://{address}"), "403")
    expect_in(site.intel.run(f"curl -s -w '%{{http_code}}' http://{address}"), "400")


@STEPS.add
def each_architecture_leads(site):
    for server in (site.intel, site.arm):
        site.led_by(server, f"nomad var put -force kept value=von-{server.name}-ÿ")
        site.await_value(f"von-{server.name}-ÿ")


@STEPS.add
def the_arm_client_has_nomads_attributes(site):
    node, = (each["ID"] for each in site.intel.api("/v1/nodes") if each["Name"] == site.arm_client.name)
    attributes = site.intel.api(f"/v1/node/{node}")["Attributes"]
    expect([attributes["cpu.arch"], attributes["kernel.arch"]], ["arm64", "aarch64"])
    expect(int(attributes["cpu.totalcompute"]) > 0, True)


@STEPS.add
def jobs_are_placed_by_architecture(site):
    site.led_by(site.arm, "nomad var put -force nomad/jobs word=secret")
    for client, architecture, machine, busybox in (
            (site.arm_client, "arm64", "aarch64", BUSYBOX),
            (site.intel_client, "amd64", "x86_64", "/bin/busybox")):
        job = JOB % {"name": architecture, "architecture": architecture, "busybox": busybox}
        (site.arm.root / "job.hcl").write_text(job)
        site.led_by(site.arm, "nomad job run -detach job.hcl")
        eventually(lambda: expect(site.intel.api(f"/v1/job/{architecture}/deployment")["Status"], "successful"), 180, 1)
        allocation = site.allocation(architecture)
        expect(allocation["NodeName"], client.name)
        service, = site.intel.api(f"/v1/service/{architecture}-main")
        # The address is in the private network, so the request crosses that.
        other, = (each for each in site.clients if each is not client)
        expect(other.ask(f"curl -sS -m 10 {service['Address']}:{service['Port']}/page"), "GRÜßE secret")
        expect(site.arm.ask(f"nomad alloc logs {allocation['ID']}"), f"{machine}\n")
        expect(site.arm.ask(f"nomad alloc exec -i=false {allocation['ID']} {busybox} uname -m"), f"{machine}\n")


@STEPS.add
def a_task_outlasts_the_arm_client(site):
    def tasks():
        return {pid for pid, line in sandbox.processes().items() if "httpd -f" in line}

    before = tasks()
    expect(len(before), 2)
    site.arm_client.kill()
    site.arm_client.start()
    site.intel.ask(f"nomad alloc exec -i=false {site.allocation('arm64')['ID']} /bin/true")
    expect(tasks(), before)
    site.intel.ask("nomad job stop -detach -yes arm64")
    wait("the end of the task", lambda: len(tasks()) == 1)


@STEPS.add
def a_container_runs_in_a_bridge_network(site):
    """The Arm client makes the image that holds the network, and puts nomadd-entrypoint into the container."""
    image = images.Image("arm-busybox:1")
    sandbox.shell(f"cat {BUSYBOX} >{image.root}/bin/busybox")
    images.start_docker([site.arm_client], [image], "--storage-driver vfs")
    task = {"Name": "main", "Driver": "docker", "Config": {"image": image.name, "command": "uname", "args": ["-m"]}}
    group = {"Name": "main", "Tasks": [task], "Networks": [{"Mode": "bridge"}]}
    job = {"ID": "container", "Type": "batch", "TaskGroups": [group],
           "Constraints": [{"LTarget": "${attr.cpu.arch}", "Operand": "=", "RTarget": "arm64"}]}
    site.intel.run("nomad job run -detach -json -", answer=json.dumps({"Job": job}))
    eventually(lambda: expect(site.allocation("container")["ClientStatus"], "complete"), 180, 1)
    expect(site.intel.ask(f"nomad alloc logs {site.allocation('container')['ID']}"), "aarch64\n")


@STEPS.add
def each_restores_the_snapshot_of_the_other(site):
    for writer, reader in ((site.arm, site.intel), (site.intel, site.arm)):
        file = f"{sandbox.HOME}/{writer.name}.snap"
        site.led_by(writer, f"nomad var put -force kept value={writer.name}; nomad operator snapshot save {file}")
        site.led_by(reader, "nomad var put -force kept value=later")
        site.await_value("later")
        site.led_by(reader, f"nomad operator snapshot restore {file}")
        site.await_value(writer.name)


@STEPS.add
def each_starts_from_the_data_directory_of_the_other(site):
    """Two of three servers must do so before there is a leader again."""
    site.led_by(site.arm, "nomad var put -force kept value=exchanged")
    site.await_value("exchanged")
    for server in site.servers:
        server.kill()
    for server, programs in ((site.arm, f"{sandbox.HOME}/new"), (site.intel, ARM)):
        install(server, programs)
        server.start()
    expect([is_emulated(site.arm), is_emulated(site.intel)], [False, True])
    for server in (site.arm, site.intel):
        eventually(lambda: expect(server.api("/v1/var/kept")["Items"], {"value": "exchanged"}), 180, 1)


@marks.root
@marks.manual
def test_arm_beside_x86(options):
    if not FOLDER:
        pytest.skip("scripts/arm.sh runs it")
    in_turn(STEPS, Site(options))
