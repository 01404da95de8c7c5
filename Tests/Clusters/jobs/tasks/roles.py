"""One unit under a real systemd: it follows the role in the configuration, and leaves the owners of volumes alone."""
import os
import pathlib
import pwd
import re

from harness import Steps, expect, sandbox, shell, wait
from jobs.workloads.desk import task

from .shutdown import System, configure, control_group, install
from .site import NO_RETRY, QUICK, SERVER, client_settings

BOTH = client_settings("agent") + SERVER
VOLUME = pathlib.Path("/var/lib/nomadd/host_volumes/data")


def rights():
    """The agent's user, whether it has capabilities, and whether its system calls are filtered."""
    # A child has the agent's command line until it runs its own program.
    agent = min(number for number, command in sandbox.processes().items() if command.startswith("/usr/bin/nomadd --"))
    status = dict(re.findall(r"(\w+):\s+(\w+)", pathlib.Path(f"/proc/{agent}/status").read_text()))
    return pwd.getpwuid(int(status["Uid"])).pw_name, int(status["CapEff"], 16) != 0, status["Seccomp"] == "2"


def sleepers():
    return [number for number, command in sandbox.processes().items() if command == "sleep 4720 "]


def run(site):
    agent = install(site, SERVER)

    def restart(settings):
        configure(agent, settings)
        system.control("restart", "nomadd")
        wait("the leader", lambda: agent.ask("status/leader"))

    steps = Steps()

    @steps.add
    def a_server_gets_the_rights_for_tasks_only_while_it_is_a_client(desk):
        expect(rights(), ("nomadd", False, True))
        restart(BOTH)
        expect(rights(), ("root", True, False))
        wait("the node", lambda: [node for node in agent.ask("nodes") if node["Status"] == "ready"])
        desk.run(QUICK + NO_RETRY + task("exec sleep 4720", "main", "raw_exec"))
        running = wait("the task", sleepers)
        restart(BOTH)
        expect(sleepers(), running)
        # As `join --client` leaves it.
        shell("install -m 600 /dev/null /etc/nomadd.d/options.hcl")
        restart(SERVER)
        expect(rights(), ("nomadd", False, True))
        # The server can read what it wrote as root.
        expect(agent.ask(f"job/{desk.job}")["ID"], desk.job)

    @steps.add
    def no_start_changes_the_owner_of_a_volume(_):
        shell(f"install -d -o 472 -g 473 {VOLUME} && install -o 472 -g 473 /dev/null {VOLUME}/rows")
        for settings in (BOTH, BOTH, SERVER, BOTH):
            restart(settings)
            expect([os.stat(path)[4:6] for path in (VOLUME, VOLUME / "rows")], [(472, 473)] * 2)

    @steps.add
    def a_command_line_of_ones_own_keeps_the_data_directory(_):
        restart(SERVER)
        jobs = wait("the jobs", lambda: agent.ask("jobs"))
        override = site.home / "units/nomadd.service.d/override.conf"
        override.write_text("[Service]\nExecStart=\nExecStart=/usr/bin/nomadd --server --bootstrap-expect 1 "
                            f"--name agent --bind {agent.address}\n")
        system.control("daemon-reload")
        restart(SERVER)
        expect([job["ID"] for job in agent.ask("jobs")], [job["ID"] for job in jobs])

    with control_group() as group:
        system = System(group)
        wait("the leader", lambda: agent.ask("status/leader"))
        site.play(steps)
        system.control("stop", "nomadd")
