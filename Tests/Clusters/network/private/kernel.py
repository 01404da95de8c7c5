"""The kernel's WireGuard and cgroups v2: an emulated machine with Debian's kernel joins a host with wireguard-go."""
import pathlib
import platform
import subprocess
import types

import pytest

from harness import eventually, expect, expect_in, marks, sandbox, wait
from harness.host import SETTINGS
from harness.images import Image

from .site import GROUPS, PAGE, SERVE, Site, group, install, reached, routed

PROGRAMS = ("ip", "nft", "wg")
MODULES = ("virtio_pci virtio_net wireguard bridge nft_ct nft_nat nft_chain_nat nft_reject_inet"
           " br_netfilter nft_fib_inet nft_masq nft_numgen")
INIT = """#!/bin/sh -ex
export PATH=/usr/local/bin:/bin HOME=/root
mkdir -p /proc /sys /run /root /var/lib && ln -s /run /var/run
mount -t proc proc /proc && mount -t sysfs sys /sys && mount -t devtmpfs dev /dev
mount -t cgroup2 cgroup /sys/fs/cgroup && ln -s /proc/self/fd/0 /dev/stdin
for module in {modules}; do insmod $module; done
hostname guest && ip link set lo up && ip link set eth0 up && ip address add 10.0.0.50/24 dev eth0
ip route add default via {gateway}
nomadd join {token} --no-start
exec nomadd --data-dir /var/lib/nomadd --config /etc/nomadd.d
"""


class BareSite(Site):
    def __init__(self):
        self.hosts = routed("first")
        self.server = self.hosts[0]
        self.server.run("nomadd init --client")


def with_dependencies(names, files):
    """The files of these kernel modules, each after those that it needs."""
    for name in filter(None, names):
        file = files[name.replace("-", "_")]
        needs = file.read_bytes().partition(b"depends=")[2].partition(b"\0")[0].decode()
        yield from with_dependencies(needs.split(","), files)
        yield file


def boot(options, token):
    image, linux = Image("guest"), pathlib.Path(options.linux)
    for program in (f"{sandbox.HOME}/new/nomadd", *(sandbox.shell(f"which {each}").strip() for each in PROGRAMS)):
        image.add_program(program)
    files = {file.stem.replace("-", "_"): file for file in linux.rglob("*.ko")}
    modules = {file.name: file for file in with_dependencies(MODULES.split(), files)}
    for name, file in modules.items():
        image.place(name).write_bytes(file.read_bytes())
    for file in ("/etc/passwd", "/etc/group", "/etc/protocols"):
        image.add_text(file, pathlib.Path(file).read_text())
    image.add_text("/etc/nomadd.d/test.hcl", SETTINGS)
    image.add_text("/init", INIT.format(modules=" ".join(modules), gateway=sandbox.ADDRESS, token=token))
    sandbox.shell(f"""cd {image.root} && find . | busybox cpio -o -H newc >../initrd 2>/dev/null
        ip tuntap add guest mode tap && ip link set guest up master switch""")
    return subprocess.Popen([
        "qemu-system-x86_64", "-m", "2048", "-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio",
        "-kernel", next(linux.glob("boot/vmlinuz-*")), "-initrd", image.root.parent / "initrd",
        "-append", "console=ttyS0 quiet panic=-1 mitigations=off cryptomgr.notests no_timer_check",
        "-cpu", "qemu64,+rdrand", "-nic", "tap,ifname=guest,script=no,downscript=no,model=virtio-net-pci",
    ], stdin=subprocess.DEVNULL, **sandbox.log("guest"))


@marks.heavy
@pytest.mark.skipif(platform.machine() != "x86_64", reason="the guest runs this machine's programs")
@marks.root
@marks.peers("linux", "qemu")
@marks.lasts(4)
def test_kernel(package, options):
    install(options.qemu)
    site = BareSite()
    server = site.server
    emulator = boot(options, server.token("client"))
    wait("the guest", lambda: emulator.poll() is not None or [
        each["Status"] for each in server.api("/v1/nodes")] == ["ready"] * 2, 900, 5)
    expect(emulator.poll(), None)
    guest = types.SimpleNamespace(name="guest")
    site.hosts.append(guest)
    # The guest's task shows where it runs, and what it has fetched through the tunnel.
    facts = f"cat /proc/self/cgroup /sys/class/net/nomad-wg/uevent; busybox wget -qO- {site.address(server)}:7000"
    script = f"{SERVE} -fp 7002 & until ({facts}) >local/www/facts; do sleep 2; done; wait"
    site.run("all", [GROUPS["process"], group("facts", "static = 7002", driver="raw_exec", script=script)], "system")
    address = site.address(guest)
    eventually(lambda: expect_in(server.run(f"curl -sm 20 {address}:7002/facts"), "0::/nomad", "=wireguard", PAGE))
    private, public = ({f"{each}:{port}" for port in (7000, 7001)} for each in (address, "10.0.0.50"))
    eventually(lambda: expect(reached(server, private | public), private))
    expect(site.attributes(guest).get("unique.nomadd.network.fault"), None)
