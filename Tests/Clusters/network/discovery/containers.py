"""What tasks see."""
import json
import os
import pathlib
import signal
import socket

from harness import Steps, eventually, expect, expect_in, fetch, peers, processes, sandbox, shell, wait

from .site import NODE, OUTSIDE, Site, dig, service, task

BRIDGE = 'network { mode = "bridge" }'

PARTS = Steps()


def names(options):
    """glibc and musl find services and outside names from every kind of network, also while agents are down"""
    site = Site(options, "task_dns = true", has_engine=True)
    source = pathlib.Path(__file__).with_name("lookup.c")
    shell(f"cd {sandbox.HOME} && musl-gcc -static -o musl {source} && gcc -static -o glibc {source} 2>&1")
    # As with ufw, the host accepts nothing from its bridges.
    shell("iptables -A INPUT -s 172.16.0.0/12 -d 172.16.0.0/12 -j DROP")
    site.register("own", [service("db", "10.1.0.1")])
    site.register("rival", [service("db", "10.2.0.1"), service("org", "10.2.0.2", 'tags = ["example", "absent"]'),
                            service("nomad", "10.2.0.3"), service("cart", "10.2.0.4")], "shop")
    groups = {"plain": task("docker"), "group": BRIDGE + task("docker"), "exec": BRIDGE + task("exec"),
              "host": task("docker", 'network_mode = "host"'), "shop": task("docker")}
    for number, (name, group) in enumerate(groups.items()):
        site.submit(name, group.replace("9999", f"700{number}"), "shop" if name == "shop" else "default")
    tasks = {}
    for number, name in enumerate(groups):
        tasks[name] = wait(name, lambda: [pid for pid, line in processes().items() if line == f"sleep 700{number} "],
                           180)[0]
        shell(f"cp {sandbox.HOME}/musl {sandbox.HOME}/glibc /proc/{tasks[name]}/root/local")

    def look_up(name, library, wanted):
        found = shell(f"nsenter -t {tasks[name]} -m -n -r /local/{library} {' '.join(wanted)}").split()
        expect((name, library, dict(zip(wanted, found))), (name, library, wanted))

    def check():
        for name in groups:
            for library in ("glibc", "musl"):
                look_up(name, library, {
                    "db": "10.2.0.1" if name == "shop" else "10.1.0.1", "cart": "10.2.0.4" if name == "shop" else "-",
                    "db.service.consul": "10.1.0.1", "db.service.nomad": "10.1.0.1", "cart.service.consul": "-",
                    "db.service.shop.nomad": "10.2.0.1", "nomad.service.consul": "10.77.0.1", "nomad": "-",
                    "example.org": OUTSIDE, "absent.org": "-", "nas": OUTSIDE})

    eventually(check)
    # A firewall that is switched on later lacks the client's rules.
    shell("iptables -F INPUT && iptables -A INPUT -s 172.16.0.0/12 -d 172.16.0.0/12 -j DROP")
    eventually(lambda: expect(shell("iptables -S INPUT").count("--dport 53"), 4), pause=1)
    expect([each for each in site.questions if b"\7service" in each or b"task-search" in each], [])
    # BusyBox parses resolv.conf by itself.
    nslookup = f"nsenter -t {tasks['plain']} -m -n -r /bin/busybox nslookup -type=a example.org 2>&1 || true"
    eventually(lambda: expect_in(shell(nslookup), OUTSIDE))
    wait("the saved catalog", lambda: b"10.2.0.4" in (site.client.data / "client/tasks/discovery").read_bytes())
    site.server.kill()
    check()
    sockets = udp_sockets()
    site.client.kill()
    check()
    expect_in(pathlib.Path(f"/proc/{standby()}/status").read_text(), "Uid:\t65533\t65533\t65533")
    site.client.start()
    wait("the client", lambda: site.client.request("/v1/agent/health"))
    check()
    # The ports were never closed, so no lookup can have been refused.
    expect(udp_sockets(), sockets)
    standby()
    site.client.kill()
    look_up("plain", "glibc", {"example.org": OUTSIDE})
    expect(udp_sockets(), sockets)


@PARTS.add
def taken_port(options):
    """A standby whose TCP port is taken answers over UDP, and the next agent logs that"""
    site, address = Site(options, "task_dns = true"), "127.0.0.153"
    site.submit("plain", task("exec"))
    site.allocations("plain")
    wait("the saved state", lambda: list(site.client.data.glob("client/**/discovery")))
    process = int(standby())
    os.kill(process, signal.SIGSTOP)
    site.client.kill()
    with eventually(lambda: socket.create_server((address, 53))):
        os.kill(process, signal.SIGCONT)
        eventually(lambda: expect(dig("example.org", server=address, port=53)[1], [OUTSIDE]))
    site.client.start()
    eventually(lambda: expect_in(site.client.log.read_text(), f"answered only over UDP at {address}:53"))


