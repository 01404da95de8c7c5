"""Hosts with the ingress, applications that are written as text, and a visitor who loads a page with its script."""
import pathlib
import re
import ssl
import threading

from guides.tutorial import world
from harness import Failure, acme, eventually, expect, sandbox
from harness.host import Host
from harness.images import Image, start_docker

# Each version serves a page, and only the script that this page names.
SERVER = """mkdir -p /www; cd /www; echo ok >health; echo "// $EDITION" >app-$EDITION.js
echo "<script src=/app-$EDITION.js></script>" >index.html
trap exit TERM; httpd -f -p ${BIND:-8000} & wait
"""


class Site:
    def __init__(self, options, count, images=(), flags=""):
        pathlib.Path("/etc/resolv.conf").unlink(missing_ok=True)
        pathlib.Path("/etc/resolv.conf").write_text(f"nameserver {sandbox.ADDRESS}\n")
        acme.install_cli(options.bin)
        self.hosts = hosts = [Host(f"host{number + 1}") for number in range(count)]
        self.host = hosts[0]
        for host in hosts:
            (host.config / "size.hcl").write_text("client {\n  cpu_total_compute = 8000\n  memory_total_mb = 4000\n}\n")
            host.run(f"ip route add default via {sandbox.ADDRESS}")
        ingress = acme.images(options.traefik)
        start_docker(hosts, [Image("site:1").add_text("/serve", SERVER), *ingress, *images], flags)
        pebble = world.start_ca(hosts)
        self.host.run("nomadd init --client")
        for host in hosts[1:]:
            host.join(eventually(lambda: self.host.token("client")))
        self.host.await_cluster(hosts[:1], hosts)
        self.host.run(f"nomad ingress init -email you@example.com -domain example.com {pebble.options}")
        self.context = ssl.create_default_context(cafile=world.TRUST_STORE)

    def write(self, name, services, rest=""):
        (self.host.root / name).mkdir(exist_ok=True)
        (self.host.root / name / "compose.yaml").write_text(f"name: {name}\nservices:\n{services}\n{rest}\n")

    def run(self, command, status=0):
        output = self.host.run(command, status)
        print(f"$ {command}\n{output}")
        return output

    def deploy(self, name, services, rest="", status=0, options=""):
        self.write(name, services, rest)
        return self.run(f"cd {name}; nomad deploy {options}", status)

    def remove(self, name, has_data=True):
        self.run(f"echo {name if has_data else 'y'} | nomad job remove {name}")

    def running(self, job, group):
        return {each["ID"] for each in self.host.api(f"/v1/job/{job}/allocations")
                if (each["TaskGroup"], each["DesiredStatus"], each["ClientStatus"]) == (group, "run", "running")}

    def edition(self, host):
        page, _ = world.get(self.context, host.address, "/")
        return re.search(r"app-(\w+)\.js", page.decode())[1]

    def serves(self, edition):
        """Asks once, since a command that has ended with 0 must not be ahead of the ingress."""
        expect([self.edition(host) for host in self.hosts for _ in range(4)], [edition] * 4 * len(self.hosts))

    def await_certificate(self):
        eventually(lambda: [self.edition(host) for host in self.hosts], 120, 0.5)


class Visitor:
    """Loads the page and its script from the first host while it is entered. No request is repeated."""

    def __init__(self, site):
        self.site, self.views, self.failures, self.editions, self.lost_scripts = site, 0, [], [], 0
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.keep_visiting, daemon=True)

    def keep_visiting(self):
        while not self.ended.wait(0.1):
            self.views += 1
            try:
                edition = self.site.edition(self.site.host)
            except Failure as failure:
                self.failures.append(str(failure))
                continue
            if self.editions[-1:] != [edition]:
                self.editions.append(edition)
            try:
                world.get(self.site.context, self.site.host.address, f"/app-{edition}.js")
            except Failure:
                self.lost_scripts += 1

    def saw(self, *editions):
        """Each switch may fall between one page and its script."""
        expect((self.failures, self.editions), ([], list(editions)))
        expect(max(self.lost_scripts, len(editions) - 1), len(editions) - 1)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.thread.join()
