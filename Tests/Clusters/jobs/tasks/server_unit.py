"""A server under a real systemd: the job parser's process works within the unit's confinement."""
import concurrent.futures
import os
import pathlib
import signal

from harness import Steps, expect, expect_in, sandbox, shell, wait

from .shutdown import System, control_group, install
from .site import SERVER

PARSED = '"Priority":2'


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
    agent = install(site, SERVER)
    # With this KillMode, only the agent can have ended its parser.
    (site.home / "units/nomadd.service.d/kill.conf").write_text("[Service]\nKillMode=process\n")

    steps = Steps()

    @steps.add
    def the_job_parser_limits_itself_under_the_unit(_):
        expect_in(parse(agent, 1000), "limited to 512 MiB")
        expect_in(parse(agent), PARSED)
        expect_in(pathlib.Path(f"/proc/{parsers()[0]}/status").read_text(), "Seccomp:\t2")

    @steps.add
    def a_killed_job_parser_is_replaced(_):
        # SIGPROF is what the timer of processor time sends.
        for number, error in ((signal.SIGKILL, "ended by signal 9; try again"), (signal.SIGPROF, "and 10 seconds")):
            parser, answer = stall_parser(agent, pool)
            os.kill(parser, number)
            if number != signal.SIGKILL:
                os.kill(parser, signal.SIGCONT)
            expect_in(answer.result(), error)
        expect_in(parse(agent), PARSED)

    @steps.add
    def a_shutdown_kills_a_busy_job_parser(_):
        stall_parser(agent, pool)
        system.control("stop", "nomadd")
        expect(parsers(), [])

    with concurrent.futures.ThreadPoolExecutor() as pool, control_group() as group:
        system = System(group)
        wait("the leader", lambda: agent.ask("status/leader"))
        site.play(steps)
        # This removes the unit's private directories from the machine.
        system.control("stop", "nomadd")
