"""Hosts with a kernel of their own, which is Debian's user-mode-linux. It has DRBD, but no private network.

Killing it is a true loss of power: the disk keeps only what the kernel had written.
"""
import os
import pathlib
import signal
import socket
import subprocess
import time

from . import sandbox
from .expectations import eventually
from .host import ENVIRONMENT, SETTINGS, SYSTEMCTL, Host

SHELL_PORT = 2222
INIT = """#!/bin/sh -e
export PATH={path} HOME=/root TMPDIR=/var/tmp
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t cgroup2 cgroup /sys/fs/cgroup
mkdir /dev/shm /dev/pts; mount -t devpts pts /dev/pts; ln -s /proc/self/fd /dev/fd; ln -s fd/0 /dev/stdin
for folder in /run /dev/shm /lib/modules /var/tmp; do mount -t tmpfs memory $folder; done
ln -s /usr/lib/uml/modules/* /lib/modules; modprobe loop
mount -t hostfs -o {home}/shared shared /mnt
mount /dev/ubda /var/lib; cd /var/lib; mkdir -p root /run/systemd/system /run/lock /run/bin drbd
[ -e etc ] || {{ cp -a {folder}/etc etc; sync; }}
for part in etc root; do mount --bind $part /$part; done
touch journal; ln -s /var/lib/journal /run; ln -s {home}/new/nomadd {home}/new/nomad /run/bin
systemd-tmpfiles --create {root}/deploy/nomadd.tmpfiles
hostname {name}; ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0
ip route add default via {gateway}
"""
WITHOUT_SYSTEMD = """ln -s {folder}/systemctl /run/bin
busybox nc -ll -p {port} -e /bin/sh &
while :; do wait; sleep 60; done
"""
WITH_SYSTEMD = "mount -t overlay -o lowerdir={home}/new:/usr/bin programs /usr/bin; exec /lib/systemd/systemd\n"
# As with Debian's networking.service, the link goes down before the file systems are unmounted.
UNITS = {
    "default.target": "[Unit]\nWants=shell.socket multi-user.target\n",
    "network.service": "[Unit]\nBefore=network-online.target\n[Service]\nType=oneshot\nRemainAfterExit=yes\n"
                       "ExecStop=/usr/bin/ip link set eth0 down\n",
    "shell.socket": f"[Unit]\nWants=network.service\n[Socket]\nListenStream={SHELL_PORT}\nAccept=yes\n",
    "shell@.service": "[Service]\nExecStart=-/bin/sh\nStandardInput=socket\nKillMode=process\n"
                      "Environment=HOME=/root TMPDIR=/var/tmp\n",
    "nomadd.service.d/log.conf": "[Service]\nStandardOutput=append:/var/lib/journal\nEnvironment=TMPDIR=/var/tmp\n",
}
# These would work on this machine's files, or wait for devices that a guest lacks.
MASKED = """getty.target timers.target dbus.socket dbus.service systemd-logind.service systemd-remount-fs.service
    systemd-tmpfiles-setup.service systemd-udevd.service systemd-udev-trigger.service systemd-update-utmp.service
    systemd-sysusers.service systemd-firstboot.service systemd-random-seed.service ldconfig.service"""
# What a guest needs of this machine's /etc, which is slow to copy whole.
ETC = "passwd group nsswitch.conf ld.so.cache alternatives systemd ssl os-release protocols"


