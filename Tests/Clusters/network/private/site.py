"""Hosts that `init` and `join` have set up, with one task of each kind on each, and a neighbour who has no key."""
import json

from harness import eventually, expect, sandbox
from harness.host import Host
from harness.images import Image, start_docker

RANGE = "10.92.0.0/14"
PAGE = "a-page-that-only-the-cluster-may-read"
SERVE = f"mkdir -p local/www && echo {PAGE} $NOMAD_JOB_NAME >local/www/index.html && busybox httpd -h local/www"
GROUP = """  group "{name}" {{
    network {{
      {mode}
      port "http" {{
        {port}
      }}
    }}
    service {{
      name     = "{name}"
      port     = "http"
      provider = "nomad"
    }}
    task "{name}" {{
      driver       = "{driver}"
      kill_timeout = "1s"
      config {{
        {image}
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
    }}
  }}
"""


def group(name, port="to = 5432", mode="", driver="docker", script=f"{SERVE} -fp 5432"):
    image = 'image = "busybox:1"\nports = ["http"]' if driver == "docker" else ""
    return GROUP.format(name=name, port=port, mode=mode, driver=driver, image=image, script=script)


# The last also listens on a port that its job does not name.
GROUPS = {
    "plain": group("plain"),
    "bridged": group("bridged", mode='mode = "bridge"'),
    "process": group("process", "static = 7000", driver="raw_exec", script=f"{SERVE} -fp 7001 & {SERVE} -fp 7000"),
}


def behind_nat(name):
    """A host at 192.168.1.2, behind a router of its own that lets nothing in."""
    router, host = Host(f"{name}-nat"), Host(name)
    host.address = "192.168.1.2"
    sandbox.shell(f"ip link set {host.label} netns {router.label}")
    router.run(f"""ip address add 192.168.1.1/24 dev {host.label} && ip link set {host.label} up
        sysctl -qw net.ipv4.ip_forward=1 && iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE
        iptables -A INPUT -i eth0 -j DROP""")
    host.run("ip address flush dev eth0; ip address add 192.168.1.2/24 dev eth0; ip route add default via 192.168.1.1")
    return host


def routed(*names):
    """Hosts with a default route."""
    hosts = [Host(name) for name in names]
    for host in hosts:
        host.run(f"ip route add default via {sandbox.ADDRESS}")
    return hosts


def install(root):
    """Adds the programs of unpacked packages to the sandbox, and to the hosts that are made after this."""
    sandbox.shell(f"mount -t overlay -o lowerdir={root}/usr:/usr packages /usr")


class Site:
    """The first of `hosts` is also the server."""

    def __init__(self, hosts):
        self.hosts, self.server = hosts, hosts[0]
        self.start_engines()
        self.printed = self.server.run("nomadd init --client")
        self.join()
        self.run("all", GROUPS.values(), "system")

    def start_engines(self):
        start_docker(self.hosts, [Image("busybox:1")])

    def join(self):
        for host in self.hosts[1:]:
            host.join(self.server.token("client"))

    def run(self, job, groups, kind="service"):
        (self.server.root / "job.hcl").write_text(f'job "{job}" {{\n  type = "{kind}"\n{"".join(groups)}}}\n')
        output = self.server.ask("nomad job run -detach job.hcl")
        count = len(groups) * (len(self.hosts) if kind == "system" else 1)
        eventually(lambda: expect(self.server.running(job), count), 240, 1)
        return output

    def attributes(self, host):
        node, = (each for each in self.server.api("/v1/nodes") if each["Name"] == host.name)
        return self.server.api(f"/v1/node/{node['ID']}")["Attributes"]

    def address(self, host):
        return self.attributes(host)["unique.network.ip-address"]

    def targets(self):
        """The `ip:port` of each service, and of each published port."""
        services = [each for name in GROUPS for each in self.server.api(f"/v1/service/{name}")]
        expect(len(services), len(GROUPS) * len(self.hosts))
        ports = [each["AllocatedResources"]["Shared"]["Ports"][0]
                 for each in self.server.api("/v1/allocations?resources=true")
                 if (each["JobID"], each["ClientStatus"]) == ("all", "running")]
        return {f"{each['Address']}:{each['Port']}" for each in services} | {
            f"{each['HostIP']}:{each['Value']}" for each in ports}

    def check(self):
        """Each host, container and group reaches every task, and a container finds it by name."""
        def attempt(host, task):
            targets = self.targets() | ({"plain:5432", "bridged:5432", "process:7000"} if task else set())
            expect((host.name, task, targets - reached(host, targets, task)), (host.name, task, set()))

        for host in self.hosts:
            for task in (None, "plain", "bridged"):
                eventually(lambda: attempt(host, task), 120, 1)


def inside(task):
    return f"docker exec $(docker ps -qf name=^{task}- | head -1)" if task else ""


def reached(host, targets, task=None):
    """Those of the targets that send the page to this host, or to its container of this task."""
    script = (f"for each in {' '.join(targets)}; do "
              f"timeout 5 busybox wget -qO- http://$each 2>&1 | grep -q {PAGE} && echo $each & done; wait")
    return set(host.run(f"{inside(task)} sh -c '{script}' 2>/dev/null").split())


def peers(host):
    devices = [each["ifname"] for each in json.loads(host.run("ip -j link"))]
    return host.run("wg show nomad-wg peers").split() if "nomad-wg" in devices else []
