"""Login by OIDC with real providers: Vault, which checks secrets and PKCE, and oidc-provider-mock, which has a page."""
import json
import os
import pathlib
import re
import socket
import subprocess
import urllib.parse

from forming import joining
from harness import Agent, Steps, eventually, expect, expect_in, fetch, in_turn, marks, request, sandbox, wait
from harness.issuer import openssl
from monitoring.page.browser import Browser

CALLBACK = "http://localhost:4649/oidc/callback"
MOCK = f"http://{sandbox.ADDRESS}:9400"

STEPS = Steps()


class Mock:
    config = {"OIDCDiscoveryURL": MOCK, "OIDCClientID": "nomad", "OIDCClientSecret": "hush",
              "OIDCScopes": ["profile"], "AllowedRedirectURIs": [CALLBACK], "OIDCEnablePKCE": True,
              "ClaimMappings": {"sub": "user"}, "ListClaimMappings": {"groups": "groups"}}

    @staticmethod
    def start(program):
        subprocess.Popen([program, "--host", sandbox.ADDRESS], **sandbox.log("mock"))
        eventually(lambda: fetch(f"{MOCK}/users/ada", {"groups": ["ops"]}, "PUT",
                                 headers={"Content-Type": "application/json"}))

    @staticmethod
    def authorize(url, form="sub=ada"):
        """Returns where the browser is sent."""
        return request(url, form, headers={"Content-Type": "application/x-www-form-urlencoded"})[1]["Location"]


class VaultProvider:
    """The servers reach it by HTTPS, with a CA of its own."""
    origin, path = f"https://{sandbox.ADDRESS}:8202", "identity/oidc/provider/default"

    def __init__(self, program):
        self.certificate, key, file = (pathlib.Path(sandbox.HOME, f"vault.{end}") for end in ("pem", "key", "json"))
        openssl("req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=vault", "-addext",
                f"subjectAltName=IP:{sandbox.ADDRESS}", "-keyout", key, "-out", self.certificate)
        file.write_text(json.dumps({"listener": [{"tcp": {
            "address": f"{sandbox.ADDRESS}:8202", "tls_cert_file": str(self.certificate), "tls_key_file": str(key)}}]}))
        subprocess.Popen([program, "server", "-dev", "-dev-root-token-id=root", "-dev-no-store-token", "-config", file],
                         **sandbox.log("vault"))
        eventually(lambda: self.ask("sys/auth/userpass", {"type": "userpass"}))
        self.ask("auth/userpass/users/ada", {"password": "p"})
        self.user = self.ask("auth/userpass/login/ada", {"password": "p"})["auth"]
        self.ask("identity/group", {"name": "ops", "member_entity_ids": [self.user["entity_id"]]})
        self.ask("identity/oidc/scope/profile", {"template": '{"groups": {{identity.entity.groups.names}}}'})
        self.ask(self.path, {"issuer": self.origin, "scopes_supported": ["profile"]})

    def ask(self, path, body=None, token="root"):
        return json.loads(fetch(f"http://127.0.0.1:8200/v1/{path}", body, headers={"X-Vault-Token": token}) or "null")

    def client(self, kind):
        """Returns the configuration of an auth method."""
        path = f"identity/oidc/client/{kind}"
        self.ask(path, {"redirect_uris": [CALLBACK], "assignments": ["allow_all"], "client_type": kind})
        client = self.ask(path)["data"]
        return Mock.config | {
            "OIDCDiscoveryURL": f"{self.origin}/v1/{self.path}", "DiscoveryCaPem": [self.certificate.read_text()],
            "OIDCClientID": client["client_id"], "OIDCClientSecret": client.get("client_secret", "")}

    def authorize(self, url):
        reply = self.ask(f"{self.path}/authorize?{url.partition('?')[2]}", token=self.user["client_token"])
        return f"{CALLBACK}?{urllib.parse.urlencode(reply)}"


