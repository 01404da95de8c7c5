"""Beside the real Consul and Nomad, and on hosts that `nomadd init` has set up."""
import concurrent.futures
import json
import socket

from harness import Steps, eventually, expect, expect_in, host, request, sandbox, shell, wait
from harness.consul import Consul

from .site import NODE, OUTSIDE, UPSTREAM, Site, dig, service, task

CATALOG = "http://127.0.0.1:8500/v1/"
# The name, address, tags and health of each instance.
INSTANCES = [("db", "10.1.0.1", ["Main", "v1.2"], True), ("db", "10.1.0.2", ["spare"], True),
             ("db", "10.1.0.3", ["ill"], False), ("Six", "fd00::6", [], True), ("far", "example.org", [], True),
             *[("many", f"10.3.0.{number}", [], True) for number in range(1, 101)]]
QUESTIONS = [
    "db.service.consul A", "DB.Service.Consul A", "db.service.consul SRV", "db.service.consul AAAA",
    "db.service.consul ANY", "db.service.consul MX", "db.service.consul A +tcp", "db.service.consul A +noedns",
    "main.db.service.consul A", "v1.2.db.service.consul A", "ill.db.service.consul A", "no.db.service.consul A",
    "db.service.dc1.consul A", "db.service.dc9.consul A", "_db._tcp.service.consul SRV", "_db._udp.service.consul SRV",
    "_db._spare.service.consul SRV", "_db._tcp.consul SRV", "six.service.consul AAAA", "six.service.consul A",
    "six.service.consul SRV", "far.service.consul A", "far.service.consul SRV", "many.service.consul A +tcp",
    "many.service.consul SRV +tcp", "absent.service.consul A", "one.node.consul A", "one.node.dc1.consul A",
    "absent.node.consul A", "0a010001.addr.dc1.consul A", "example.org A", "example.org A +tcp", "absent.org A"]
PATHS = [
    "catalog/services", "catalog/datacenters", "catalog/nodes", "catalog/service/db", "catalog/service/db?tag=spare",
    "catalog/service/absent", "health/service/db", "health/service/DB?passing", "health/service/db?passing=false",
    "health/service/db?tag=main&tag=v1.2", "health/service/db?tag=main&tag=spare", "health/service/six?stale&dc=dc1",
    "health/service/absent", "health/checks/db", "health/state/critical", "health/service/db?dc=dc9", "health/service/",
    "health/service/db?passing=maybe", "catalog/services?index=x", "catalog/services?wait=x"]
# These differ between any two clusters, are Consul's own bookkeeping, or are the agents' own services.
UNCOMPARED = {"ID", "CreateIndex", "ModifyIndex", "TaggedAddresses", "ServiceTaggedAddresses", "NodeMeta", "Output",
              "Type", "consul-network-segment", "consul", "nomad", "nomad-client"}

PARTS = Steps()


def comparable(value):
    if isinstance(value, dict):
        return {key: comparable(value[key]) for key in sorted(value) if key not in UNCOMPARED}
    return sorted(map(comparable, value), key=str) if isinstance(value, list) else value


def ask(url):
    status, _, body = request(url)
    return status, comparable(json.loads(body)) if status == 200 else None


