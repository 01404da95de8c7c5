"""What an idle host costs, and how soon it repairs. It has Docker, ufw, a peer, and tasks of each kind."""
import os
import pathlib
import re
import subprocess
import time

from harness import Steps, eventually, expect, in_turn, marks

from . import UFW
from .site import RANGE, Site, peers, routed

STEPS = Steps()

# Each damage, and a command that succeeds once it is repaired.
DAMAGES = {
    "nft delete table inet nomadd": "nft list table inet nomadd",
    "iptables -D OUTPUT -o nomad-+ -j ACCEPT": "iptables -C OUTPUT -o nomad-+ -j ACCEPT",
    "ip route flush type unreachable": "ip route | grep unreachable",
    "ip address flush dev nomad-wg": f"ip route | grep '{RANGE} dev nomad-wg'",
    "ip link delete nomad-wg": f"ip route | grep '{RANGE} dev nomad-wg'",
}


def agent(host):
    return host.run("cat /run/agent").strip()


def programs_started(host, seconds):
    trace = subprocess.run(["timeout", str(seconds), "strace", "-fze", "trace=execve", "-p", agent(host)],
                           capture_output=True, text=True)
    expect(trace.returncode, 124)
    return re.findall(r'execve\("[^"]*", \[(.*?)\]', trace.stderr)


@STEPS.add
def at_most_six_programs_start_in_a_minute(site):
    def count():
        started = programs_started(site.hosts[1], 60)
        print("started:", started)
        # The slow comparison shows that the trace works.
        expect((started, 1 <= len(started) <= 6), (started, True))

    # The first count may include what follows the start of the tasks.
    eventually(count, 70)


@STEPS.add
def repairs_do_not_wait_for_the_next_comparison(site):
    host, times = site.hosts[1], []
    for damage, check in DAMAGES.items():
        start = time.monotonic()
        host.run(damage)
        eventually(lambda: host.run(check), 20, 0.1)
        times.append(round(time.monotonic() - start, 1))
    print("seconds:", times)
    # Each damage follows a repair, so comparisons alone would need five seconds for it.
    expect((times, sorted(times)[len(times) // 2] < 4), (times, True))
    host.run(f"wg set nomad-wg peer {peers(host)[0]} remove")
    eventually(lambda: expect(len(peers(host)), 1), 15)
    site.check()


def guarded_site():
    site = Site(routed("first", "second"))
    site.hosts[1].run(f"{UFW} && ufw logging off && ufw --force enable")
    site.check()
    return site


@marks.docker
@marks.lasts(2)
def test_idle_host(package):
    in_turn(STEPS, guarded_site())


@marks.docker
@marks.manual
def test_idle_cost(package):
    """Prints the processor time of each agent and its ended children, to compare two builds."""
    files = [pathlib.Path(f"/proc/{agent(host)}/stat") for host in guarded_site().hosts]

    def spent():
        rows = [[int(each) for each in file.read_text().split()[13:17]] for file in files]
        return [sum(part) * 1000 / os.sysconf("SC_CLK_TCK") for row in rows for part in (row[:2], row[2:])]

    time.sleep(15)
    before = spent()
    time.sleep(90)
    names = ("server", "its children", "client", "its children")
    print("ms a second:", *(f"{name} {(new - old) / 90:.2f};" for name, old, new in zip(names, before, spent())))