class Guest(Host):
    """Call `harness.host.prepare` first. Its commands are those of a `Host`, and all guests share /mnt."""
    init = INIT + WITHOUT_SYSTEMD

    def __init__(self, name, gigabytes=7):
        self.folder = folder = self._take_place(name)
        self.number = Host.count
        if not os.path.exists("/run/netns"):
            sandbox.add_machine("unused", "10.0.0.253")
        if not os.path.exists("/lib/modules"):
            sandbox.shell(f"""mkdir -p {sandbox.HOME}/lib/modules
                mount -t overlay -o lowerdir={sandbox.HOME}/lib:/usr/lib modules /usr/lib""")
        sandbox.shell(f"""mkdir -p {sandbox.HOME}/shared {folder}/etc/nomadd.d
            cd /etc && cp -a {ETC} {folder}/etc && cd {folder}
            touch etc/hosts etc/resolv.conf && tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
            truncate -s {gigabytes}G disk && mkfs.ext4 -q -E nodiscard disk
            ip tuntap add tap{self.number} mode tap && ip link set tap{self.number} up master switch""")
        (folder / "etc/nomadd.d/test.hcl").write_text(SETTINGS + "client { cpu_total_compute = 4000 }\n")
        init = self.init.format(path=ENVIRONMENT["PATH"], folder=folder, home=sandbox.HOME, root=sandbox.ROOT,
                                name=name, address=self.address, gateway=sandbox.ADDRESS, port=SHELL_PORT)
        for program, text in (("systemctl", SYSTEMCTL), ("init", init)):
            (folder / program).write_text(text)
            (folder / program).chmod(0o755)
        self.kernel = None

    def power_on(self):
        """Returns at once. The agent does not start by itself."""
        words = ["linux.uml", "mem=900M", "root=/dev/root", "rootfstype=hostfs", "rootflags=/", "ro", "quiet",
                 f"init={self.folder}/init", f"ubda={self.folder}/disk", f"uml_dir={self.folder}", "con=null",
                 "con0=null,fd:1", f"eth0=tuntap,tap{self.number},02:00:00:00:01:{self.number:02x}"]
        self.kernel = subprocess.Popen(words, stdin=subprocess.DEVNULL, start_new_session=True,
                                       env={**os.environ, "TMPDIR": "/dev/shm"}, **sandbox.log(self.label))

    def await_boot(self):
        eventually(lambda: socket.create_connection((self.address, SHELL_PORT), 2).close(), 180)

    def power_off(self):
        os.killpg(self.kernel.pid, signal.SIGKILL)
        self.kernel.wait()
        self.kernel = None

    def attempt(self, command, user=None, answer=""):
        start = time.monotonic()
        script = f"sh -e /dev/fd/3 3<<'END-OF-COMMAND' </dev/null 2>&1\ncd /root\n{command}\nEND-OF-COMMAND\n"
        with socket.create_connection((self.address, SHELL_PORT), 400) as connection:
            connection.sendall(f"{script}echo \"status $?\"; exit\n".encode())
            output, _, status = connection.makefile(errors="replace").read().rpartition("status ")
        self.record(command, output, int(status), start)
        return int(status), output

    def drop_packets(self, other, is_on=True):
        """Loses all that this host sends to the other, without an error."""
        wrong = f"replace {other.address} lladdr 02:00:00:00:02:00 nud permanent dev eth0"
        self.run(f"ip neighbour {wrong}" if is_on else f"ip neighbour flush to {other.address} nud all")

    def save_journal(self):
        pathlib.Path(f"{self.journal}.log").write_text(self.run("cat /run/journal; dmesg | tail -n 300"))


class ServedGuest(Guest):
    """A guest under this machine's systemd, with the package's units. An agent that is enabled starts at each boot."""
    init = INIT + WITH_SYSTEMD

    def __init__(self, name):
        super().__init__(name)
        units, deploy = self.folder / "etc/systemd/system", sandbox.ROOT / "deploy"
        sandbox.shell(f"""cd {units} && rm -r * && mkdir nomadd.service.d ../system.attached
            cp -r {deploy}/nomadd.service* {deploy}/nomad.slice ../system.attached
            mkdir -p ../../tmpfiles.d ../../sysusers.d ../system-generators && cp /etc/shadow /etc/gshadow ../..
            cp {deploy}/nomadd.tmpfiles ../../tmpfiles.d/nomadd.conf
            cp {deploy}/nomadd.sysusers ../../sysusers.d/nomadd.conf
            for each in $(ls /lib/systemd/system-generators); do ln -s /dev/null ../system-generators/$each; done
            for unit in {" ".join(MASKED.split())}; do ln -s /dev/null $unit; done""")
        for unit, text in UNITS.items():
            (units / unit).write_text(text)
