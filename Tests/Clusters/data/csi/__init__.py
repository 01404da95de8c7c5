"""CSI volumes, with a plugin that mounts for real (plugin.py) and that Nomad accepts too. Needs python3-grpcio."""
import contextlib
import functools
import itertools
import statistics
import time

from harness import engines, eventually, expect, in_turn, marks, passed, sandbox, wait

from . import steps
from .site import Site


def start_engine(options):
    # With the engines' vfs driver on the same mount as the clients, tasks would write beneath their volumes.
    sandbox.shell(f"mount --bind {sandbox.HOME} {sandbox.HOME}")
    return "podman" if engines.Engine(options.engine).is_podman else "docker"


@marks.lasts(3)
@marks.engines("docker", "podman-4")
def test_csi(options):
    site = Site([[options.nomadd]], [[options.nomadd]] * 2, options.cli, start_engine(options))
    site.run_san()
    in_turn(steps.STEPS, site)


@marks.docker
@marks.lasts(12)
def test_csi_accidents(options):
    site = Site([[options.nomadd]] * 3, [[options.nomadd]] * 2, options.cli, start_engine(options))
    site.run_san()
    in_turn({f"{victim} at {method}": functools.partial(steps.a_kill_leaves_nothing, victim, method)
             for victim, method in itertools.product(("agent", "plugin", "leader"), steps.LIFE)}, site)
    in_turn(steps.SLOW, site)


@marks.docker
@marks.lasts(8)
@marks.peers("nomad")
def test_csi_change_over(options):
    """There and back with Nomad's command, while a volume is in use. Under each leader it visits both clients."""
    theirs, ours = [options.nomad, "agent"], [options.nomadd]
    site = Site([theirs], [theirs, ours], options.nomad, start_engine(options))
    site.run_san()
    site.create("v")
    site.submit("v")
    site.await_writers("v", 1)
    for number, program in enumerate((theirs, ours, theirs), 1):
        if number > 1:
            before = in_use(site)
            site.replace_server(program, number)
            # A restore makes the state pass through a snapshot of the other program.
            eventually(lambda: site.nomad(f"operator snapshot restore {sandbox.HOME}/{number - 1}.snap"))
            site.await_plugin("san", 2, 2)
            expect(in_use(site), before)
        for _ in site.clients:
            move(site)
        for _ in site.clients if program is ours else []:
            move(site, fails=True)
        site.create(f"new{number}")
        site.create("again", more=f'external_id = "x-new{number}"', verb="register")
        site.nomad("volume deregister again")
        site.nomad(f"volume delete new{number}")
        for client in site.clients:
            expect("hunter2" in str(client.ask("volume/csi/v")), False)
        site.nomad(f"operator snapshot save {sandbox.HOME}/{number}.snap")
        passed(f"under server {number}")
    site.finish("v")
    expect(site.lines("v", "overlaps"), [])


def in_use(site):
    """What was done for the writer of `v`. A new leader may repeat the release on the node that the volume has left."""
    writers = site.lines("v")
    holder = site.await_writers("v", len(writers)).name
    return site.calls("v", holder), site.ask("volume/csi/v")["WriteAllocs"], writers


def move(site, fails=False):
    """Drains the node of the job `v`, and returns the seconds until its task runs on the other."""
    count = len(site.lines("v"))
    client = site.await_writers("v", count)
    wait("health", lambda: site.allocations("v")[0]["DeploymentStatus"]["Healthy"])
    start = time.monotonic()
    with site.control("fail-NodeUnstageVolume") if fails else contextlib.nullcontext():
        before = site.methods("v").count("NodeUnstageVolume")
        site.drain(client)
        wait("retries", lambda: not fails or site.methods("v").count("NodeUnstageVolume") > before + 3)
    site.await_writers("v", count + 1)
    seconds = time.monotonic() - start
    site.end_drain(client)
    return seconds


@marks.measures
@marks.docker
@marks.lasts(6)
@marks.peers("nomad")
@marks.each("writer", ["exec", "container"])
def test_csi_speed(options, writer):
    driver = start_engine(options)
    sites = [Site([program], [program] * 2, options.cli, driver, network)
             for network, program in enumerate(([options.nomadd], [options.nomad, "agent"]), 1)]
    for site in sites:
        site.run_san()
        site.create("v")
        site.submit("v", is_container=writer == "container")
        site.await_writers("v", 1)
    ours, theirs = zip(*[[round(move(site), 2) for site in sites] for _ in range(5)])
    print(f"Seconds from a drain until the task runs again: nomadd {ours}, Nomad {theirs}")
    ours, theirs = statistics.median(ours), statistics.median(theirs)
    # The tests beside this one add seconds to both programs, which shrinks the ratio but not the lead.
    expect(2 * ours <= theirs or ours + 1 <= theirs, True)
