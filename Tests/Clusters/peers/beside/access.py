"""ACLs beside Nomad: a mixed region, the change over and back, and replication between regions."""
from harness import eventually, expect, expect_in
from harness.issuer import Key

from . import change_over
from .region import Region

SECRET = "11111111-1111-1111-1111-111111111111"
RULES = 'node { policy = "read" }\nnamespace "default" { capabilities = ["read-logs", "read-job"] }'


def enable(site):
    site.token = SECRET
    site.common = f'acl {{\nenabled = true\ntoken_min_expiration_ttl = "1s"\nreplication_token = "{SECRET}"\n}}'


def bootstrap(server):
    def attempt():
        # The answer to an earlier attempt may have been lost with its leader.
        if status(server, "acl/tokens", SECRET) != 200:
            server.ask("acl/bootstrap", {"BootstrapSecret": SECRET})

    eventually(attempt)


def status(agent, path, secret):
    return agent.request(f"/v1/{path}", headers={"X-Nomad-Token": secret})[0]


def method(name, key, **more):
    config = {"JWTValidationPubKeys": [key.pem], "ClaimMappings": {"sub": "who", "/deep/n": "n"},
              "ListClaimMappings": {"groups": "groups"}}
    return {"Name": name, "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config} | more


class Objects:
    """One object of each kind, made through `server`."""

    def __init__(self, server, name, key, is_global=False):
        self.name, self.key = name, key
        server.ask(f"acl/policy/{name}", {"Name": name, "Rules": RULES})
        self.role = server.ask("acl/role", {"Name": name, "Policies": [{"Name": name}]})
        self.token = server.ask("acl/token", {"Type": "client", "Roles": [{"Name": name}], "Global": is_global,
                                              "ExpirationTTL": "1h"})
        server.ask("acl/auth-method", method(name, key, TokenLocality="global" if is_global else "local"))
        self.rule = server.ask("acl/binding-rule", {"AuthMethod": name, "BindType": "role", "BindName": name})

    def work(self, server):
        login = server.ask("acl/login", {"AuthMethodName": self.name, "LoginToken": self.key.sign()})
        for secret in (self.token["SecretID"], login["SecretID"]):
            expect([status(server, path, secret) for path in ("nodes", "jobs")], [200, 403])
        once = server.ask("acl/token/onetime", {}, headers={"X-Nomad-Token": login["SecretID"]})["OneTimeToken"]
        expect(server.ask("acl/token/onetime/exchange", once)["Token"]["SecretID"], login["SecretID"])
        server.ask(f"acl/token/{login['AccessorID']}", method="DELETE")

    def delete(self, server):
        for path in (f"token/{self.token['AccessorID']}", f"binding-rule/{self.rule['ID']}", f"role/{self.role['ID']}",
                     f"auth-method/{self.name}", f"policy/{self.name}"):
            server.ask(f"acl/{path}", method="DELETE")


def tables(server, fields=("Hash", "CreateIndex", "ModifyIndex")):
    """With other `fields` than these, only what is global."""
    return {kind: sorted([str(each.get(name)) for name in ("Name", "ID", "AccessorID", "ExpirationTime", *fields)]
                         for each in server.ask(f"acl/{kind}?stale") if each.get("Global", True) or len(fields) > 1)
            for kind in ("tokens", "policies", "roles", "auth-methods", "binding-rules")}


# The change over


def with_snapshots(site):
    site.has_short_logs = True
    run(site)


def run(site):
    enable(site)
    key, made = Key("RS256"), []
    servers = [site.server(number, True, [1, 2, 3]) for number in (1, 2, 3)]
    bootstrap(servers[0])
    region = Region(site, servers, [site.client(101, True, servers), site.client(102, False, servers)])

    def use():
        """Writes through one server, and uses all objects so far through each."""
        made.append(Objects(region.servers[-1], f"made-{len(made)}", key))
        for server in region.servers:
            for objects in made:
                objects.work(server)
        eventually(lambda: [expect(tables(each), tables(region.servers[0])) for each in region.servers])
        for allocation in region.running("web"):
            path = f"client/fs/logs/{allocation['ID']}?task=main&type=stdout&plain=true"
            # Nomad's client fails a request if it asks a server that has just left about the token.
            eventually(lambda: expect(status(region.servers[-1], path, made[-1].token["SecretID"]), 200), 10)
            expect_in(region.servers[-1].request(f"/v1/{path}", headers={"X-Nomad-Token": ""})[2], b"Permission denied")

    def use_under_nomadd():
        """nomadd leads a Nomad server only while that one has no vote."""
        settings, leader = region.ask("operator/autopilot/configuration"), region.ask("status/leader")
        region.ask("operator/autopilot/configuration", settings | {"ServerStabilizationTime": "1h"}, "PUT")
        guest = site.server(50, True, [each.number for each in region.servers])
        region.servers.append(guest)
        eventually(lambda: expect(tables(guest), tables(region.servers[0])))
        use()
        expect(guest.ask("status/leader"), leader)
        region.servers.pop().process.terminate()
        eventually(lambda: expect(len(region.ask("operator/raft/configuration")["Servers"]), 3))
        region.ask("operator/autopilot/configuration", settings, "PUT")

    if not site.check("jobs run on Nomad's servers", change_over.begin, region):
        return
    site.check("ACL objects on Nomad's servers", use)
    for is_nomad, name in ((False, "nomadd"), (True, "Nomad")):
        if not site.check(f"to {name}: tokens work after each step, and all servers list the same",
                          region.undisturbed, change_over.replace, region, is_nomad, use):
            return
        site.check(f"on {name}: templates follow", region.change_variable)
        site.check(f"on {name}: kill -9 of all servers", region.undisturbed, region.restart, region.servers)
        site.check(f"on {name}: tokens work after the restart", use)
        site.check(f"on {name}: no second bootstrap", lambda: expect_in(
            region.servers[0].request("/v1/acl/bootstrap", {})[2].decode(), "ACL bootstrap already done"))
        if not is_nomad:
            site.check("a Nomad server under a nomadd leader", use_under_nomadd)
    site.check("stopped jobs leave no process and no service", region.stop_jobs)


# Regions


def regions(site):
    enable(site)
    key = Key("RS256")
    for number, (home_is_nomad, away_is_nomad) in enumerate([(True, False), (False, True), (False, False)]):
        names = ["Nomad" if each else "nomadd" for each in (home_is_nomad, away_is_nomad)]
        first, more = 10 * number + 1, 'authoritative_region = "global"'
        home = site.server(first, home_is_nomad, [first], count=1, more=more)
        bootstrap(home)
        away = site.server(first + 1, away_is_nomad, [first], count=1, region="away", more=more)
        site.check(f"{names[1]} follows the authoritative region of {names[0]}", replicate, home, away, key)
        for server in (home, away):
            server.kill()


def replicate(home, away, key):
    def agree():
        eventually(lambda: expect(tables(away, ["Hash"]), tables(home, ["Hash"])), 60)

    early = Objects(home, "early", key, is_global=True)
    agree()
    # Written through the other region, which forwards it.
    late = Objects(away, "late", key, is_global=True)
    agree()
    for objects in (early, late):
        expect(status(away, "nodes", objects.token["SecretID"]), 200)
    login = away.ask("acl/login", {"AuthMethodName": "late", "LoginToken": key.sign()})
    expect(status(home, "nodes", login["SecretID"]), 200)
    local = {server: server.ask("acl/token", {"Type": "management"})["SecretID"] for server in (home, away)}
    expect_in(away.request("/v1/acl/bootstrap", {})[2].decode(), "ACL bootstrap already done")
    expect(away.request("/v1/acl/policy/x", {"Name": "x"}, headers={"X-Nomad-Token": local[away]})[0], 403)
    home.ask("acl/policy/early", {"Name": "early", "Rules": ""})
    late.delete(away)
    agree()
    expect([status(away, "nodes", each.token["SecretID"]) for each in (early, late)], [403, 403])
    expect([status(server, "nodes", local[owner]) for server in (home, away) for owner in (home, away)],
           [200, 403, 403, 200])
    if away.is_nomad:
        home.ask("namespace/copied", {"Name": "copied"})
        home.ask("node/pool/copied", {"Name": "copied"}, "PUT")
        eventually(lambda: [away.ask(path) for path in ("namespace/copied", "node/pool/copied")], 60)
    # What changes while the region is down.
    away.kill()
    early.delete(home)
    Objects(home, "later", key, is_global=True)
    away.start()
    agree()
