"""The same requests and commands about ACLs, put to a server of each program."""
import difflib
import json
import os
import pathlib
import re
import time

from harness import Failure, Refusal, expect, expect_in
from harness.issuer import Key

from .access import RULES, SECRET, bootstrap, enable, method, status

UNKNOWN = "22222222-2222-2222-2222-222222222222"
# Beginnings of errors after which nomadd says more, or says it in its own words.
OWN_WORDS = ["failed to parse rules", "selector is invalid", "unable to validate provided token"]


def run(site):
    enable(site)
    key = Key("RS256")
    theirs, ours = [site.server(number, number == 1, [number], count=1) for number in (1, 2)]
    for server in (theirs, ours):
        bootstrap(server)
    site.check("the API answers the same", lambda: compare(requests(theirs, key), requests(ours, key)))
    own = os.path.join(os.path.dirname(site.nomadd), "nomad")
    wanted = commands(theirs, site.nomad, key)
    site.check("Nomad's command prints the same with nomadd", lambda: compare(wanted, commands(ours, site.nomad, key)))
    site.check("nomadd's command prints the same", lambda: compare(wanted, commands(theirs, own, key)))
    site.check("also with nomadd", lambda: compare(wanted, commands(ours, own, key)))
    site.check("the reset file allows one more bootstrap", reset, ours)


def compare(theirs, ours):
    def general(lines):
        text = re.sub(r"[0-9a-f]{8}-[-0-9a-f]{27}", "ID", "\n".join(lines))
        text = re.sub(r"20\d\d-\d\d-\d\d[ T][0-9:.]*", "TIME", text)
        # Our command prints an error without its HTTP status and the marks of relayed calls.
        text = re.sub(r"(?ms)Unexpected response code: \d+ \((.*?)\)$", r"\1", text)
        text = re.sub(r"rpc error: |RPC Error:: \d+,", "", text)
        # nomadd gives the reason for a denial, and names the setting that limits a token's life.
        text = re.sub(r'(403 False "|Error [^:\n]*: ).*: (?=Permission denied)', r"\1", text)
        text = text.replace("; the servers' acl.token_max_expiration_ttl sets that limit", "")
        return re.sub(r'([Ii]ndex"? *[=:] *)\d+', r"\1N", text).splitlines()

    different = [line for line in difflib.unified_diff(general(theirs), general(ours), n=0) if line[:2] not in "--++@@"]
    print(*different, f"{len(general(theirs))} lines compared", sep="\n")
    if different:
        raise Failure(f"{len(different)} lines differ")


