"""Hosts as they are rented today: Debian 13 under its systemd, with cgroups v2, Docker 28 and the containerd store.

A `CurrentHost` boots in namespaces. It has the package's own unit, but no controllers, so no limits. A `Guest` has
Debian's kernel too. Both need the peer `current_host`.
"""
import pathlib
import re
import shlex
import socket
import subprocess
import time
import uuid

from . import peers, sandbox
from .expectations import Failure, eventually, wait
from .host import SETTINGS, Host

APT = '#!/bin/sh -e\n[ "$1" = install ]\nexec /usr/lib/nomadd/package-hook installed\n'
# The kernel's settings are read-only except for the network's, and its clock, modules and power are out of reach.
BOOT = """mount -t proc proc proc && mount --bind proc/sys/net proc/sys/net && mount --rbind proc/sys proc/sys
    mount -o remount,bind,ro proc/sys && mount -t sysfs -o ro sys sys && mount -t cgroup2 none sys/fs/cgroup
    mount -t tmpfs -o mode=755 dev dev && ln -s pts/ptmx dev/ptmx && mkdir dev/net && cp -a /dev/net/tun dev/net
    cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
    pivot_root . mnt && umount --lazy /mnt && mount --make-rshared /
    exec setpriv --bounding-set -sys_boot,-sys_time,-sys_module env -i container=test /lib/systemd/systemd \\
      --unit=basic.target"""
SHELL_SOCKET = "[Socket]\nListenStream=2222\nAccept=yes\n"
SHELL_SERVICE = """[Service]
ExecStart=/bin/sh
StandardInput=socket
StandardError=socket
Environment=HOME=/root
KillMode=process
"""


def install_package(root, name):
    """Lays the package's files into a root file system, except for the programs. Those were built for this machine,
    so it gets the libraries that it lacks."""
    deploy = sandbox.ROOT / "deploy"
    libraries = re.findall(r"=> (/\S+)", sandbox.shell(f"ldd {sandbox.HOME}/new/nomadd {sandbox.HOME}/new/nomad"))
    sandbox.shell(f"""cd {root}
        cp -n {" ".join(set(libraries))} usr/lib/$(uname -m)-linux-gnu
        cp -r {deploy}/nomadd.service {deploy}/nomadd.service.d {deploy}/nomad.slice usr/lib/systemd/system
        install -Dm644 {deploy}/nomadd.sysusers usr/lib/sysusers.d/nomadd.conf
        install -Dm644 {deploy}/nomadd.tmpfiles usr/lib/tmpfiles.d/nomadd.conf
        install -D -t usr/lib/nomadd {deploy}/package/package-hook
        mkdir -p etc/nomadd.d etc/systemd/system/nomadd.service.d
        echo {name} >etc/hostname && echo {uuid.uuid4().hex} >etc/machine-id""")


class CurrentHost(Host):
    """The sandbox's directory, its name server, its names and its trusted certificates are those of the host too."""

    def __init__(self, name):
        folder = self._take_place(name)
        system = pathlib.Path(f"/run/{self.label}")
        lower, programs = peers.path("current_host"), pathlib.Path(sandbox.HOME, "new/directory").read_text()
        sandbox.shell(f"""mkdir -p {system} {folder}/upper {folder}/work {self.config} {self.root}
            mount -t overlay -o lowerdir={lower},upperdir={folder}/upper,workdir={folder}/work root {system}
            mkdir {folder}/lib && cp -a {lower}/var/lib/dpkg {folder}/lib""")
        install_package(system, name)
        (self.config / "test.hcl").write_text(SETTINGS)
        (system / "usr/local/bin/apt").write_text(APT)
        (system / "etc/systemd/system/nomadd.service.d/test.conf").write_text(
            f"[Service]\nStandardOutput=append:{self.journal}\n")
        shared = ["/etc/hosts", "/etc/resolv.conf", "/etc/ssl/certs/ca-certificates.crt"]
        mounts = {"/etc/nomadd.d": self.config, "/var/lib": folder / "lib", "/root": self.root,
                  sandbox.HOME: sandbox.HOME, str(sandbox.ROOT): sandbox.ROOT} | dict(zip(shared, shared))
        mounts |= {f"/usr/bin/{each}": f"{programs}/{each}" for each in ("nomadd", "nomad", "nomadd-entrypoint")}
        binds = "\n".join(f"{'mkdir -p' if pathlib.Path(source).is_dir() else 'touch'} .{target}\n"
                          f"mount --bind {source} .{target}" for target, source in mounts.items())
        group = pathlib.Path(sandbox.control_group(sandbox.HOME), self.label)
        group.mkdir(parents=True)
        # systemd would hide the sandbox's directory under a /tmp of its own, or clean it.
        script = f"""echo $$ >{group}/cgroup.procs && cd {system} && chmod +x usr/local/bin/apt
            ln -s /dev/null etc/systemd/system/tmp.mount && ln -s /dev/null etc/tmpfiles.d/tmp.conf
            exec unshare --mount sh -ec '{binds}
            exec unshare --cgroup --ipc --uts --pid --fork --kill-child sh -ec "$0"' '{BOOT}'"""
        self.holder = subprocess.Popen([*sandbox.add_machine(self.label, self.address), "sh", "-ec", script],
                                       stdin=subprocess.DEVNULL, **sandbox.log(f"{self.label}-boot"))
        children = pathlib.Path(f"/proc/{self.holder.pid}/task/{self.holder.pid}/children")
        self.systemd = int(wait("systemd", lambda: [
            pid for pid in children.read_text().split() if "/systemd" in sandbox.processes().get(int(pid), "")[:20]
        ])[0])
        eventually(lambda: self.run("systemctl is-active basic.target"), 120)
        self.run("apt install nomadd")

    def enter(self):
        return ["nsenter", "--target", str(self.systemd), "--all"]

    def kill(self):
        self.run("systemctl kill --signal KILL --kill-whom main nomadd; systemctl stop nomadd")

    def start_docker(self):
        self.run("systemctl start docker")

    def share_images(self, other):
        """Gives a host whose Docker has not run yet those of this one. Only containerd's databases ever change."""
        source, target = (host.data.parent / "containerd" for host in (self, other))
        sandbox.shell(f"""rm -rf {target} && cp -al {source} {target} && cd {source}
            for file in $(find . -maxdepth 2 -name '*.db'); do cp --remove-destination $file {target}/$file; done""")