class Laptop:
    """A user's `nomad`, with an xdg-open that hands the URL to the test."""

    def __init__(self, program, **variables):
        self.program, home = program, pathlib.Path(sandbox.HOME, "laptop")
        self.variables = {"PATH": f"{home}:{os.environ['PATH']}", "HOME": str(home)} | variables
        self.opened, self.process = home / "url", None
        home.mkdir(exist_ok=True)
        (home / "xdg-open").write_text(f'#!/bin/sh\nprintf %s "$1" >{self.opened}\n')
        (home / "xdg-open").chmod(0o755)

    def start(self, *words):
        return subprocess.Popen(["timeout", "90", self.program, *words], env=self.variables, text=True,
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    @staticmethod
    def output(process, status):
        text = process.communicate()[0]
        expect((process.returncode, text), (status, text))
        return text

    def run(self, *words, status=0):
        return self.output(self.start(*words), status)

    def begin(self, *words):
        """Returns the URL that `nomad login` opens."""
        self.opened.write_text("")
        self.process = self.start("login", *words)
        wait("a browser", lambda: self.opened.read_text() or self.process.poll() is not None)
        return self.opened.read_text() or self.output(self.process, "a browser")

    def finish(self, callback, status=0):
        """Returns what the browser shows, and what the command prints."""
        return request(callback, timeout=60)[2].decode(), self.output(self.process, status)

    def logs_in(self, provider, method):
        output = self.finish(provider.authorize(self.begin("-method", method)))[1]
        expect_in(output, f"Successfully logged in via OIDC and {method}", "[viewer]")
        self.run("node", "status", "-token", re.search(r"Secret ID += (\S+)", output)[1])


def add_method(nomad, name, config):
    nomad("acl", "auth-method", "create", "-name", name, "-type", "OIDC", "-token-locality", "local",
          "-max-token-ttl", "8h", "-token-name-format", "${value.user}", "-config", json.dumps(config))
    nomad("acl", "binding-rule", "create", "-auth-method", name, "-bind-type", "policy", "-bind-name", "viewer",
          "-selector", '"ops" in list.groups')


def add_policy(nomad, cli):
    file = pathlib.Path(sandbox.HOME, "viewer.hcl")
    file.write_bytes(subprocess.check_output([cli, "acl", "policy", "ready", "viewer"]))
    nomad("acl", "policy", "apply", "viewer", str(file))


class Site:
    """Three servers from `nomadd init`, both providers, and a user who has nothing but an invitation."""

    def __init__(self, options):
        joining.PROGRAMS, self.options = options.bin, options
        self.servers = [joining.Machine(f"server{number}", number) for number in (1, 2, 3)]
        Mock.start(options.oidc_mock)
        self.vault = VaultProvider(options.vault)
        token = joining.tokens(self.servers[0].set_up("init", "--bootstrap-expect", "3"))["s"]
        for server in self.servers[1:]:
            server.set_up("join", token)
        self.nomad, self.url = self.servers[0].nomad, "https://10.0.0.2:4646"
        eventually(lambda: add_policy(self.nomad, options.cli))
        add_method(self.nomad, "sso", Mock.config | {
            "AllowedRedirectURIs": [CALLBACK, f"{self.url}/ui/settings/tokens"], "VerboseLogging": True})
        add_method(self.nomad, "vault", self.vault.client("confidential"))
        self.laptop = Laptop(options.cli)
        self.accept()

    def accept(self, *words):
        invitation = re.search(r"ni1\.\S+", self.nomad("acl", "invite", "-auth-method", "sso", *words))[0]
        expect_in(self.laptop.run("acl", "accept", invitation), "nomad login")

    def logs(self):
        return "".join(server.log.read_text() for server in self.servers)


@STEPS.add
def an_invitation_and_a_login_are_enough(site):
    laptop = site.laptop
    for _ in ("without a token", "with one that has ended"):
        expect_in(laptop.run("node", "status", status=1), "'nomad login'")
        url = laptop.begin()
        expect_in(laptop.run("login", status=1), "already in use", "-oidc-callback-addr")
        with socket.create_connection(("127.0.0.1", 4649)):
            expect(request(f"{CALLBACK}?code=planted&state=other")[0], 404)
            expect([request(f"{CALLBACK}?error=x{state}")[0] for state in ("", "&state=other")], [403, 404])
            expect_in(laptop.finish(Mock.authorize(url))[0], "You are logged in")
        own = laptop.run("acl", "token", "self")
        expect_in(own, "= ada", "[viewer]")
        site.nomad("acl", "token", "delete", re.search(r"Accessor ID += (\S+)", own)[1])
    expect_in(site.logs(), "the claims of a login")
    expect("hush" in site.logs(), False)


@STEPS.add
def refusals_are_shown_in_both_places(site):
    denied = 'provider has refused the login: "access_denied'
    url = site.laptop.begin("-oidc-callback-addr", "localhost:4700")
    # This provider's refusal has no state, so the command goes on waiting.
    expect_in(request(Mock.authorize(url, "action=deny"))[2].decode(), denied)
    page, output = site.laptop.finish(Mock.authorize(url, "sub=eve"), 1)
    expect_in(page, "no role or")
    expect_in(output, denied, "no role or")
    state = re.search("state=[^&]+", site.laptop.begin())[0]
    for text in site.laptop.finish(f"{CALLBACK}?error=access_denied&{state}", 1):
        expect_in(text, denied)
    expect_in(site.laptop.run("login", "-oidc-callback-addr", "127.0.0.1:4649", status=1), "AllowedRedirectURIs")


@STEPS.add
def vault_checks_the_secret_and_the_verifier(site):
    laptop, vault = site.laptop, site.vault
    add_method(site.nomad, "public", vault.client("public") | {"OIDCEnablePKCE": False})
    laptop.logs_in(vault, "public")
    url = re.sub("code_challenge=.{8}", "code_challenge=AAAAAAAA", laptop.begin("-method", "vault"))
    expect_in(laptop.finish(vault.authorize(url), 1)[1], "the provider has refused", "code_verifier")
    config = vault.client("confidential")
    add_method(site.nomad, "wrong", config | {"OIDCClientSecret": "wrong"})
    expect_in(laptop.finish(vault.authorize(laptop.begin("-method", "wrong")), 1)[1], "invalid_client")
    add_method(site.nomad, "untrusted", config | {"DiscoveryCaPem": []})
    expect_in(laptop.run("login", "-method", "untrusted", status=1), "DiscoveryCaPem")


@STEPS.add
def nomads_command_logs_in_through_every_server(site):
    first = site.servers[0]
    for server in site.servers:
        laptop = Laptop(site.options.nomad, NOMAD_ADDR=f"https://{server.address}:4646",
                        NOMAD_CACERT=str(first.config / "tls/ca.pem"))
        if server is first:
            # This writes back what it has read, which must not cost the secret.
            laptop.run("acl", "auth-method", "update", "-token", first.file("management.token").strip(),
                       "-max-token-ttl", "2h", "vault")
        laptop.logs_in(site.vault, "vault")


@STEPS.add
def the_web_ui_signs_in(site):
    browser = Browser()
    browser.open(site, "servers")
    browser.click("Sign in with sso")
    browser.click("Deny")
    browser.sees("The provider has refused the login: access_denied", "Sign in with sso")
    browser.audit()
    for user, outcome in (("eve", "no role or policy bindings matched"), ("ada", "server3")):
        browser.click("Sign in with sso")
        browser.until(lambda: browser.driver.find_element("name", "sub").send_keys(user + "\n"))
        browser.sees(outcome)
    expect((browser.path(), browser.text(".who")), ("servers", "ada"))
    browser.open(site, "settings/tokens?code=planted&state=other")
    browser.sees("This login was not begun in this tab", "ada")
    site.nomad("acl", "token", "delete", site.nomad(
        "acl", "token", "self", "-token", browser.script("return sessionStorage['nomadd.token']")).split()[3])
    browser.sees("Your token is no longer accepted", "Sign in with sso")
    browser.expect_quiet(f"complete-auth .* 400|{MOCK}|https://cdn")
    browser.driver.quit()


@STEPS.add
def a_login_outlasts_the_leader(site):
    peers = site.nomad("operator", "raft", "list-peers")
    leader, *others = sorted(site.servers, key=lambda server: not re.search(f"{server.name}.* leader", peers))
    site.accept(*(f"-url={server.address}" for server in (leader, *others)))
    callback = site.vault.authorize(site.laptop.begin("-method", "vault"))
    leader.stop()
    site.laptop.finish(callback)
    site.laptop.run("node", "status")


@marks.peers("nomad", "vault", "oidc_mock")
def test_oidc(options):
    os.environ["TMPDIR"] = sandbox.HOME
    # As root, Chromium raises its own priority. In a session of its own that does not starve the tests beside it.
    os.setsid()
    in_turn(STEPS, Site(options))


@marks.peers("nomad", "vault")
def test_oidc_beside_nomad(options):
    """Methods that Nomad has stored work through nomadd, both while Nomad leads and after it has left."""
    sandbox.shell(f"ip address add {sandbox.ADDRESS}/32 dev lo")
    vault = VaultProvider(options.vault)

    def start(program, name, address, **server):
        return Agent(program, name, address, {
            "server": {"enabled": True} | server, "acl": {"enabled": True}, "leave_on_terminate": True,
            "advertise": dict.fromkeys(("http", "rpc", "serf"), address),
            "autopilot": {"server_stabilization_time": "1s"}}).start()

    def nomad(*words):
        return theirs.run(options.nomad, words)

    theirs = start([options.nomad, "agent"], "theirs", "127.0.0.2", bootstrap_expect=1)
    theirs.token = eventually(lambda: theirs.ask("acl/bootstrap", {}))["SecretID"]
    add_policy(nomad, options.cli)
    config = vault.client("confidential")
    add_method(nomad, "old", config)
    add_method(nomad, "asserting", config | {"OIDCClientAssertion": {"KeySource": "nomad"}})
    ours = start([options.nomadd], "ours", "127.0.0.3", server_join={"retry_join": [theirs.address]})
    ours.token = theirs.token
    wait("two voters", lambda: sum(each["Voter"] for each in ours.ask("operator/raft/configuration")["Servers"]) == 2)
    laptop = Laptop(options.cli, NOMAD_ADDR=ours.url)
    laptop.logs_in(vault, "old")

    theirs.process.terminate()
    eventually(lambda: expect(ours.ask("status/leader"), f"{ours.address}:4647"))
    laptop.logs_in(vault, "old")
    expect_in(laptop.run("login", "-method", "asserting", status=1), "does not support OIDCClientAssertion")
    ours.run(options.cli, ["acl", "auth-method", "update", "-config", json.dumps(config), "asserting"])
    laptop.logs_in(vault, "asserting")