def requests(server, key):
    lines = []

    def plain(value):
        """Each program has its own hashes. Nomad's empty lists are null or not by chance."""
        if isinstance(value, dict):
            return {name: len(each) if name == "Hash" else plain(each) for name, each in value.items()
                    if each not in (None, [])}
        return [plain(each) for each in value] if isinstance(value, list) else value

    def ask(path, body=None, verb=None, secret=SECRET):
        code, headers, data = server.request(f"/v1/acl/{path}", body, verb, {"X-Nomad-Token": secret})
        answer = json.loads(data or "null") if code == 200 else data.decode()
        shown = plain(answer)
        if path in ("roles", "binding-rules") and code == 200:
            shown.sort(key=lambda each: (each.get("Name"), each["Description"]))
        for words in OWN_WORDS if code != 200 else []:
            shown = shown[:shown.find(words) + len(words)] if words in shown else shown
        lines.append(f"{verb or ''} {path}: {code} {'X-Nomad-Index' in headers} {json.dumps(shown, sort_keys=True)}")
        return answer

    every = """namespace "a*" {\n policy = "write"\n capabilities = ["host-volume-write"]
      variables { path "x" { capabilities = ["read"] } } }\n namespace "b" { policy = "scale" }
      node_pool "g" { policy = "write" }\n host_volume "h" { policy = "read" }\n operator { policy = "write" }
      plugin { policy = "list" }\n sentinel { policy = "read" }"""
    for name, more in [("p", {"Rules": every}), ("q", {"JobACL": {"Namespace": "n", "JobID": "j"}}),
                       ("anonymous", {"Rules": '{"node": {"policy": "read"}}'}), ("b_d", {"Description": "x" * 257}),
                       ("e", {"JobACL": {"Task": "t"}}), ("e", {"Rules": "node {"}), ("e", {"Name": "f"})]:
        ask(f"policy/{name}", {"Name": name} | more)
    role, other = [ask("role", {"Name": name, "Policies": [{"Name": name}] * 2}) for name in "pq"]
    for body in [{}, role | {"ID": ""}, role | {"ID": UNKNOWN, "Name": "n"},
                 {"Name": "n", "Policies": [{"Name": "z"}]}]:
        ask("role", body)
    ask(f"role/{role['ID']}", role | {"Description": "new"})
    token = ask("token", {"name": "t", "type": "client", "Roles": [{"Name": "p"}, {"ID": role["ID"]}],
                          "ExpirationTTL": "1h"})
    second = ask("token", {"Type": "client", "Policies": ["q", "missing"], "Global": True})
    for more in [{"Type": "x"}, {"Type": "client"}, {"Policies": ["p"]}, {"AccessorID": UNKNOWN}, {"Name": "x" * 257},
                 {"ExpirationTTL": "48h"}, {"ExpirationTTL": "-1h"}, {"ExpirationTTL": 1000}, {"ExpirationTTL": "x"},
                 {"Type": "client", "Roles": [{"Name": "z"}]}]:
        ask("token", {"Type": "management"} | more)
    for more in [{"Global": True, "ExpirationTTL": "2h"}, {"AccessorID": UNKNOWN}, {"Name": "renamed"}]:
        ask(f"token/{token['AccessorID']}", token | more)
    for secret in (SECRET, token["SecretID"], "", UNKNOWN):
        for path in ["policies", "policies?prefix=q", "policy/p", "policy/q", "policy/z", "policy/anonymous",
                     "policy/self", "roles", f"role/{role['ID']}", f"role/{other['ID']}", "role/name/p", "role/name/z",
                     "tokens", "tokens?per_page=1&reverse=true", "tokens?filter=Global==true", "token/self",
                     f"token/{token['AccessorID']}", f"token/{second['AccessorID']}", f"token/{UNKNOWN}",
                     "auth-methods", "binding-rules", "auth-method/z", "token/", "policy/", "role/", "login"]:
            ask(path, secret=secret)
    once = ask("token/onetime", {}, secret=token["SecretID"])["OneTimeToken"]
    for _ in range(2):
        ask("token/onetime/exchange", once, secret="")
    for body in [{}, method("ci", key, Default=True), method("d", key, Default=True), method("d", key, Config={})]:
        ask("auth-method", body)
    ask("auth-method/ci", {"Name": "ci", "MaxTokenTTL": "2h", "TokenNameFormat": "${value.who}-${auth_method_name}"})
    for more in [{}, {"BindType": "role"}, {"BindType": "x", "Selector": "a ="},
                 {"AuthMethod": "z", "BindType": "management"},
                 {"BindType": "management", "BindName": "a"},
                 {"Description": "1", "BindType": "policy", "BindName": "${value.who}"},
                 {"Description": "2", "BindType": "role", "BindName": "q", "Selector": '"dev" in list.groups'},
                 {"Description": "5", "BindType": "role", "BindName": "p", "Selector": 'other.name != "a"'},
                 {"Description": "3", "BindType": "management", "Selector": 'value.n == "7"'}]:
        ask("binding-rule", {"AuthMethod": "ci"} | more)
    now = int(time.time())
    for claims in [{}, {"sub": "z"}, {"sub": "b_d"}, {"groups": "dev"}, {"groups": ["a", "dev"]}, {"deep": {"n": 7}},
                   {"iat": None}, {"iat": now - 150}, {"iat": now - 240}, {"exp": now - 30}, {"exp": now - 90},
                   {"nbf": now + 30}, {"nbf": now + 90}, {"iat": None, "exp": now + 180},
                   {"iat": None, "exp": now + 270}]:
        ask("login", {"AuthMethodName": "ci", "LoginToken": key.sign(**{"sub": "p"} | claims)}, secret="")
    bound = method("ci", key)
    bound["Config"] |= {"BoundIssuer": ["me"], "BoundAudiences": ["n"]}
    ask("auth-method/ci", bound)
    for claims in [{"iss": "me"}, {"aud": "n"}, {"iss": "me", "aud": ["a", "n"]}]:
        ask("login", {"AuthMethodName": "ci", "LoginToken": key.sign(sub="p", **claims)}, secret="")
    for body in [{}, {"AuthMethodName": "z", "LoginToken": "x"}, {"AuthMethodName": "ci", "LoginToken": "x"}]:
        ask("login", body)
    ask(f"role/{role['ID']}", verb="DELETE")
    ask(f"token/{token['AccessorID']}")
    for path in [f"token/{UNKNOWN}", "policy/z", f"role/{UNKNOWN}", "auth-method/z", f"binding-rule/{UNKNOWN}"]:
        ask(path, verb="DELETE")
    clear(server)
    return lines


