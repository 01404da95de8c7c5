"""From Nomad to nomadd and back, servers and clients, while an application serves through Connect's sidecars.

A request enters the mesh at a proxy outside the cluster, and passes `web` and `api`, each with two instances.
"""
import json
import os
import pathlib
import subprocess

from harness import eventually, expect, fetch, sandbox
from harness.consul import Consul, start_proxy_for_nomad
from harness.traffic import Traffic

from .change_over import replace
from .hosts import Host, client_role
from .region import Region

ENTRANCE = "http://127.0.0.1:7000"
APPLICATION = """import http.server, os, urllib.request
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        upstream = os.environ.get("NOMAD_UPSTREAM_ADDR_api")
        page = urllib.request.urlopen(f"http://{upstream}").read() if upstream else b"from api"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(page)
class Server(http.server.ThreadingHTTPServer):
    server_bind = http.server.socketserver.TCPServer.server_bind
Server(("127.0.0.1", 9001), Handler).serve_forever()
"""
# With -sidecar-for it would try to bind the host's address, whatever `bind_address` says.
SIDECAR = ("exec consul connect proxy -http-addr ${{meta.consul}} -service {name} -service-addr 127.0.0.1:9001 "
           "-listen 0.0.0.0:$NOMAD_PORT_connect_proxy_{name} "
           "$(test -z $NOMAD_UPSTREAM_PORT_api || echo -upstream api:$NOMAD_UPSTREAM_PORT_api)")
JOB = """job "{name}" {{
  group "{name}" {{
    count          = 2
    shutdown_delay = "5s"
    update {{ min_healthy_time = "2s" }}
    migrate {{ min_healthy_time = "2s" }}
    consul {{}}
    network {{ mode = "bridge" }}
    service {{
      name = "{name}"
      port = "9001"
      connect {{
        sidecar_service {{
          proxy {{
            {upstreams}
          }}
        }}
        sidecar_task {{
          driver = "raw_exec"
          config {{
            command = "/bin/sh"
            args    = ["-c", "{sidecar}"]
          }}
        }}
      }}
      # The default check sees only the sidecar, which starts first.
      check {{
        type     = "script"
        task     = "main"
        command  = "/bin/busybox"
        args     = ["nc", "127.0.0.1", "9001", "-e", "true"]
        interval = "2s"
        timeout  = "20s"
      }}
    }}
    task "main" {{
      driver = "raw_exec"
      config {{
        command = "/usr/bin/python3"
        args    = ["{home}/application.py"]
      }}
    }}
  }}
}}
"""
# These are only stored, since Consul's proxy exposes no paths and is no gateway.
STORED = """job "stored" {
  group "exposed" {
    count = 0
    network { mode = "bridge" }
    service {
      name = "exposed"
      port = "9001"
      connect {
        sidecar_service {}
        sidecar_task { driver = "raw_exec" }
      }
      check {
        expose   = true
        type     = "http"
        path     = "/health"
        interval = "10s"
        timeout  = "2s"
      }
    }
    task "main" {
      driver = "raw_exec"
      config { command = "/bin/true" }
    }
  }
  group "gateway" {
    count = 0
    network { mode = "bridge" }
    service {
      name = "gateway"
      connect {
        gateway {
          ingress {
            listener {
              port = 8080
              service { name = "web" }
            }
          }
        }
        sidecar_task { driver = "raw_exec" }
      }
    }
  }
}
"""


def job_files():
    upstreams = {"api": "", "web": 'upstreams {\ndestination_name = "api"\nlocal_bind_port = 8080\n}'}
    return [STORED] + [JOB.format(name=name, upstreams=block, sidecar=SIDECAR.format(name=name), home=sandbox.HOME)
                       for name, block in upstreams.items()]


