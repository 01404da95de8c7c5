"""The server's unit under a real systemd: the job parser's process works within the unit's confinement."""
import concurrent.futures
import os
import pathlib
import signal

from harness import Agent, expect, expect_in, sandbox, shell, wait

from .shutdown import UNITS, System, control_group
from .site import SERVER

PARSED = '"Priority":2'


def install(site, agent):
    """Installs the unit with its program and its user, in overlays that only the sandbox sees."""
    home = site.home
    shell(f"""mkdir {home}/units {home}/lib
        for directory in /etc /usr/bin; do
          mkdir -p /run/upper$directory /run/work$directory
          mount -t overlay -o lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/work$directory x $directory
        done
        install {site.programs}/nomadd /usr/bin/nomadd
        systemd-sysusers {sandbox.ROOT}/deploy/nomadd.sysusers 2>&1
        rm -rf /etc/nomadd.d
        install -D -m 644 {agent.write_settings()} /etc/nomadd.d/agent.hcl""")
    unit = (sandbox.ROOT / "deploy/nomadd.service").read_text()
    # With this KillMode, only the agent can have ended its parser.
    unit += f"[Service]\nKillMode=process\nStandardOutput=append:{agent.log}\nStandardError=inherit\n"
    for name, text in (UNITS | {"default.target": "[Unit]\nWants=nomadd.service\n", "nomadd.service": unit}).items():
        (home / "units" / name).write_text(text)


def parsers():
    return [number for number, command in sandbox.processes().items() if command.endswith(" job-parser ")]


def parse(agent, copies=2):
    """Returns the answer for a job file that takes about `copies` MB of memory."""
    text = f'job "j" {{ priority = length([for i in range({copies}): [for j in range(20): {"a" * 50_000}]]) }}'
    return agent.request("/v1/jobs/parse", {"JobHCL": text}, timeout=90)[2].decode()


def stall_parser(agent, pool):
    """Returns the PID of a parser that has been sent a file but does not answer, and the future of that request."""
    expect_in(parse(agent), PARSED)
    [parser] = parsers()
    os.kill(parser, signal.SIGSTOP)
    wait("the parser to stop", lambda: "(stopped)" in pathlib.Path(f"/proc/{parser}/status").read_text())
    answer = pool.submit(parse, agent)
    # The third column is the number of unread bytes.
    wait("the file", lambda: any(f"pid={parser},fd=0" in line and line.split()[2] != "0"
                                 for line in shell("ss --unix --processes").splitlines()))
    return parser, answer


def run(site):
    shell("ip link add agent up type bridge && ip address add 10.77.0.1/32 dev agent")
    agent = Agent([], "agent", "10.77.0.1", SERVER)
    agent.data = pathlib.Path("/var/lib/nomadd")  # The agent refuses a `data_dir` that the unit overrides.
    site.agents.append(agent)
    install(site, agent)

    def the_job_parser_limits_itself_under_the_unit(_):
        expect_in(parse(agent, 1000), "limited to 512 MiB")
        expect_in(parse(agent), PARSED)
        expect_in(pathlib.Path(f"/proc/{parsers()[0]}/status").read_text(), "Seccomp:\t2")

    def a_killed_job_parser_is_replaced(_):
        # SIGPROF is what the timer of processor time sends.
        for number, error in ((signal.SIGKILL, "ended by signal 9; try again"), (signal.SIGPROF, "and 10 seconds")):
            parser, answer = stall_parser(agent, pool)
            os.kill(parser, number)
            if number != signal.SIGKILL:
                os.kill(parser, signal.SIGCONT)
            expect_in(answer.result(), error)
        expect_in(parse(agent), PARSED)

    def a_shutdown_kills_a_busy_job_parser(_):
        stall_parser(agent, pool)
        system.control("stop", "nomadd")
        expect(parsers(), [])

    with concurrent.futures.ThreadPoolExecutor() as pool, control_group() as group:
        system = System(group)
        wait("the leader", lambda: agent.ask("status/leader"))
        status = site.play([the_job_parser_limits_itself_under_the_unit, a_killed_job_parser_is_replaced,
                            a_shutdown_kills_a_busy_job_parser])
        # This removes the unit's private directories from the machine.
        system.control("stop", "nomadd")
        return status
