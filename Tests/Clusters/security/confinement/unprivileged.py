"""An ordinary user's agent, which may not mount. Unlike `jobs.Secured`, it shares the network of its engine."""
import json
import socket

from harness import Agent, Steps, eventually, expect, expect_in

from .jobs import SingleAgent, start_engine

SETTINGS = "server {\n  enabled = true\n  bootstrap_expect = 1\n}\nclient { enabled = true }\n"
SIBLING = {"Name": "other", "Driver": "docker", "Resources": {"MemoryMB": 64},
           "Config": {"image": "busybox:1", "command": "true"}}

STEPS = Steps()


class Unprivileged(SingleAgent):
    def __init__(self, options):
        start_engine(options.engine)
        self.program = f"{options.bin}/nomadd"
        # The one capability opens the engine's socket and the sandbox's directories to it.
        words = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--inh-caps=+dac_override",
                 "--ambient-caps=+dac_override", self.program]
        self.agent = Agent(words, "unprivileged", "127.0.0.1", SETTINGS).start()
        self.await_driver("docker")


@STEPS.add
def an_agent_that_may_not_mount_passes_on_no_source_that_a_sibling_can_replace(cluster):
    for source in ("../alloc/data", "../alloc/logs", "../other/local"):
        expect_in(cluster.run("true", "docker", beside=[SIBLING], volumes=[f"{source}:/x"]),
                  "failed: ", "may not mount", "volumes.enabled")
    own = {"Templates": [{"DestPath": "local/conf", "EmbeddedTmpl": "mine"}]}
    script = "cat /conf; echo; grep -c ' /alloc/logs ' /proc/self/mounts"
    expect(cluster.run(script, "docker", own, beside=[SIBLING], volumes=["local/conf:/conf"]).split(), ["mine", "0"])
    # A task that is alone may have passed the directory to another job.
    expect_in(cluster.run("true", "docker", volumes=["../alloc/data:/x"]), "failed: ", "may not mount")


@STEPS.add
def a_containers_own_ports_take_none_from_a_program_of_the_host(cluster):
    def run(**config):
        network = {"ReservedPorts": [{"Label": "web", "Value": 8003, "To": 8080}]}
        return cluster.run("echo started", "docker", group={"Networks": [network]}, ports=["web"], **config)

    with socket.create_server(("0.0.0.0", 8003)):
        expect_in(run(), "failed: ", 'port 8003 ("web") is held by ')
        # In the host's network nothing is mapped.
        expect(run(network_mode="host"), "started")
    # The port is free now, also for one job after another.
    expect([run(), run()], ["started", "started"])


@STEPS.add
def the_arguments_of_a_program_in_retry_join_are_not_shown(cluster):
    # The program repeats its argument in its error.
    secret = "hush-of-a-program"
    entries = json.dumps([f"exec=/bin/ls /{secret}"])
    for number, role in enumerate(("server", "client"), 2):
        settings = f'log_level = "trace"\n{role} {{\nenabled = true\nserver_join {{ retry_join = {entries} }}\n}}\n'
        agent = Agent([cluster.program], f"looking-{role}", f"127.0.0.{number}", settings).start()
        eventually(lambda: expect_in(agent.log.read_text(), "exec=/bin/ls", "No such file"))
        shown = json.dumps(agent.ask("agent/self")) + agent.log.read_text()
        agent.kill()
        expect((role, secret in shown), (role, False))


@STEPS.add
def the_arguments_of_the_backup_command_are_not_shown(cluster):
    # The program repeats its argument in its error.
    secret = "hush-of-a-backup"
    backup = f'backup {{\ninterval = "1s"\ncommand = ["/bin/ls", "/{secret}"]\n}}'
    settings = f'log_level = "trace"\nserver {{\nenabled = true\nbootstrap_expect = 1\n{backup}\n}}\n'
    agent = Agent([cluster.program], "copying", "127.0.0.4", settings).start()
    eventually(lambda: expect_in(agent.log.read_text(), "the command /bin/ls has failed", "No such file"))
    overview = eventually(lambda: json.dumps(agent.ask("overview")))
    shown = json.dumps(agent.ask("agent/self")) + overview + agent.log.read_text()
    agent.kill()
    expect(secret in shown, False)