class Mesh(Region):
    """One client at a time runs everything. Each has a Consul agent of its own; the first is Consul's server."""

    def __init__(self, site, consul):
        self.program, self.consuls, self.entries = consul, [], []
        super().__init__(site, [], [])
        sandbox.shell("mkdir -p /var/lib/cni && mount -t tmpfs cni /var/lib/cni")
        # The first machine brings the test's own address, at which Consul is reached.
        sandbox.add_machine("unused", "10.0.0.253")
        os.environ["PATH"] += f":{os.path.dirname(consul)}"
        pathlib.Path(sandbox.HOME, "application.py").write_text(APPLICATION)
        self.for_servers = site.common = self.start_consul()
        self.servers += [site.server(number, True, [1, 2, 3]) for number in (1, 2, 3)]
        self.add_client(True, self.for_servers)

    def intercept(self, method, path, token, body):
        if path.startswith("/v1/config"):
            self.entries.append(body)
            return 200, "true"
        return None

    def start_consul(self):
        """Returns the block of an agent that uses it."""
        ports = {name: 8000 + 10 * len(self.consuls) + offset
                 for offset, name in enumerate(["http", "grpc", "server", "serf_lan"])}
        ports |= {"dns": -1, "serf_wan": -1}
        settings = {"connect": {"enabled": True}, "client_addr": "0.0.0.0", "ports": ports}
        if self.consuls:
            settings |= {"server": False, "bootstrap": False, "retry_join": ["127.0.0.1:8003"]}
        self.consuls.append(Consul(self.program, settings, name=f"consul-{len(self.consuls)}"))
        address = start_proxy_for_nomad(self.consuls[-1], self.intercept, sandbox.ADDRESS)
        return f"""consul {{
            address = "{address}"
            grpc_address = "{sandbox.ADDRESS}:{ports["grpc"]}"
            auto_advertise = false
            server_auto_join = false
            client_auto_join = false
        }}"""

    def add_client(self, is_nomad, block):
        number = 100 + len(self.consuls)
        direct = self.consuls[-1].url.replace("http://127.0.0.1", sandbox.ADDRESS)
        more = f'cni_path = "/usr/lib/cni"\ncpu_total_compute = 4000\nmeta {{ consul = {json.dumps(direct)} }}'
        self.site.common = block
        self.clients.append(Host(self.site, number, is_nomad, client_role(number, self.servers, more)))
        self.site.common = self.for_servers

    def begin(self):
        self.form()
        for text in job_files():
            eventually(lambda: self.command("job run -detach -", text))
        self.await_application()
        subprocess.Popen([self.program, "connect", "proxy", "-http-addr", self.consuls[0].url, "-service", "entrance",
                          "-upstream", "web:7000"], **sandbox.log("entrance"))
        eventually(lambda: expect(fetch(ENTRANCE), "from api"))

    def await_application(self):
        """Waits until all instances are healthy, and are on the newest client."""
        def check(name):
            found = self.consuls[0].ask(f"health/connect/{name}?passing")
            expect([each["Service"]["Address"] for each in found], [self.clients[-1].address] * 2)
            expect(self.ask(f"job/{name}/deployment")["Status"], "successful")

        for name in ("api", "web"):
            eventually(lambda: check(name), 300, 1)

    def run_files_again(self):
        before = len(self.entries)
        for text in job_files():
            self.command("job run -detach -", text)
        expect([self.ask(f"job/{name}")["Version"] for name in ("stored", "api", "web")], [0, 0, 0])
        expect([(each["Kind"], each["Listeners"]) for each in self.entries[before:]],
               [("ingress-gateway", [{"Port": 8080, "Protocol": "tcp", "Services": [{"Name": "web"}]}])])

    def replace_client(self, is_nomad):
        old = self.clients[0]
        self.add_client(is_nomad, self.start_consul())
        new = self.clients[-1]
        eventually(lambda: expect(self.ask(f"node/{self.node(new)}")["Attributes"].get("consul.connect"), "true"))
        self.command(f"node drain -enable -yes -detach {self.node(old)}")
        self.await_application()
        eventually(lambda: expect({each["NodeName"] for each in self.running()}, {new.name}))
        eventually(lambda: expect(self.consuls[-2].ask("agent/services"), {}))
        self.clients.pop(0).kill()


def serving(step, *arguments):
    with Traffic(ENTRANCE, pause=0.05) as traffic:
        step(*arguments)
        eventually(lambda: expect(traffic.count > 10, True))
    print(f"{len(traffic.failures)} of {traffic.count} requests were lost")
    expect(traffic.failures, [])


def run(site, consul):
    mesh = Mesh(site, consul)
    if not site.check("the application runs on Nomad", mesh.begin):
        return
    for is_nomad, name in ((False, "nomadd"), (True, "Nomad")):
        site.check(f"servers to {name}: no request is lost", serving, replace, mesh, is_nomad)
        site.check(f"on {name}: the same files change nothing", serving, mesh.run_files_again)
        site.check(f"client to {name}: no request is lost", serving, mesh.replace_client, is_nomad)