def clear(server):
    for kind, path, field in [("tokens", "token", "AccessorID"), ("policies", "policy", "Name"),
                              ("roles", "role", "ID"), ("auth-methods", "auth-method", "Name"),
                              ("binding-rules", "binding-rule", "ID")]:
        for each in server.ask(f"acl/{kind}"):
            if each.get("Name") != "Bootstrap Token":
                server.ask(f"acl/{path}/{each[field]}", method="DELETE")


def commands(server, program, key):
    lines = []

    def run(line, text="", secret=SECRET):
        """Returns the IDs that it has printed."""
        process = server.begin(program, line.split(), environment={"NOMAD_TOKEN": secret})
        output = process.communicate(text)[0]
        if "-json" in line:
            # Nomad prints the fields of some objects in the order of its source.
            data = json.loads(output)
            output = json.dumps({name: each for name, each in data.items() if each not in (None, [])}
                                if isinstance(data, dict) else data, sort_keys=True)
        lines.append(f"$ {line.partition('eyJ')[0]} -> {process.returncode}\n{output}")
        return re.findall(r"[0-9a-f]{8}-[-0-9a-f]{27}", output)

    for kind in ("policy", "role", "auth-method", "binding-rule"):
        run(f"acl {kind} list")
    for line in ["-description d p -", "-namespace default -job a -group g j -", "-job a k -", "b_d -", "k missing"]:
        run(f"acl policy apply {line}", RULES)
    role = run("acl role create -name r -description e -policy p")[0]
    token, secret, _ = run("acl token create -name t -policy j -role-name r -ttl 1h")
    run("acl auth-method create -name ci -type JWT -token-locality local -max-token-ttl 1h -config -",
        json.dumps(method("ci", key)["Config"] | {"ListClaimMappings": None, "ClaimMappings": {"sub": "who"}}))
    rule = run("acl binding-rule create -auth-method ci -bind-type policy -bind-name ${value.who}")[0]
    for line in ["token self", "policy self", "policy list", "token list"]:
        run(f"acl {line}", secret=secret)
    for line in ["bootstrap", "policy list -json", "policy info j", "policy self", f"role update -policy j {role}",
                 f"role update {role}", "role list", "role info -by-name r", f"token update -name u {token}",
                 "token list", "token create -json -policy p", "token create", "auth-method update -default ci",
                 "auth-method list", "auth-method create -name x", f"binding-rule update -description d {rule}",
                 "binding-rule list", f"binding-rule info -json {rule}"]:
        run(f"acl {line}")
    run(f"login -login-token {key.sign(sub='p')}")
    for line in [f"binding-rule delete {rule}", "auth-method delete ci", f"role delete {role}", "policy delete p",
                 f"token delete {token}", f"token delete {token}"]:
        run(f"acl {line}")
    clear(server)
    return lines


def reset(server):
    def refusal():
        try:
            server.ask("acl/bootstrap", {})
        except Refusal as error:
            return error.text
        raise Failure("a bootstrap has succeeded")

    index = re.search(r"reset index: (\d+)", refusal())[1]
    pathlib.Path(server.data, "server", "acl-bootstrap-reset").write_text(index + "\n")
    second = server.ask("acl/bootstrap", {})["SecretID"]
    expect_in(refusal(), f"Invalid bootstrap reset index (specified {index}")
    expect([status(server, "acl/tokens", secret) for secret in (SECRET, second)], [200, 200])