class Guest(Host):
    """An emulated machine with two processors. It needs the peer `qemu` too."""

    def __init__(self, name, megabytes=2048, gigabytes=4):
        Host.count += 1
        self.name, self.address, self.label = name, f"10.0.0.{100 + Host.count}", f"{name[:10]}-{Host.count}"
        folder, lower = pathlib.Path(sandbox.HOME, self.label), pathlib.Path(peers.path("current_host"))
        system, programs = folder / "system", pathlib.Path(sandbox.HOME, "new/directory").read_text()
        sandbox.shell(f"""mkdir -p {system} {folder}/upper {folder}/work
            mount -t overlay -o lowerdir={lower},upperdir={folder}/upper,workdir={folder}/work root {system}
            cp {programs}/nomadd {programs}/nomad {programs}/nomadd-entrypoint {system}/usr/bin""")
        install_package(system, name)
        units = system / "etc/systemd/system"
        (units / "shell.socket").write_text(SHELL_SOCKET)
        (units / "shell@.service").write_text(SHELL_SERVICE)
        (units / "guest.service").write_text(f"""[Unit]\nWants=shell.socket\n[Service]\nType=oneshot
            ExecStart=/bin/sh -ec 'modprobe -a virtio_pci virtio_net; ip link set eth0 up; \\
              ip address add {self.address}/24 dev eth0; ip route add default via {sandbox.ADDRESS}'\n""")
        (system / "etc/nomadd.d/test.hcl").write_text(SETTINGS)
        sandbox.add_machine(f"beside-{Host.count}", f"10.0.0.{Host.count}")
        sandbox.shell(f"""mkfs.ext4 -q -d {system} {folder}/disk {gigabytes}G
            ip tuntap add {self.label} mode tap && ip link set {self.label} up master switch""")
        # Debian's kernel for clouds needs no initial RAM disk for NVMe.
        self.words = [
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Nehalem,+rdrand", "-smp", "2", "-m", str(megabytes),
            "-nodefaults", "-no-reboot", "-display", "none", "-serial", "stdio",
            "-kernel", next(lower.glob("boot/vmlinuz-*")), "-append",
            "root=/dev/nvme0n1 rw init=/lib/systemd/systemd systemd.unit=guest.service "
            "console=ttyS0 quiet mitigations=off no_timer_check panic=-1",
            "-drive", f"file={folder}/disk,format=raw,if=none,id=disk,cache=unsafe",
            "-device", "nvme,drive=disk,serial=1",
            "-nic", f"tap,ifname={self.label},script=no,downscript=no,model=virtio-net-pci,"
            f"mac=02:00:00:00:03:{Host.count:02x}",
        ]
        self.power_on()
        self.run("/usr/lib/nomadd/package-hook installed; systemctl start docker")

    def power_on(self):
        """Returns when the machine has booted. Neither Docker nor the agent starts by itself."""
        def boot():
            # An emulated kernel does not always get through its boot.
            if self.holder is None or self.holder.poll() is not None:
                self.holder = subprocess.Popen(self.words, stdin=subprocess.DEVNULL, **sandbox.log(self.label))
            self.run("true")

        self.holder = None
        eventually(boot, 600, 1)

    def power_off(self):
        """The disk keeps only what the kernel had written."""
        self.holder.kill()
        self.holder.wait()

    def attempt(self, command, answer=""):
        end, start = uuid.uuid4().hex, time.monotonic()
        script = f"""cd /root; file=$(mktemp); cat >$file <<'{end}'\n{command}\n{end}
            printf %s {shlex.quote(answer)} | sh -e $file 2>&1; echo " $?"; exit\n"""
        try:
            with socket.create_connection((self.address, 2222), 5) as shell:
                shell.settimeout(900)
                shell.sendall(script.encode())
                output, _, status = shell.makefile(errors="replace").read().rpartition(" ")
        except OSError as error:
            raise Failure(f"{self.name}: {error}") from error
        self.record(command, output, int(status), start)
        return int(status), output