@PARTS.add
def compared(options):
    """The same DNS queries and HTTP requests get the same responses from Consul 1.7.3"""
    site = Site(options, "consul_catalog { listen_on_node_address = true }")
    # The first node of a cluster gets its signed identity only after a minute.
    eventually(lambda: expect(dig("db.service.consul")[0], "NXDOMAIN"), 40)
    consul = Consul(options.consul, {"ports": {"http": 8501}, "bind_addr": NODE, "recursors": [UPSTREAM]})
    check = 'check {\ntype = "tcp"\ninterval = "1s"\ntimeout = "1s"\n}'
    ports = "".join(f'port "p{number}" {{}}\n' for number in range(len(INSTANCES)))
    site.register("all", [f"network {{\n{ports}}}\n"] + [
        service(name, address, f'port = "p{number}"\ntags = {json.dumps(tags)}\n{"" if passes else check}')
        for number, (name, address, tags, passes) in enumerate(INSTANCES)])
    site.register("hidden", [service("db", "10.2.0.1"), service("cart", "10.2.0.2")], "shop")
    eventually(lambda: expect(len(site.server.ask("job/all/services")), len(INSTANCES)))
    for each in site.server.ask("job/all/services"):
        consul.ask("agent/service/register", {key: each[key] for key in ("ID", "Address", "Port", "Tags")} | {
            "Name": each["ServiceName"], "Meta": {"external-source": "nomad"},
            "Check": {"TTL": "1h", "Status": "critical" if "ill" in each["Tags"] else "passing"}})
    for words in map(str.split, QUESTIONS):
        eventually(lambda: expect((words, dig(*words)), (words, dig(*words, port=8600))))
    for path in PATHS:
        eventually(lambda: expect((path, ask(CATALOG + path)), (path, ask(f"{consul.url}/v1/{path}"))), 30)
    print(f"{len(QUESTIONS)} DNS queries and {len(PATHS)} HTTP requests were answered alike")
    template = """template {
      destination = "local/count"
      data = "{{ len (service `db`) }} {{ len (nomadService `db`) }}"
      change_mode = "noop"
    }"""
    site.submit("reader", task("raw_exec", more=template))
    expect((site.client.data / "alloc" / site.allocations("reader")[0] / "main/local/count").read_text(), "2 3")
    # The response is truncated, so dig asks again over TCP.
    expect(len(dig("many.service.consul")[1]), 100)
    index = request(CATALOG + "catalog/services")[1]["X-Consul-Index"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        blocked = pool.submit(request, f"{CATALOG}catalog/services?index={index}", timeout=120)
        expect(concurrent.futures.wait([blocked], 1).done, set())
        site.register("new", [service("new", "10.1.0.9")])
        expect_in(json.loads(blocked.result()[2]), "new")
    expect(request(f"http://{NODE}:8500/v1/catalog/services")[0], 200)
    stranger = " ".join(sandbox.add_machine("stranger", "10.0.0.1"))
    shell(f"{stranger} ip route add default via {sandbox.ADDRESS}")
    expect_in(shell(f"{stranger} curl -s --noproxy '*' {NODE}:8500/v1/catalog/services"), "consul_catalog.allow")


@PARTS.add
def beside_consul(options):
    """A real Consul keeps its names and its port, the agent does not take itself for one, and port 53 may be taken"""
    holder = socket.socket(type=socket.SOCK_DGRAM)
    holder.bind(("127.0.0.153", 53))
    site = Site(options, "task_dns = true\nconsul_catalog {}", 'consul { address = "127.0.0.1:8500" }')
    consul = Consul(options.consul)
    consul.ask("agent/service/register", {"Name": "vault", "Address": "10.4.0.1"})
    for transport in ("+notcp", "+tcp"):
        eventually(lambda: expect(dig("vault.service.consul", "A", transport)[1], ["10.4.0.1"]))
    expect(dig("example.org")[1], [OUTSIDE])
    expect_in(site.client.log.read_text(), "consul_catalog has no effect", "task_dns = false")
    site.submit("user", task("exec"))
    expect_in(str(site.server.ask(f"allocation/{site.allocations('user')[0]}")), "cannot look up services by name")
    consul.kill()
    # A job with Consul's DNS port would answer for every name in its domain.
    site.submit("rival", 'network {\nmode = "bridge"\nport "dns" { static = 8600 }\n}' + task("exec"), "shop")
    eventually(lambda: expect_in(str(site.server.ask("allocations?namespace=shop")), "is held by the DNS server"))
    site.server.ask("job/rival?namespace=shop", method="DELETE")
    wait("its end", lambda: site.server.ask("allocations?namespace=shop")[0]["ClientStatus"] != "pending")
    for agent in (site.client, site.server):
        agent.kill()
        agent.log.unlink()
        agent.settings = agent.settings.replace("acl { enabled = true }", "").partition("consul { address")[0]
    site.server.start()
    wait("the leader", lambda: site.server.ask("jobs"))
    site.client.start()
    site.register("own", [service("db", "10.1.0.1")])
    eventually(lambda: expect(dig("db.service.consul", server=NODE)[1], ["10.1.0.1"]))
    expect_in(ask(CATALOG + "catalog/services")[1], "db")
    expect([line for line in site.client.log.read_text().splitlines() if "Consul" in line], [])


@PARTS.add
def nomad_servers(options):
    """DNS and the catalog follow a server of Nomad 1.11.3"""
    site = Site(options, "consul_catalog {}", server=["env", "-u", "AWS_CA_BUNDLE", options.nomad, "agent"])
    eventually(lambda: expect(dig("db.service.consul")[0], "NXDOMAIN"))
    site.register("own", [service("db", "10.1.0.1")])
    eventually(lambda: expect(dig("db.service.consul")[1], ["10.1.0.1"]), 15)
    site.register("other", [service("db", "10.2.0.1", 'provider = "nomad"')], "shop")
    eventually(lambda: expect(dig("db.service.shop.nomad")[1], ["10.2.0.1"]), 15)
    expect([each["Service"]["Address"] for each in ask(CATALOG + "health/service/db")[1]], ["10.1.0.1"])
    site.server.ask("job/other?namespace=shop", method="DELETE")
    eventually(lambda: expect(dig("db.service.shop.nomad")[0], "NXDOMAIN"), 15)


@PARTS.add
def init(options):
    """After `init` and `join`, DNS for tasks is on, the catalog is off, and `job run` names its setting"""
    host.prepare(options.bin)
    cluster = host.form(servers=1, clients=1)
    server, client = cluster.servers[0], cluster.clients[0]
    group = service("db", "10.1.0.1") + task("raw_exec", more='env { OPTION = "--providers.consulCatalog=true" }')
    (server.root / "job.hcl").write_text(f'job "db" {{\ngroup "main" {{\n{group}}}\n}}\n')
    expect_in(server.run("nomad job run -detach job.hcl"), "consul_catalog {}")
    wait("the name", lambda: client.run("dig +short @127.0.0.153 db.service.consul").strip() == "10.1.0.1")
    expect(":8500 " in client.run("ss -ltn"), False)
