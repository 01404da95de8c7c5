"""Names on a host with ufw, whose real systemd runs the package's unit and Debian's systemd-resolved."""
import pathlib
import re
import subprocess
import textwrap

from harness import Steps, eventually, expect_in, in_turn, marks, sandbox
from harness.host import ENVIRONMENT, SETTINGS, Host
from jobs.tasks.shutdown import UNITS, System, control_group

from .firewalls import BUS
from .site import PAGE, SERVE, Site, group, install

# A provider's name server, which knows only that names with "www" have its own address.
UPSTREAM = r"""import socket, sys
own = socket.socket(type=socket.SOCK_DGRAM)
own.bind((sys.argv[1], 53))
while True:
    query, sender = own.recvfrom(999)
    question = query[12:query.index(0, 12) + 5]
    exists = question.startswith(b"\3www")
    count = exists and question[-3] == 1
    head = query[:2] + bytes([0x81, 0x80 if exists else 0x83, 0, 1, 0, count, 0, 0, 0, 0])
    own.sendto(head + question + (b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(sys.argv[1])) * count, sender)
"""
TASKS = [f"nomad alloc exec -i=false -job -group {name} all" for name in ("bridged", "process")]

STEPS = Steps()


class BootedHost(Host):
    """The sandbox itself, under the systemd of `system`."""

    def __init__(self, system):
        self.name, self.root = "booted", pathlib.Path(sandbox.HOME)
        self.children = pathlib.Path(f"/proc/{system.process.pid}/task/{system.process.pid}/children")

    def attempt(self, command):
        words = ["nsenter", "--target", self.children.read_text().strip(), "--mount", "--pid", "sh", "-ec"]
        done = subprocess.run([*words, f"cd {self.root}\n{command}"], env=ENVIRONMENT, text=True, timeout=400,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        with open(self.root / "commands.log", "a") as log:
            log.write(f"# {command}\n{done.stdout}")
        return done.returncode, done.stdout


class BootedSite(Site):
    def __init__(self, host):
        self.hosts, self.server = [host], host
        expect_in(host.run("nomadd init --client"), "ufw allow")
        self.run("all", [group("bridged", mode='mode = "bridge"', driver="exec"),
                         group("process", "static = 7000", driver="exec", script=f"{SERVE} -fp 7000")])


def finds(host, task, *targets):
    for target in targets:
        eventually(lambda: expect_in(host.run(f"{task} timeout 5 busybox wget -qO- http://{target}"), PAGE))


@STEPS.add
def tasks_find_services_and_external_names(host):
    for task in TASKS:
        finds(host, task, "bridged:5432", "process:7000", "www.example.com")


@STEPS.add
def the_settings_of_the_guide_give_the_host_names_and_make_no_loop(host):
    host.run("getent hosts bridged.service.nomad", 2)
    guide = (sandbox.ROOT / "docs/guide/network.md").read_text()
    path = pathlib.Path(re.search("/etc/systemd/resolved[^`]*", guide)[0])
    path.parent.mkdir(exist_ok=True)
    path.write_text(textwrap.dedent(re.search(r" +\[Resolve\]\n(.+\n)+", guide)[0]))
    host.run("systemctl restart systemd-resolved")
    for number, task in enumerate(["", *TASKS]):
        # A loop takes seven seconds or more, and the missing SOA record keeps the answer out of the cache.
        lookup = f"{task} dig +tries=1 +time=2 missing{number}.example.com"
        eventually(lambda: expect_in(host.run(lookup), "NXDOMAIN"), 30, 12)
    finds(host, "", "bridged.service.nomad:5432", "process.service.consul:7000", "www.example.com")
    tasks_find_services_and_external_names(host)


@marks.root
@marks.peers("resolved")
def test_resolved(package, options):
    home, outside = pathlib.Path(sandbox.HOME), Host("outside")
    (outside.root / "dns.py").write_text(UPSTREAM)
    outside.run(f"""echo {PAGE} >index.html && exec </dev/null >/dev/null 2>&1 && busybox httpd
        setsid /usr/bin/python3 dns.py {outside.address} &""")
    install(options.resolved)
    sandbox.shell(f"""cd {home} && mkdir units lib root programs && cp new/* programs
        mount -t overlay -o lowerdir=programs:/usr/bin programs /usr/bin
        mount --bind lib /var/lib && mount --bind root /root && ip route add default via {outside.address}
        systemd-sysusers systemd-resolve.conf 2>&1 && ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
        rm -rf /etc/systemd/system/* && cp {sandbox.ROOT}/deploy/nomadd.service /etc/systemd/system
        cp -r {sandbox.ROOT}/deploy/nomadd.service.d /usr/lib/systemd/system/systemd-resolved.service units
        ufw logging off && ufw --force enable""")
    log = f"[Service]\nStandardOutput=append:{home}/agent.log\nStandardError=inherit\n"
    for name, text in (UNITS | {"default.target": "[Unit]\n", "nomadd.service.d/log.conf": log}).items():
        (home / "units" / name).write_text(text)
    pathlib.Path("/etc/nomadd.d/test.hcl").write_text(SETTINGS)
    (home / "bus.xml").write_text(BUS)
    with control_group() as cgroup:
        host = BootedHost(System(cgroup))
        host.ask("test -S /run/systemd/private")
        # Only the settings of the sandbox's own network become writable.
        host.run("""mkdir /run/dbus /run/proc && mount -t proc proc /run/proc
            mount --bind /run/proc/sys/net /proc/sys/net
            dbus-daemon --fork --config-file bus.xml && systemctl start systemd-resolved""")
        host.ask(f"resolvectl dns switch {outside.address}")
        in_turn(STEPS, BootedSite(host).server)
        # This removes the unit's private directories from the machine.
        host.run("systemctl stop systemd-resolved")
