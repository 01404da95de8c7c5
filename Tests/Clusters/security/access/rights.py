"""Rights that are taken away, or denied in a way that would not count."""
import subprocess

from harness import Failure, Steps, eventually, expect, expect_in, wait
from security.client_access import ACL, CLIENT, GROUP, SERVER, TASK, capabilities, make_token, running, start

CHECKS = Steps()


def a_shell_on_the_host_ends_with_alloc_node_exec(server, command, allocation):
    kept = ["read-job", "alloc-exec"]
    token = make_token(server, "admin", capabilities(*kept, "alloc-node-exec"))["SecretID"]
    words = ["alloc", "exec", "-token", token, allocation, "sh", "-c", "sleep 2; echo open; cat"]
    with server.begin(command, words) as shell:
        # The server reviews its streams every second, so this one has passed a review.
        expect(shell.stdout.readline(), "open\n")
        server.ask("acl/policy/admin", {"Name": "admin", "Rules": capabilities(*kept)})
        try:
            shell.wait(20)
        except subprocess.TimeoutExpired:
            raise Failure("the shell goes on without alloc-node-exec") from None
        expect_in(shell.stdout.read(), "Permission denied")


def no_named_identity_passes_for_the_default(server):
    task = TASK | {"Identities": [{"Name": "a:default", "Audience": ["vault.io"]}]}
    job = {"ID": "named", "TaskGroups": [GROUP | {"Tasks": [task]}]}
    expect_in(server.request("/v1/jobs", {"Job": job}, "PUT")[2].decode(), "mistaken for the default")
    services = {"Services": [{"Name": "web", "Provider": "nomad", "Identity": task["Identities"][0]}]}
    for group in (GROUP | services, GROUP | {"Tasks": [TASK | services]}):
        job = {"ID": "named", "TaskGroups": [group]}
        expect_in(server.request("/v1/jobs", {"Job": job}, "PUT")[2].decode(), "mistaken for the default")


def a_denial_that_would_deny_nothing_is_refused(server):
    policy = {"Name": "p", "Rules": 'namespace "default" { variables { path "a" { policy = "deny" } } }'}
    expect_in(server.request("/v1/acl/policy/p", policy, "PUT")[2].decode(), 'write capabilities = ["deny"]')


@CHECKS.add
def rights_end_and_mislead_nobody(programs):
    server = start(f"{programs}/nomadd", "granting", "127.0.0.1", SERVER + ACL)
    client = start(f"{programs}/nomadd", "serving", "127.0.0.2", CLIENT + ACL)
    server.token = eventually(lambda: server.ask("acl/bootstrap", method="PUT"))["SecretID"]
    server.ask("jobs", {"Job": {"ID": "j", "TaskGroups": [GROUP]}})
    allocation = running(server)
    a_shell_on_the_host_ends_with_alloc_node_exec(server, f"{programs}/nomad", allocation)
    no_named_identity_passes_for_the_default(server)
    a_denial_that_would_deny_nothing_is_refused(server)
    print("a right ends when it is taken away, and no name or denial misleads")
    server.ask("job/j", method="DELETE")
    wait("the task's end", lambda: server.ask(f"allocation/{allocation}")["ClientStatus"] == "complete")
    for agent in (client, server):
        agent.kill()
