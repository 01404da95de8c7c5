"""A server and a client with ACLs, on a host whose own name server knows a few outside names."""
import pathlib
import socketserver
import struct
import subprocess
import threading

from harness import eventually, expect, sandbox, shell, wait
from jobs.workloads.machine import Host, Machine

NODE, UPSTREAM, OUTSIDE = "10.77.0.11", "10.77.0.53", "192.0.2.7"


def dig(name, kind="A", *options, server="127.0.0.1", port=4653):
    """Returns the status, the sorted data of the answers, and whether there is a SOA record."""
    text = subprocess.run(["dig", f"@{server}", "-p", str(port), name, kind, *options], stdout=subprocess.PIPE,
                          text=True).stdout
    lines = text.partition("ANSWER SECTION:\n")[2].partition("\n\n")[0].splitlines()
    status = text.partition("status: ")[2].partition(",")[0]
    return status, sorted(" ".join(line.split()[4:]) for line in lines), "\tSOA\t" in text


def start_upstream():
    """Returns the list in which the questions to the host's name server collect."""
    questions = []

    def respond(query):
        question = query[12:query.index(0, 12) + 5]
        questions.append(question)
        exists = question.startswith((b"\7example\3org\0", b"\3nas\3lan\0"))
        count = int(exists and question[-3] == 1)
        record = struct.pack("!3HIH4B", 0xC00C, 1, 1, 0, 4, *map(int, OUTSIDE.split(".")))
        return query[:2] + struct.pack("!5H", 0x8180 if exists else 0x8183, 1, count, 0, 0) + question + record * count

    class Datagram(socketserver.DatagramRequestHandler):
        def handle(self):
            self.wfile.write(respond(self.rfile.read()))

    class Stream(socketserver.StreamRequestHandler):
        def handle(self):
            response = respond(self.rfile.read(int.from_bytes(self.rfile.read(2), "big")))
            self.wfile.write(struct.pack("!H", len(response)) + response)

    pathlib.Path(sandbox.HOME, "resolv.conf").write_text(f"nameserver {UPSTREAM}\nsearch lan\n")
    shell(f"ip address add {UPSTREAM}/32 dev lo && mount --bind {sandbox.HOME}/resolv.conf /etc/resolv.conf")
    for server in (socketserver.UDPServer((UPSTREAM, 53), Datagram), socketserver.TCPServer((UPSTREAM, 53), Stream)):
        threading.Thread(target=server.serve_forever, daemon=True).start()
    return questions


class Site:
    """`settings` go into the `client` block, and `more` beside it. `server` is the words that start the server."""

    def __init__(self, options, settings, more="", has_engine=False, server=None):
        self.command = f"{options.bin}/nomad"
        self.questions = start_upstream()
        self.machine = Machine([f"{options.bin}/nomadd"], has_engine, options.engine)
        acl = "acl { enabled = true }\n"
        self.server = Host(self.machine, "server", 1, acl + "server {\nenabled = true\nbootstrap_expect = 1\n}",
                           program=server)
        self.server.token = eventually(lambda: self.server.ask("acl/bootstrap", method="POST"))["SecretID"]
        self.server.ask("namespace/shop", {"Name": "shop"})
        self.client = Host(self.machine, "one", 11, f"""{acl}
            client {{
              enabled = true
              servers = ["10.77.0.1"]
              network_interface = "one"
              cpu_total_compute = 10000
              memory_total_mb = 20000
              {settings}
            }}
            plugin "raw_exec" {{ config {{ enabled = true }} }}
            plugin "docker" {{ config {{ volumes {{ enabled = true }} }} }}
            {more}""", Machine.unit_rights())
        wait("the client", lambda: self.server.ask("nodes")[0]["Status"] == "ready")

    def submit(self, name, group, namespace="default"):
        """Runs a job with one group, and returns what the CLI prints."""
        text = f'job "{name}" {{\nnamespace = "{namespace}"\ngroup "main" {{\n{group}\n}}\n}}\n'
        return self.server.run(self.command, ["job", "run", "-detach", "-"], text)

    def allocations(self, name, count=1, namespace="default"):
        """The IDs of a job's allocations, once they run."""
        def look():
            found = self.server.ask(f"job/{name}/allocations?namespace={namespace}")
            expect([each["ClientStatus"] for each in found], ["running"] * count)
            return [each["ID"] for each in found]
        return eventually(look, 180)

    def register(self, name, services, namespace="default"):
        """Runs a job that does nothing but have these `service` blocks."""
        self.submit(name, "".join(services) + task("raw_exec"), namespace)
        return self.allocations(name, namespace=namespace)[0]


def task(driver, config="", more="", script="exec sleep 9999"):
    image = 'image = "busybox:1"' if driver == "docker" else ""
    return f"""
        task "main" {{
          driver = "{driver}"
          config {{
            {image}
            command = "/bin/sh"
            args = ["-c", "{script}"]
            {config}
          }}
          {more}
        }}\n"""


def service(name, address, more=""):
    return f'service {{\nname = "{name}"\naddress = "{address}"\n{more}\n}}\n'
