"""Logs in with JWTs of every algorithm, whose keys come from the auth method, a key set, or discovery over HTTPS."""
import contextlib
import http.server
import json
import pathlib
import ssl
import threading
import time
import uuid

from harness import Agent, Failure, eventually, expect, expect_in, passed, rpc, sandbox
from harness.issuer import Key, openssl

ISSUER = "https://localhost:8443"
ALGORITHMS = ["RS256", "RS512", "PS256", "PS384", "ES256", "ES384", "ES512", "EdDSA"]


class Provider(http.server.BaseHTTPRequestHandler):
    keys, fetches, command_lines = [], 0, b""

    def do_GET(self):
        for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
            with contextlib.suppress(OSError):
                Provider.command_lines += path.read_bytes()
        Provider.fetches += self.path == "/keys"
        self.send_response(200)
        self.end_headers()
        answer = {"keys": self.keys} if self.path == "/keys" else {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys"}
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *_):
        pass


def serve(home):
    """Starts the provider, and returns its certificate."""
    openssl("req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=localhost", "-addext",
            "subjectAltName=DNS:localhost", "-keyout", f"{home}/web-key.pem", "-out", f"{home}/web.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{home}/web.pem", f"{home}/web-key.pem")
    server = http.server.HTTPServer(("127.0.0.1", 8443), Provider)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return pathlib.Path(home, "web.pem").read_text()


def a_used_join_token_gives_no_token(agent):
    def federate(key):
        region = {"Name": "west", "ReplicationToken": str(uuid.uuid4())}
        use = {"Token": "aa", "Uses": 1, "Role": "server", "Key": key, "NewRegion": region}
        try:
            rpc.call("127.0.0.2", "Nomadd.UseJoinToken", Use=use)
        except rpc.RPCError as error:
            expect_in(str(error), "used up")
        # This write is applied after whatever the call has proposed.
        agent.ask("acl/token", {"Type": "management"})
        return agent.request("/v1/acl/tokens", headers={"X-Nomad-Token": region["ReplicationToken"]})[0]

    agent.await_root_key()
    expect([federate("1111"), federate("2222")], [200, 403])
    passed("a used join token gives no replication token")


def test_login(options):
    authority = serve(sandbox.HOME)
    settings = {"server": {"enabled": True, "bootstrap_expect": 1}, "acl": {"enabled": True}}
    agent = Agent([options.nomadd], "server", "127.0.0.2", settings).start()
    agent.token = eventually(lambda: agent.ask("acl/bootstrap", {}))["SecretID"]
    agent.ask("acl/policy/ci", {"Name": "ci", "Rules": 'node { policy = "read" }'})

    def method(name, **config):
        agent.ask("acl/auth-method", {"Name": name, "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h",
                                      "Config": {"SigningAlgs": ALGORITHMS} | config})
        agent.ask("acl/binding-rule", {"AuthMethod": name, "BindType": "policy", "BindName": "ci"})

    agent.ask("acl/auth-method", {"Name": "public", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h",
                                  "Config": {"JWKSURL": "https://gitlab.com/oauth/discovery/keys"}})
    rule = {"AuthMethod": "public", "BindType": "policy", "BindName": "ci"}
    expect([agent.request("/v1/acl/binding-rule", rule | {"Selector": each})[0] for each in ("", 'value.a == "b"')],
           [400, 200])
    agent.request("/v1/acl/auth-method/public", method="DELETE")

    def login(name, jwt):
        status, _, body = agent.request("/v1/acl/login", {"AuthMethodName": name, "LoginToken": jwt},
                                        headers={"X-Nomad-Token": ""})
        if status != 200:
            return status
        agent.ask("nodes", headers={"X-Nomad-Token": json.loads(body)["SecretID"]})
        return status

    keys = [Key(algorithm) for algorithm in ALGORITHMS]
    Provider.keys = [key.jwk for key in keys]
    method("static", JWTValidationPubKeys=[key.pem for key in keys])
    method("set", JWKSURL=f"{ISSUER}/keys", JWKSCACert=authority)
    method("discovery", OIDCDiscoveryURL=ISSUER, DiscoveryCaPem=[authority])
    started = time.monotonic()
    for key in keys:
        jwt, other = key.sign(sub="a"), key.sign(sub="b")
        forged = f"{other.rpartition('.')[0]}.{jwt.rpartition('.')[2]}"
        for name in ("static", "set", "discovery"):
            expect((key.name, name, login(name, jwt), login(name, forged)), (key.name, name, 200, 401))
    if Provider.fetches > 1 + (time.monotonic() - started) / 10:
        raise Failure(f"forged tokens have caused {Provider.fetches} fetches")
    passed(f"{len(keys)} algorithms with three sources of keys; forged tokens cause no flood of fetches")

    method("untrusted", JWKSURL=f"{ISSUER}/keys?signature=hush")
    method("other-issuer", OIDCDiscoveryURL=f"{ISSUER}/other", DiscoveryCaPem=[authority])
    method("file", JWKSURL=f"file://{sandbox.HOME}/keys.json")
    pathlib.Path(sandbox.HOME, "keys.json").write_text(json.dumps({"keys": Provider.keys}))
    expect([login(name, keys[0].sign()) for name in ("untrusted", "other-issuer", "file")], [401] * 3)
    eventually(lambda: expect_in(agent.log.read_text(), "issuer of an auth method has failed", "certificate"))
    expect("hush" in agent.log.read_text(), False)
    passed("no keys from an unknown certificate, another issuer or a file")

    method("signed", JWKSURL=f"{ISSUER}/keys?signature=unlisted", JWKSCACert=authority)
    Provider.command_lines = b""
    login("signed", keys[0].sign())
    expect((b"--proto-redir" in Provider.command_lines, b"=unlisted" in Provider.command_lines), (True, False))
    passed("the address of the keys is in no command line")

    new = Key("ES256", "new")
    Provider.keys = [new.jwk]
    eventually(lambda: expect(login("set", new.sign()), 200), 30, pause=1)
    expect(login("set", keys[0].sign()), 401)
    passed("a new key is found, and the old ones go")
    a_used_join_token_gives_no_token(agent)
