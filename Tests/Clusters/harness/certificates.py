"""A CA and its certificates, made by either program's `nomad tls`."""
import dataclasses
import json
import os
import pathlib
import ssl
import subprocess
import tempfile

from . import sandbox


@dataclasses.dataclass
class Certificate:
    """The paths of the CA that its holder trusts, of the certificate and of its key."""
    ca: str
    file: str
    key: str

    def block(self, **changes):
        """The `tls` block of an agent, with every check on."""
        settings = {
            "rpc": True, "http": True, "verify_server_hostname": True, "verify_https_client": True,
            "ca_file": self.ca, "cert_file": self.file, "key_file": self.key,
        } | changes
        return "tls {\n" + "".join(f"  {name} = {json.dumps(value)}\n" for name, value in settings.items()) + "}\n"

    @property
    def flags(self):
        """For `nomad` and `nomad-bench`."""
        return ["-ca-cert", self.ca, "-client-cert", self.file, "-client-key", self.key]

    def context(self):
        """For Python. Agents are asked by address, which their certificates do not name."""
        context = ssl.create_default_context(cafile=self.ca)
        context.check_hostname = False
        context.load_cert_chain(self.file, self.key)
        return context


class Authority:
    """`command` is the words that start `nomad`."""

    def __init__(self, command, name, days=30):
        self.command, self.days = [os.path.abspath(word) if "/" in word else word for word in command], str(days)
        self.folder = pathlib.Path(sandbox.HOME, name)
        self.folder.mkdir()
        self.file, self.key = str(self.folder / "nomad-agent-ca.pem"), str(self.folder / "nomad-agent-ca-key.pem")
        self.tool(self.folder, "ca", "create", "-days", self.days)

    def tool(self, folder, *words):
        subprocess.run([*self.command, "tls", *words], cwd=folder, check=True, capture_output=True)

    def issue(self, role, region="global"):
        """A new certificate with a new key."""
        folder = tempfile.mkdtemp(dir=self.folder)
        self.tool(folder, "cert", "create", f"-{role}", "-region", region, "-days", self.days,
                  "-ca", self.file, "-key", self.key)
        return Certificate(self.file, f"{folder}/{region}-{role}-nomad.pem", f"{folder}/{region}-{role}-nomad-key.pem")

    def context(self):
        return self.issue("cli").context()
