"""A year in an hour: hosts with systemd and the real DRBD suffer one accident after another, and nobody types anything.

    ACCIDENTS=30 pytest-3 -s Tests/Clusters/data/mirrors/year.py

SEED repeats a run, and KINDS names the accidents. The guests have no Docker, so HAProxy stands in for the ingress's
proxy. The visitor knows only the floating address.
"""
import concurrent.futures
import os
import random
import threading
import time
import types

from harness import eventually, expect, marks, sandbox, wait
from harness.guest import ServedGuest
from harness.steps import passed
from network.private.site import install

from .site import JOB, Site, await_write

FLOATING = types.SimpleNamespace(address="10.0.0.200")
PROXY_PORT = 80
USER_DATA = """cat >/etc/nomadd.d/agent.hcl <<'END'
server {{
  enabled          = true
  bootstrap_expect = 3
  retry_join       = [{addresses}]
}}
client {{ enabled = true }}
private_network = "off"
END
echo {secret} | install -m 600 /dev/stdin /etc/nomadd.d/cluster.secret
systemctl enable --now nomadd; sync"""
SERVICE = """network {
      port "db" { static = 5432 }
    }
    service {
      name     = "db"
      port     = "db"
      provider = "nomad"
    }
    task "db" {"""
INGRESS = f"""job "ingress" {{
  namespace = "ingress"
  type      = "system"
  group "proxy" {{
    network {{
      port "web" {{ static = {PROXY_PORT} }}
    }}
    service {{
      name     = "ingress"
      port     = "web"
      provider = "nomad"
    }}
    task "proxy" {{
      driver = "raw_exec"
      config {{
        command = "/usr/sbin/haproxy"
        args    = ["-f", "local/proxy.cfg"]
      }}
      template {{
        destination = "local/proxy.cfg"
        data        = <<-EOT
          global
            maxconn 50
          resolvers cluster
            nameserver own 127.0.0.1:4653
            timeout resolve 200ms
          listen db
            bind :{PROXY_PORT}
            timeout connect 500ms
            timeout client 10s
            timeout server 10s
            retries 0
            server db db.service.nomad:5432 resolvers cluster init-addr none
        EOT
      }}
    }}
  }}
}}
"""


class Year(Site):
    def __init__(self):
        super().__init__(ServedGuest)

    def form(self):
        addresses = ", ".join(f'"{host.address}"' for host in self.hosts)
        self.user_data = USER_DATA.format(addresses=addresses, secret=self.hosts[0].run("nomadd secret").strip())
        for host in self.hosts:
            host.run(self.user_data)

    def start_application(self):
        self.run_job(JOB.replace('task "db" {', SERVICE))
        self.nomad("namespace apply ingress")
        self.run_job(INGRESS)
        self.nomad(f"var put -namespace ingress settings floating_ip={FLOATING.address}")
        threading.Thread(target=self.write, args=(FLOATING, PROXY_PORT), daemon=True).start()

    def holder(self):
        holders = [each for each in self.running() if f" {FLOATING.address}/" in each.run("ip -o address")]
        expect(len(holders), 1)
        return holders[0]

    def settle(self):
        """Waits until the next accident would be the only one. A replaced mirror is given up after ten minutes."""
        def check():
            self.asked().await_cluster(self.hosts, self.hosts)
            expect("its volumes are mirrored" in self.asked().attempt("nomad status")[1], True)
            expect(len(self.asked().api("/v1/service/ingress?namespace=ingress")), 3)
            self.holder()

        eventually(check, 900, 2)
        self.check()

    def reboot(self, host):
        """Returns the seconds that the shutdown has taken."""
        start = time.monotonic()
        host.run("(sleep 0.5; systemctl poweroff) >/dev/null 2>&1 &")
        wait("the end of the shutdown", lambda: host.kernel.poll() is not None, 90)
        seconds = time.monotonic() - start
        host.kernel = None
        await_write(self.acknowledged)
        self.boot(host)
        return f"the shutdown took {seconds:.0f} s"

    def power(self, host):
        host.power_off()
        await_write(self.acknowledged)
        self.boot(host)

    def drain(self, host):
        host.run("nomad node drain -self -enable -yes")
        host.run("nomad node drain -self -disable -yes")

    def replace(self, host):
        host.power_off()
        self.hosts[self.hosts.index(host)] = new = ServedGuest(f"host{ServedGuest.count + 1}")
        self.boot(new)
        new.run(self.user_data)

    def upgrade(self, _):
        def install_package(host):
            host.run(f"{sandbox.ROOT}/deploy/package/package-hook installed")
            return host.run("systemctl show nomadd -p ActiveExitTimestamp -p ActiveEnterTimestamp --timestamp=unix")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            spans = sorted(sorted(int(line.partition("@")[2]) for line in text.split())
                           for text in pool.map(install_package, self.hosts))
        expect((spans, all(earlier[1] <= later[0] for earlier, later in zip(spans, spans[1:]))), (spans, True))

    def boot(self, host):
        host.power_on()
        host.await_boot()


def live(kinds, count):
    seed = int(os.environ.get("SEED", random.randrange(10**6)))
    print(f"SEED={seed}")
    chance, kinds = random.Random(seed), os.environ.get("KINDS", kinds).split()
    with Year() as site:
        site.nomad("volume mirror shop")
        site.settle()
        for number in range(count):
            # Every kind comes up before one is repeated.
            if number % len(kinds) == 0:
                chance.shuffle(kinds)
            kind, pair = kinds[number % len(kinds)], site.pair()
            victim = chance.choice([pair[0], *site.hosts])
            leads = victim.address in site.asked().api("/v1/status/leader")
            roles = {"primary": victim is pair[0], "mirror": victim is pair[1], "address": victim is site.holder(),
                     "leader": leads}
            notes, failures = [], site.failures
            seconds = site.outage(lambda: notes.append(getattr(site, kind)(victim)))
            site.settle()
            passed(f"{kind}: {victim.name} ({', '.join(role for role in roles if roles[role]) or 'no role'})",
                   ", ".join(filter(None, [f"{seconds:.1f} s without a write", f"{site.failures - failures} failed",
                                           *notes, f"{len(site.acknowledged)} writes are all there"])))


@marks.root
@marks.measures
@marks.peers("haproxy")
@marks.lasts(10)
def test_a_year(package, options):
    install(options.haproxy)
    count = int(os.environ.get("ACCIDENTS", 3))
    live("reboot power upgrade" + (" drain replace reboot power" if count > 3 else ""), count)
