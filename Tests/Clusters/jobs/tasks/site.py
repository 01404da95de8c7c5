"""A sandbox with an /etc of its own, agents in it, and a way to play scenarios against them."""
import functools
import pathlib

from harness import Agent, Failure, eventually, sandbox, shell, side_by_side, wait
from jobs.workloads.desk import NO_RESTART, Desk

NO_RETRY = NO_RESTART + "reschedule {\nattempts = 0\nunlimited = false\n}\n"
QUICK = 'update { min_healthy_time = "1s" }\n'
SERVER = "server {\nenabled = true\nbootstrap_expect = 1\n}\n"


def shows(*keys):
    """Marks a scenario as the test of these keys of a job. `JobKeyTests` reads the marks."""
    return lambda scenario: scenario


def block(name, *lines):
    return "\n".join([f"{name} {{", *lines, "}\n"])


def client_settings(name, *lines):
    return (block("client", "enabled = true", 'servers = ["10.77.0.1"]', f'network_interface = "{name}"',
                  "cpu_total_compute = 8000", *lines)
            + block('plugin "raw_exec"', "config { enabled = true }"))


def output(desk, group, **options):
    """Runs a batch job with one allocation, and returns what its task `main` has printed."""
    before = len(desk.allocations())
    desk.run(NO_RETRY + group, "batch", options=["-detach"], **options)
    ended = wait("the end of the job", lambda: [
        one for one in desk.allocations()[before:] if one["ClientStatus"] in ("complete", "failed")], 120, 0.3)[0]
    if ended["ClientStatus"] == "failed":
        events = [event["DisplayMessage"] for event in desk.state(ended["ID"])["Events"]]
        errors = pathlib.Path(desk.client_of(ended["ID"]).data, "alloc", ended["ID"], "alloc/logs/main.stderr.0")
        raise Failure(f"the task has failed: {events} {errors.read_text() if errors.exists() else ''}")
    return desk.logs(ended["ID"])


def failure(desk, group):
    """Runs a batch job that must fail, and returns why."""
    try:
        printed = output(desk, group)
    except Failure as reason:
        return str(reason)
    raise Failure(f"the task has not failed, and has printed {printed!r}")


class Site:
    def __init__(self, programs):
        self.programs = programs
        self.command, self.home = f"{programs}/nomad", pathlib.Path(sandbox.HOME)
        self.agents = []
        shell(f"cp -a /etc {self.home}/etc && mount --bind {self.home}/etc /etc")

    def add_agent(self, *lines, more=""):
        """Starts a client with these lines in its block. The first one is the server too."""
        number = len(self.agents) + 1
        name = f"agent{number}"
        shell(f"ip link add {name} up type bridge && ip address add 10.77.0.{number}/32 dev {name}")
        settings = client_settings(name, *lines) + more + ("" if self.agents else SERVER)
        self.agents.append(Agent([f"{self.programs}/nomadd"], name, f"10.77.0.{number}", settings).start())
        wait(f"the node of {name}", lambda: number == sum(
            node["Status"] == "ready" and "exec" in (node["Drivers"] or {}) for node in self.agents[0].ask("nodes")))
        self.agents[0].await_root_key()
        return self.agents[-1]

    def desk(self, job):
        return Desk(self.command, self.agents[:1], self.agents, job)

    def play(self, scenarios, workers=1):
        """Gives each scenario a desk for a job of its name, which is stopped afterwards."""
        def play_one(scenario):
            desk = self.desk(scenario.__name__.replace("_", "-"))
            try:
                scenario(desk)
            finally:
                if desk.servers[0].runs:
                    eventually(lambda: desk.servers[0].request(f"/v1/job/{desk.job}", method="DELETE"))

        side_by_side({each.__name__: functools.partial(play_one, each) for each in scenarios}, at_once=workers)
