"""Two hosts that `nomadd init` and `join` have set up with default settings, an ACME server, and applications."""
import concurrent.futures
import contextlib
import http.client
import json
import os
import signal
import socket
import ssl
import threading

from harness import Agent, Failure, acme, eventually, expect, host, sandbox, wait

PATIENCE = 180
JOB = """job "%(name)s" {
  namespace = "%(namespace)s"
  constraint {
    attribute = "${node.unique.name}"
    value     = "ash"
  }
  group "main" {
    count = %(count)d
    update {
      canary           = %(canaries)d
      min_healthy_time = "1s"
    }
    network {
      port "http" {}
    }
    %(services)s
    task "main" {
      driver       = "exec"
      kill_timeout = "1s"
      config {
        command = "/bin/sh"
        args = ["-c", <<-EOT
          cd /local && echo -n %(text)s$NOMAD_ALLOC_INDEX | tee index.html >health
          exec busybox httpd -f -p $NOMAD_PORT_http
        EOT
        ]
      }
      resources {
        cpu    = 10
        memory = 32
      }
    }
  }
}
"""
CHECK = 'check {\ntype = "http"\npath = "/health"\ninterval = "1s"\ntimeout = "10s"\n}'


def tags(name, *more):
    """Every router is called `web`, which in a plain Traefik would make them all collide."""
    return json.dumps(["traefik.enable=true", f"traefik.http.routers.web.rule=Host(`{name}`)",
                       *(f"traefik.http.{tag}" for tag in more)])


def service(name, tag_list, *lines):
    return "\n".join(["service {", f'name = "{name}"', 'port = "http"', f"tags = {tag_list}", *lines, "}"])


class Site:
    """ash is the server, and runs the applications. Both hosts are clients."""

    def __init__(self, traefik):
        acme.install_cli(f"{sandbox.HOME}/new")
        self.ash, self.birch = self.hosts = [host.Host("ash"), host.Host("birch")]
        self.pebble = acme.Pebble(self.ash.address)
        self.trust = ssl.create_default_context(cadata=self.pebble.root)
        for each in self.hosts:
            (each.config / "test.hcl").unlink()
            acme.start_docker(each, traefik)
        self.ash.run("nomadd init --client")
        self.birch.join(self.ash.token("client"))
        self.agent = Agent([], "ash", self.ash.address)
        self.agent.token = (self.ash.config / "management.token").read_text().strip()
        self.agent.context = ssl.create_default_context(cafile=self.ash.config / "tls/ca.pem")
        self.ask = self.agent.ask
        wait("Docker", lambda: [node["Drivers"]["docker"]["Healthy"] for node in self.ask("nodes")] == [True] * 2)
        self.agent.await_root_key()
        self.ash.run("nomad namespace apply tenant; nomad namespace apply stranger")
        self.init = (f"nomad ingress init {self.pebble.options} "
                     "-domain example.com -domain tenant.example.com=tenant")

    def deploy(self, name, *services, **options):
        self.write_job(name, *services, **options)
        self.ash.ask("nomad job run -detach job.hcl")

    def write_job(self, name, *services, namespace="default", count=1, canaries=0, text=None):
        """Writes job.hcl. Each instance answers with the text, or the job's name, and its index."""
        (self.ash.root / "job.hcl").write_text(JOB % {
            "name": name, "namespace": namespace, "count": count, "canaries": canaries, "text": text or name,
            "services": "\n".join(services)})

    def get(self, machine, name, path="/", is_secure=True, headers=None):
        """Returns the status, the body or the redirect's target, and the serial number of the verified certificate."""
        try:
            with contextlib.closing(http.client.HTTPConnection(name)) as connection:
                connection.sock = socket.create_connection((machine.address, 443 if is_secure else 80), 30)
                serial = None
                if is_secure:
                    connection.sock = self.trust.wrap_socket(connection.sock, server_hostname=name)
                    serial = connection.sock.getpeercert()["serialNumber"]
                connection.request("GET", path, headers=headers or {})
                response = connection.getresponse()
                return response.status, response.headers["Location"] or response.read().decode(), serial
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{name} at {machine.name}: {error!r}") from error

    def await_served(self, name, but=None):
        """Waits until all hosts serve the name with one certificate, and returns its serial number."""
        def check():
            responses = [self.get(each, name) for each in self.hosts]
            serial = responses[0][2]
            expect({(status, found) for status, _, found in responses}, {(200, serial)})
            return serial != but and serial

        return wait(f"a new certificate for {name}", check, PATIENCE, 0.5)

    def await_bodies(self, name, *bodies):
        def check():
            expect({self.get(each, name)[1] for each in self.hosts for _ in range(8)}, set(bodies))

        eventually(check, PATIENCE, 1)

    def await_state(self, service_name, state, text=""):
        """Waits for an entry of the report with this state, and with the text in its cause or remedy."""
        def check():
            names = json.loads(self.ask("var/status?namespace=ingress")["Items"]["report"])["Names"]
            own = [each for each in names if each["Service"] == service_name]
            if not any(each["State"] == state and text in each["Cause"] + each["Remedy"] for each in own):
                raise Failure(f"{service_name} is not {state} with {text!r}: {own}")

        eventually(check, PATIENCE, 0.5)

    def store(self, path, **items):
        self.ask(f"var/{path}?namespace=ingress", {"Items": items}, "PUT")

    def running(self, job, namespace="ingress"):
        found = self.ask(f"job/{job}/allocations?namespace={namespace}")
        return sorted((each for each in found if (each["ClientStatus"], each["DesiredStatus"]) == ("running", "run")),
                      key=lambda each: (each["Name"], each["NodeName"]))

    def folder(self, allocation):
        return getattr(self, allocation["NodeName"]).data / "alloc" / allocation["ID"]

    def issuer(self):
        return eventually(lambda: self.running("certificates")[0], PATIENCE)

    def evict(self, allocation):
        """Stops an allocation of the issuer, so that the next one is placed on the other host."""
        eligibility = f"node/{allocation['NodeID']}/eligibility"
        self.ask(eligibility, {"Eligibility": "ineligible"})
        self.ask(f"allocation/{allocation['ID']}/stop?namespace=ingress", {})
        wait("its successor", lambda: self.ask(f"allocation/{allocation['ID']}?namespace=ingress")["NextAllocation"])
        self.ask(eligibility, {"Eligibility": "eligible"})

    @contextlib.contextmanager
    def held_order(self, name):
        """Renews a name, and keeps lego at the start of that order. Yields the directory of the spool."""
        shared = self.folder(self.issuer()) / "alloc"
        (shared / "hold").touch()
        self.ash.ask(f"nomad ingress renew {name}")
        wait("the order", lambda: list(shared.glob("data/*.running")), PATIENCE)
        yield shared / "data"
        (shared / "hold").unlink()

    def lose(self, machine):
        """Pulls the cable, and kills every process of the host."""
        self.hosts.remove(machine)
        for pid in sandbox.shell(f"ip link set {machine.label} down; ip netns pids {machine.label}").split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    @contextlib.contextmanager
    def load(self, name, machines):
        """Sends requests to each host, each with a new TLS handshake. None is repeated, and none may fail."""
        def send(machine):
            count = 0
            while not ended.wait(0.05):
                expect(self.get(machine, name)[0], 200)
                count += 1
            return count

        ended = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(machines)) as pool:
            counts = pool.map(send, machines)
            try:
                yield
            finally:
                ended.set()
            print(f"       all {sum(counts)} requests were answered")
