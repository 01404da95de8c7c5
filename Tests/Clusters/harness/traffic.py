"""A real Traefik in front of a cluster's services, and requests through it."""
import subprocess
import threading
import time

from . import sandbox
from .agent import fetch
from .expectations import Failure


def default_certificate(port):
    """Returns a file for Traefik's file provider that names a default certificate.

    Without one, Traefik 3.7.1 generates an RSA key before it applies each change of its routes. On a busy machine that
    can take longer than a task's `shutdown_delay`.
    """
    base = f"{sandbox.HOME}/traefik-{port}"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=proxy", "-keyout", f"{base}.key", "-out", f"{base}.pem"], check=True,
                   capture_output=True)
    with open(f"{base}.toml", "w") as file:
        file.write(f'[tls.stores.default.defaultCertificate]\ncertFile = "{base}.pem"\nkeyFile = "{base}.key"\n')
    return f"{base}.toml"


def start_traefik(program, agent, port):
    """Routes to the services that have the tags of `route`. Returns its URL. It ends with the sandbox."""
    options = [
        f"entrypoints.web.address=127.0.0.1:{port}", "global.checknewversion=false",
        "providers.providersThrottleDuration=100ms", "providers.nomad.exposedByDefault=false",
        "providers.nomad.refreshInterval=500ms", "providers.nomad.stale=true",
        f"providers.file.filename={default_certificate(port)}", "providers.file.watch=false",
        f"providers.nomad.endpoint.address={agent.url}",
        *([f"providers.nomad.endpoint.token={agent.token}"] if agent.token else []),
    ]
    subprocess.Popen([program, *(f"--{option}" for option in options)], **sandbox.log("traefik"))
    return f"http://127.0.0.1:{port}"


def route(name):
    """The line of a service that gets the requests for `/name`."""
    return f'tags = ["traefik.enable=true", "traefik.http.routers.{name}.rule=Path(`/{name}`)"]'


class Traffic:
    """Asks `url` again and again while it is entered. No request is repeated."""

    def __init__(self, url, pause=0.02, timeout=30):
        self.count = 0
        self.failures = []
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.ask, args=(url, pause, timeout), daemon=True)

    def ask(self, url, pause, timeout):
        while not self.ended.wait(pause):
            try:
                fetch(url, timeout=timeout)
            except Failure as failure:
                self.failures.append((time.monotonic(), str(failure)))
            self.count += 1

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.thread.join()
