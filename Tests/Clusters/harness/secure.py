"""A single server that `nomadd init` has set up, on a loopback address."""
import pathlib
import ssl
import subprocess

from . import sandbox
from .agent import Agent


class SecureServer(Agent):
    """`settings` is HCL for another file in its configuration directory. `wrapper` is words that run the agent."""

    def __init__(self, nomadd, name, address, settings="", wrapper=()):
        super().__init__([*wrapper, nomadd], name, address, settings)
        self.config = pathlib.Path(sandbox.HOME, f"{name}.d")
        subprocess.run([nomadd, "init", "--no-start", "--name", name, "--bind", address, "--config", self.config,
                        "--data-dir", self.data], check=True, stdout=subprocess.DEVNULL)
        self.token = (self.config / "management.token").read_text().strip()
        self.context = ssl.create_default_context(cafile=self.config / "tls/ca.pem")

    def write_settings(self):
        (self.config / "test.hcl").write_text(self.settings)
        return self.config

    def begin(self, command, words, output=subprocess.PIPE, environment=None):
        return super().begin(command, words, output, {"NOMAD_CACERT": self.config / "tls/ca.pem"} | (environment or {}))
