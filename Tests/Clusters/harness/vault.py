"""A real Vault, or OpenBao, that keeps everything in memory and trusts the identities of one region."""
import json
import pathlib
import subprocess

from . import sandbox
from .agent import fetch, request
from .expectations import eventually
from .issuer import openssl


class Vault:
    """It listens at `url`, and with TLS at `secure_url`, where it demands a client certificate."""
    url, secure_url = "http://127.0.0.1:8200", "https://localhost:8202"

    def __init__(self, program):
        self.certificate, self.key = f"{sandbox.HOME}/vault.pem", f"{sandbox.HOME}/vault-key.pem"
        openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=vault",
                "-addext", "subjectAltName=DNS:localhost", "-keyout", self.key, "-out", self.certificate)
        secure = {"address": "127.0.0.1:8202", "tls_cert_file": self.certificate, "tls_key_file": self.key,
                  "tls_require_and_verify_client_cert": True, "tls_client_ca_file": self.certificate}
        file = pathlib.Path(sandbox.HOME, "vault.json")
        file.write_text(json.dumps({
            "storage": {"inmem": {}}, "disable_mlock": True, "disable_clustering": True, "api_addr": self.url,
            "listener": [{"tcp": {"address": "127.0.0.1:8200", "tls_disable": True}}, {"tcp": secure}]}))
        self.process = subprocess.Popen([program, "server", "-config", file], **sandbox.log("vault"))
        self.token, self.mounts = "", set()
        keys = eventually(lambda: self.ask("sys/init", {"secret_shares": 1, "secret_threshold": 1}), pause=0.1)
        self.token, self.unseal_key = keys["root_token"], keys["keys"][0]
        self.unseal()

    def ask(self, path, body=None, token=None):
        text = fetch(f"{self.url}/v1/{path}", body, headers={"X-Vault-Token": token or self.token})
        return json.loads(text or "null")

    def accepts(self, token):
        return request(f"{self.url}/v1/auth/token/lookup-self", headers={"X-Vault-Token": token})[0] == 200

    def unseal(self):
        self.ask("sys/unseal", {"key": self.unseal_key})

    def settings(self, uses_tls):
        """The `vault` block of an agent."""
        files = f'ca_file = "{self.certificate}"\ncert_file = "{self.certificate}"\nkey_file = "{self.key}"'
        return f"""vault {{
            enabled = true
            address = "{self.secure_url if uses_tls else self.url}"
            {files if uses_tls else ""}
            default_identity {{
              aud = ["vault.io"]
              ttl = "1h"
              extra_claims {{ place = "${{job.id}}@${{node.datacenter}}" }}
            }}
          }}"""

    def trust(self, server):
        """Tasks of this agent's region may then do everything, except below `forbidden/`."""
        self.ask("sys/auth/jwt-nomad", {"type": "jwt"})
        config = {"jwks_url": f"{server.url}/.well-known/jwks.json", "default_role": "usual"}
        eventually(lambda: self.ask("auth/jwt-nomad/config", config))
        self.ask("sys/policies/acl/tasks", {"policy": 'path "*" { capabilities = ["read", "list", "create", "update"] }'
                                                      'path "forbidden/*" { capabilities = ["deny"] }'})
        self.role("usual", token_period="30m")

    def role(self, name, **options):
        self.ask(f"auth/jwt-nomad/role/{name}", {
            "role_type": "jwt", "bound_audiences": "vault.io", "user_claim": "nomad_job_id", "token_policies": "tasks",
            "claim_mappings": {"/extra_claims/place": "place"}} | options)

    def mount(self, path, kind="kv", **options):
        if path not in self.mounts:
            self.mounts.add(path)
            self.ask(f"sys/mounts/{path}", {"type": kind, "options": options})

    def seed(self, cases):
        """Stores what the corpus's templates were given."""
        secrets = {}
        for given in (case.get("given", {}).get("vault") for case in cases):
            for path, data in given.items() if isinstance(given, dict) else ():
                secrets.setdefault(path, {}).update(data["data"] if "/data/" in path else data)
        for path, data in secrets.items():
            self.mount(path.split("/")[0], version="2" if "/data/" in path else "1")
            # They were recorded at version 3. A new engine of version 2 takes a moment.
            for _ in range(3):
                eventually(lambda: self.ask(path, {"data": data} if "/data/" in path else data), pause=0.05)
