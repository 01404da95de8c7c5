"""A stand-in for Consul's JWT auth methods, which came with Consul 1.8, written from the documentation of its API.

It answers only logins and logouts. The tokens are those of the real Consul behind it, which enforces them.
"""
import base64
import hashlib
import json
import time

from .agent import fetch
from .consul import start_proxy_for_nomad

# What precedes a SHA-256 digest in a signature (RFC 8017, section 9.2).
DIGEST_INFO = bytes.fromhex("3031300d060960864801650304020105000420")


def decoded(text):
    return base64.urlsafe_b64decode(text + "==")


def verified_claims(jwt, keys):
    """Returns None unless one of the JSON web keys has signed the JWT with RS256."""
    content, _, signature = jwt.rpartition(".")
    ending = b"\0" + DIGEST_INFO + hashlib.sha256(content.encode()).digest()
    for key in keys:
        size = len(decoded(key["n"]))
        found = pow(*(int.from_bytes(decoded(each), "big") for each in (signature, key["e"], key["n"])))
        if found.to_bytes(size, "big") == b"\0\1" + ending.rjust(size - 2, b"\xff"):
            return json.loads(decoded(content.split(".")[1]))
    return None


class ConsulLogin:
    """Listens at `address`. A service may register under its own name, and a task gets the policy `tasks`."""

    def __init__(self, consul, keys_url, methods):
        self.consul, self.keys_url, self.methods = consul, keys_url, methods
        # The method, metadata, claims and accessor of every login, by its token.
        self.logins = {}
        # The method, path, token and body of every request.
        self.requests = []
        self.address = start_proxy_for_nomad(consul, self.intercept)

    def live_tokens(self):
        accessors = {each["AccessorID"] for each in self.consul.ask("acl/tokens")}
        return {token for token, login in list(self.logins.items()) if login["accessor"] in accessors}

    def revoke(self, token):
        fetch(f"{self.consul.url}/v1/acl/token/{self.logins[token]['accessor']}", method="DELETE",
              headers={"X-Consul-Token": self.consul.token})

    def intercept(self, method, path, token, body):
        self.requests.append((method, path, token, body))
        route = path.partition("?")[0]
        if route not in ("/v1/acl/login", "/v1/acl/logout"):
            return None
        if method != "POST":
            return 405, f"method {method} not allowed"
        if route == "/v1/acl/login":
            return self.log_in(body)
        if token not in self.live_tokens():
            return 403, "ACL not found"
        self.revoke(token)
        return 200, "true"

    def log_in(self, body):
        if body["AuthMethod"] not in self.methods:
            return 403, f'ACL not found: auth method "{body["AuthMethod"]}" not found'
        claims = verified_claims(body["BearerToken"], json.loads(fetch(self.keys_url))["keys"])
        if not claims or claims.get("exp", float("inf")) < time.time():
            return 500, "the JWT has no valid signature, or has expired"
        if claims.get("aud") not in ("consul.io", ["consul.io"]):
            return 403, "Permission denied"
        service = claims.get("nomad_service")
        rights = {"ServiceIdentities": [{"ServiceName": service}]} if service else {"Policies": [{"Name": "tasks"}]}
        token = self.consul.ask("acl/token", rights)
        self.logins[token["SecretID"]] = {
            "method": body["AuthMethod"], "meta": body.get("Meta"), "claims": claims, "accessor": token["AccessorID"]}
        return 200, json.dumps(token | {"AuthMethod": body["AuthMethod"], "Local": True})
