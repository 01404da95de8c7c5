"""Nomad's agents record nothing, so what they pass on must be recorded where it reaches nomadd."""
from harness import eventually, expect, expect_in, wait
from security.client_access import ACL, CLIENT, GROUP, SERVER, execute, running, start

from .audit import FOLLOWER, holds, make_token, only, put


def cluster(server_words, client_words, prefix):
    server = start(server_words, f"{prefix}-server", "127.0.0.1", SERVER + ACL)
    client = start(client_words, f"{prefix}-client", "127.0.0.3", CLIENT + ACL)
    server.token = client.token = eventually(lambda: server.ask("acl/bootstrap", method="PUT"))["SecretID"]
    eventually(lambda: client.ask("jobs"))
    return server, client, make_token(server, "ada")


def check(programs, nomad):
    job = {"Job": {"ID": "j", "TaskGroups": [GROUP]}}
    server, client, ada = cluster(f"{programs}/nomadd", f"{nomad} agent", "own")
    follower = start(f"{nomad} agent", "own-follower", "127.0.0.2", FOLLOWER + ACL)
    follower.token = server.token
    eventually(lambda: follower.ask("jobs"))
    for agent in (client, follower):
        expect(put(agent, f"app/{agent.name}", ada["SecretID"])[0], 200)
        holds(only(server, variable=f"app/{agent.name}"), outcome="done", name="ada", via="rpc")
        expect(put(agent, f"other/{agent.name}", ada["SecretID"])[0], 403)
    idle = {"Job": {"ID": "idle", "TaskGroups": [GROUP | {"Count": 0}]}}
    server.ask("jobs", idle, headers={"X-Nomad-Token": ada["SecretID"]})
    eventually(lambda: expect(follower.ask("job/idle?stale")["NomadTokenID"], ada["AccessorID"]))
    for agent in (server, follower):
        expect(agent.ask("job/idle/plan", idle | {"Diff": True})["Diff"]["Type"], "None")
    server.ask("job/idle", method="DELETE")
    eventually(lambda: expect(follower.ask("job/idle?stale")["Stop"], True))
    for agent in (server, client, follower):
        agent.kill()

    server, client, ada = cluster(f"{nomad} agent", f"{programs}/nomadd", "foreign")
    server.ask("jobs", job, headers={"X-Nomad-Token": ada["SecretID"]})
    allocation = running(server)
    expect_in(server.run(f"{programs}/nomad", ["job", "history", "j"]), f"(token {ada['AccessorID'][:8]})")
    expect(execute(server, allocation, ada["SecretID"]), "hello\n")
    holds(only(client, action="Allocations.Exec"), name="ada", forwarded=True, program="echo")
    server.ask(f"client/allocation/{allocation}/signal", {"Signal": "SIGCONT"})
    holds(only(client, signal="SIGCONT"), outcome="done", name="Bootstrap Token")
    server.ask("job/j", method="DELETE")
    wait("the task's end", lambda: server.ask(f"allocation/{allocation}")["ClientStatus"] == "complete")
    print("what Nomad's agents pass on is recorded")