def standby():
    """The PID of the only standby. That of the previous agent may take a moment to exit."""
    def find():
        found = [pid for pid, line in processes().items() if " dns-standby " in line]
        expect(len(found), 1)
        return found[0]

    return eventually(find)


def udp_sockets():
    """The inodes of the UDP sockets on port 53."""
    rows = map(str.split, pathlib.Path("/proc/net/udp").read_text().splitlines())
    return {row[9] for row in rows if row[1].endswith(":0035")}


def tool(name, arguments, config, more=""):
    """A container that runs a real program, which is mounted so that the engine need not copy it."""
    volumes = [f"{peers.path(name)}:/bin/{name}:ro", "/usr/lib:/lib:ro", "/usr/lib64:/lib64:ro"]
    return task("docker", f"volumes = {json.dumps(volumes)}\n{config}", more, f"exec {name} {arguments}")


def traefik(port, option):
    return tool("traefik", f"--entrypoints.web.address=:{port} --providers.consulcatalog.exposedByDefault=false "
                + " ".join(f"--providers.consulcatalog.{each}" for each in option.split()), 'network_mode = "host"')


DATABASE = """
    network {
      port "db" { static = 5432 }
    }
    service {
      name = "db"
      port = "db"
    }""" + task("docker", 'ports = ["db"]', script="echo rows >/local/index.html; exec httpd -f -p 5432 -h /local")
APPLICATION = """
    count = 2
    network {
      mode = "bridge"
      port "http" { to = 80 }
    }
    service {
      name = "app"
      port = "http"
      tags = ["traefik.enable=true", "traefik.http.routers.app.rule=Host(`app.example`)"]
      meta { team = "blue" }
      check {
        type = "http"
        path = "/health"
        interval = "1s"
        timeout = "5s"
      }
    }""" + task("docker", more='env { DATABASE = "http://db.service.consul:5432" }', script=(
    "cd /local; until wget -O index.html $DATABASE; do sleep 1; done; echo $NOMAD_ALLOC_ID >>index.html; "
    "touch health metrics; exec httpd -f"))
PROMETHEUS = """
    template {
      destination = "local/prometheus.yml"
      data = <<END
scrape_configs:
  - job_name: services
    scrape_interval: 2s
    consul_sd_configs: [{server: "consul.service.consul:8500", services: [app], refresh_interval: 1s}]
    relabel_configs: [{source_labels: [__meta_consul_service_metadata_team], target_label: team}]
END
    }"""


@PARTS.add
def repository(options):
    """Traefik, Prometheus and an application that were written for Consul run without it"""
    site = Site(options, "task_dns = true\nconsul_catalog {}", has_engine=True)
    jobs = {
        "db": DATABASE, "app": APPLICATION, "polling": traefik(8001, "refreshInterval=1s"),
        "watching": traefik(8002, "watch=true refreshInterval=1h"),
        "prometheus": 'network {\nport "http" { static = 9090 }\n}' + tool(
            "prometheus", "--config.file=/local/prometheus.yml", 'ports = ["http"]', PROMETHEUS)}
    for name, group in jobs.items():
        expect([line for line in site.submit(name, group).splitlines() if '* task "main"' in line], [])
    instances = site.allocations("app", 2)

    def check(healthy):
        for port in (8001, 8002):
            expect({fetch(f"http://{NODE}:{port}", headers={"Host": "app.example"}) for _ in range(10)},
                   {f"rows\n{each}\n" for each in healthy})
        targets = json.loads(fetch(f"http://{NODE}:9090/api/v1/targets"))["data"]["activeTargets"]
        expect([(each["health"], each["labels"]["team"]) for each in targets], [("up", "blue")] * len(healthy))

    eventually(lambda: check(instances), 180)
    health = site.client.data / "alloc" / instances[0] / "main/local/health"
    health.unlink()
    eventually(lambda: check(instances[1:]))
    health.touch()
    eventually(lambda: check(instances))
    expect("nomadd serves" in site.client.log.read_text(), False)
    expect_in(site.submit("user", task("raw_exec", more='env { URL = "http://app:80/" }')), "has a dynamic port")
    site.submit("connect", traefik(8003, "connectAware=true"))
    eventually(lambda: expect_in(site.client.log.read_text(), "connectAware"))
