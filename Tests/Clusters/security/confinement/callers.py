"""What the agent tells its callers and their terminals, and what it believes of them. Runs on `jobs.Secured`."""
import contextlib
import os
import pty
import subprocess

from harness import Steps, eventually, expect, expect_in, wait

from .jobs import CONFIGURATION, DATA

BELL = "\a"

STEPS = Steps()


def headers_for(agent, name, rules):
    agent.ask(f"acl/policy/{name}", {"Name": name, "Rules": rules})
    return {"X-Nomad-Token": agent.ask("acl/token", {"Type": "client", "Policies": [name]})["SecretID"]}


@STEPS.add
def a_page_of_plain_http_changes_nothing_over_https(cluster):
    def status(origin):
        return cluster.agent.request("/v1/namespace/paged", {"Name": "paged"}, headers={"Origin": origin})[0]

    expect([status(cluster.agent.url), status(cluster.agent.url.replace("https:", "http:"))], [200, 403])


@STEPS.add
def a_refusal_names_no_right_that_the_token_has(cluster):
    def refusal(name, rules):
        headers = headers_for(cluster.agent, name, rules)
        return cluster.agent.request("/v1/node/pool/default/nodes", headers=headers)[2].decode()

    texts = [refusal("nodes", 'node { policy = "read" }'), refusal("pools", 'node_pool "*" { policy = "read" }'),
             refusal("neither", 'agent { policy = "read" }')]
    expect([("node pool" in text, "node:read" in text) for text in texts], [(True, False), (False, True), (True, True)])


@STEPS.add
def a_long_identity_is_named_in_the_audit_log(cluster):
    identity = {"Name": "default", "File": True, "Audience": ["nomadproject.io", "a" * 8000]}
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/sleep", "args": ["600"]}, "Identity": identity}
    cluster.agent.ask("jobs", {"Job": {"ID": "long", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
    allocation = wait("the task", lambda: [
        each for each in cluster.agent.ask("job/long/allocations") if each["ClientStatus"] == "running"], 120, 0.3)[0]
    token = (DATA / "alloc" / allocation["ID"] / "t/secrets/nomad_token").read_text()
    expect(len(token) > 8192, True)
    cluster.agent.request("/v1/var/by-long-identity", {"Items": {"a": "b"}}, "PUT", {"X-Nomad-Token": token})
    lines = wait("the line", lambda: [line for file in DATA.glob("audit/*.log")
                                      for line in file.read_text().split("\n")[:-1] if "by-long-identity" in line])
    cluster.agent.ask("job/long?purge=true", method="DELETE")
    expect_in(lines[0], '"caller":"task"')


@STEPS.add
def no_text_of_a_job_steers_a_terminal(cluster):
    agent = cluster.agent
    environment = {"PATH": os.environ["PATH"], "NOMAD_ADDR": agent.url, "NOMAD_TOKEN": agent.token,
                   "NOMAD_CACERT": str(next(CONFIGURATION.glob("tls/ca*.pem")))}

    def shown(program, *words):
        screen, terminal = pty.openpty()
        output = b""
        with subprocess.Popen([f"{cluster.bin}/{program}", *words], env=environment, stdin=subprocess.DEVNULL,
                              stdout=terminal, stderr=terminal):
            os.close(terminal)
            # Linux ends the output of a terminal with EIO.
            with contextlib.suppress(OSError):
                while data := os.read(screen, 65536):
                    output += data
        os.close(screen)
        return output.decode()

    text = f"ring{BELL}ring"
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/echo", "args": [text]}}
    groups = [{"Name": "g", "Tasks": [task]}]
    agent.ask("jobs", {"Job": {"ID": "bell", "Name": text, "Type": "batch", "TaskGroups": groups}})
    agent.ask("var/bell", {"Items": {"sound": text}}, "PUT")
    wait("the task", lambda: [each for each in agent.ask("job/bell/allocations")
                              if each["ClientStatus"] == "complete"], 120, 0.3)
    eventually(lambda: expect_in(shown("nomad", "alloc", "logs", "-stdout", "-job", "bell"), text))
    commands = [("job", "logs", "bell"), ("job", "status", "bell"), ("var", "get", "-item=sound", "bell")]
    expect(["ring?ring" in shown("nomad", *words) for words in commands], [True] * 3)
    expect_in(shown("nomadd", "config", "validate", text), "ring?ring")
    for words in commands:
        expect_in(subprocess.check_output([f"{cluster.bin}/nomad", *words], env=environment, text=True), text)
