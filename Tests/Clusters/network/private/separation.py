"""Who reaches whom in a closed cluster of two hosts. The test itself connects, from each container's network."""
import json
import re

from harness import Steps, eventually, expect, expect_in, in_turn, marks
from harness.images import Image, start_docker

from .site import PAGE, SERVE, group, inside, routed

METADATA = "169.254.169.254"
# Prints for each `ip:port` whether the page came, or a refusal. A connection that hangs is neither.
PROBE = f"""import json, socket, sys
def probe(target):
    try:
        with socket.create_connection(target.split(":"), 3) as link:
            link.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
            return "{PAGE}" in link.makefile().read() or "another page"
    except ConnectionRefusedError:
        return False
    except OSError as error:
        return str(error)
print(json.dumps({{target: probe(target) for target in sys.argv[1:]}}))
"""
BRIDGE = 'mode = "bridge"'
# The tasks of the closed job `shop`, which run on both hosts.
SHOP = {"db", "api", "worker"}
# Beside these, `reports` and `wiki` are open jobs. `blog` and a run of `cron` are in the namespace `guests`.
CALLERS = SHOP | {"reports", "wiki", "blog", "cron"}
DEFAULT = SHOP | {"reports", "wiki"}
# Who reaches a task's port. Nobody has made a service of the port `db-admin`.
ALLOWED = {
    "db": SHOP | {"reports", "cron"}, "db-admin": SHOP, "api": SHOP | {"blog", "cron"}, "worker": SHOP,
    "reports": DEFAULT, "wiki": DEFAULT, "blog": {"blog", "cron"}, "cron": {"blog", "cron"},
    "metadata": set(), "host": set(), "public": CALLERS, "outside": CALLERS,
}

STEPS = Steps()


def allowing(text, *callers):
    return text.replace("service {", f"service {{\ntags = {json.dumps(['nomadd.allow=' + each for each in callers])}")


def without_service(name):
    return re.sub(r'network \{.*?(?=task ")|ports = \S+', "", group(name), flags=re.S)


def shop(*callers):
    database = allowing(group("db", script=f"{SERVE} -p 6000 && busybox httpd -h local/www -fp 5432"), *callers)
    return ('type = "system"\nmeta { nomadd_network = "closed" }\n' + database
            + allowing(group("api", mode=BRIDGE), "guests/*") + without_service("worker"))


def on(host):
    return f'constraint {{\nattribute = "${{node.unique.name}}"\nvalue = "{host.name}"\n}}\n'


class Site:
    def __init__(self):
        *self.hosts, self.cloud = first, second, _ = routed("first", "second", "cloud")
        self.server = first
        start_docker(self.hosts, [Image("busybox:1")])
        self.cloud.run(f"ip address add {METADATA}/32 dev eth0")
        for host in self.hosts:
            (host.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
            (host.root / "probe.py").write_text(PROBE)
            host.run(f"ip route add {METADATA} via {self.cloud.address}")
        for host, port in ((first, 2049), (second, 2049), (self.cloud, 80)):
            host.run(f"setsid sh -c '{SERVE} -p {port}' </dev/null >/dev/null 2>&1")
        first.run("nomadd init --client")
        second.join(first.token("client"))
        first.ask("nomad namespace apply guests")
        self.warnings = self.submit("shop", shop("reports", "guests/cron"))
        self.submit("reports", on(first) + group("reports"))
        self.submit("wiki", on(second) + without_service("wiki"))
        # The tags of a caller give it nothing.
        door = group("door", 'static = 8080\nto = 5432\nhost_network = "public"')
        self.submit("blog", on(second) + group("blog", mode=BRIDGE) + allowing(door, "default/shop"), "guests")
        self.submit("cron", 'type = "batch"\nparameterized {}\n' + on(first) + without_service("cron"), "guests")
        first.run("nomad job dispatch -detach -namespace guests cron")
        eventually(lambda: expect(len(self.running()), 11), 240, 2)
        self.tasks, self.targets = {}, {
            f"{METADATA}:80": "metadata", f"{self.cloud.address}:80": "outside", f"{second.address}:8080": "public",
            **{f"{host.address}:2049": "host" for host in self.hosts}}
        for allocation in self.running():
            if allocation["TaskGroup"] in CALLERS:
                self.find(allocation)
        self.find_stable_addresses()

    def find_stable_addresses(self):
        self.stable = {host: {eventually(lambda: self.look_up(host, name)): name for name in ("db", "api", "reports")}
                       for host in self.hosts}

    def submit(self, job, text, namespace="default", status=0):
        return self.server.run(f"nomad job run -detach -namespace {namespace} - 2>&1", status,
                               answer=f'job "{job}" {{\n{text}}}\n')

    def running(self):
        return [each for each in self.server.api("'/v1/allocations?namespace=*&resources=true'")
                if each["ClientStatus"] == "running"]

    def find(self, allocation):
        """Notes the way into a task's network, its own address there, and its published one."""
        name = allocation["TaskGroup"]
        host, = (each for each in self.hosts if each.name == allocation["NodeName"])
        process = host.run(f"docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -qf name=^{name}-)").strip()
        enter = self.tasks[host, name] = f"nsenter --net --target {process}"
        address = re.search(r"inet ([\d.]+)", host.run(f"{enter} ip -4 address show eth0"))[1]
        self.targets[f"{address}:5432"] = name
        if name == "db":
            self.targets[f"{address}:6000"] = "db-admin"
        for port in allocation["AllocatedResources"]["Shared"]["Ports"] or []:
            self.targets[f"{port['HostIP']}:{port['Value']}"] = name

    def look_up(self, host, name):
        output = host.run(f"{inside('worker')} timeout 5 busybox wget -O- http://{name}:5432 2>&1")
        return re.search(r"\(([\d.]+:5432)\)", output)[1]

    def check(self, allowed, callers=CALLERS):
        """Waits until each caller reaches what it is allowed, and is refused all the rest. Returns how many cases."""
        def attempt():
            cases = []
            for (host, name), enter in self.tasks.items():
                if name in callers:
                    targets = self.targets | self.stable[host]
                    found = json.loads(host.run(f"{enter} python3 -S probe.py {' '.join(targets)}"))
                    cases += [(found[address] == (name in allowed[target]),
                               f"{name}@{host.name} to {target} {address}: {found[address]}")
                              for address, target in targets.items()]
            expect([text for is_right, text in cases if not is_right], [])
            return len(cases)

        return eventually(attempt, 30, 1)

    def says(self, text, is_said=True):
        def attempt():
            status = self.server.run("nomad status")
            expect((text in status, status), (is_said, status))

        eventually(attempt, 60, 1)


@STEPS.add
def a_new_cluster_is_closed_and_wrong_lines_are_named(site):
    expect_in(site.server.run("nomad network status"), "is closed")
    expect_in(site.warnings, '"nomadd.allow=guests/cron" names nothing')
    expect("names nothing" in site.submit("shop", shop("reports", "guests/cron")), False)
    expect_in(site.submit("shop", shop("reports,wiki"), status=1), '"nomadd.allow=reports,wiki" must be')


@STEPS.add
def the_status_names_the_line_that_is_missing_and_adding_it_restarts_nothing(site):
    before = {each["ID"] for each in site.running()}
    request = f"{inside('wiki')} timeout 5 busybox wget -qO- http://db:5432"
    expect_in(site.hosts[1].run(request, 1), "refused")
    line = 'labels: ["nomadd.allow=wiki"]) to the service db of the job shop.'
    site.says(line)
    site.submit("shop", shop("wiki"))
    try:
        site.says(line, False)
        site.check(ALLOWED | {"db": {"wiki"}}, {"wiki", "reports", "cron"})
    finally:
        site.submit("shop", shop("reports", "guests/cron"))
    expect({each["ID"] for each in site.running() if each["DesiredStatus"] == "run"}, before)


@STEPS.add
def each_task_reaches_what_it_is_allowed_and_is_refused_the_rest(site):
    # Ten callers try twelve own, six published and three stable addresses, and five that are not private.
    expect(site.check(ALLOWED), 260)


@STEPS.add
def the_author_of_a_job_opens_nothing(site):
    policy = 'namespace "*" {\npolicy = "write"\nvariables { path "*" { capabilities = ["write", "destroy"] } }\n}'
    site.server.run("nomad acl policy apply author -", answer=policy)
    token = json.loads(site.server.run("nomad acl token create -json -policy author"))["SecretID"]
    site.server.run(f"NOMAD_TOKEN={token} nomad var put own a=b")
    for command in ("network allow wiki metadata", "network open", "var purge nomadd/network",
                    "var put -force nomadd/network separation=open"):
        expect_in(site.server.run(f"NOMAD_TOKEN={token} nomad {command}", 1), "Permission denied")


@STEPS.add
def declaring_the_port_of_a_daemon_public_opens_nothing(site):
    """One task cannot start, and one runs without mapping the port. The ports beside them are really served."""
    first, second = site.hosts
    public = 'host_network = "public"\nstatic = '
    jobs = {
        "held": on(first) + group("held", public + "2049"),
        "idle": on(second) + group("idle", public + "2049").replace('ports = ["http"]', ""),
        "served": on(first) + group("bridged", public + "8081\nto = 5432", BRIDGE)
        + group("process", public + "8082", driver="raw_exec", script=f"{SERVE} -fp 8082")}
    served = {f"{first.address}:{port}": "public" for port in (8081, 8082)}
    site.targets |= served
    try:
        for name, text in jobs.items():
            site.submit(name, text, "guests")
        eventually(lambda: expect(sum(each["JobID"] in jobs for each in site.running()), 3), 90, 1)
        site.check(ALLOWED, {"blog", "cron"})
    finally:
        for target in served:
            del site.targets[target]
        site.server.run(f"nomad job stop -detach -purge -namespace guests {' '.join(jobs)}")


@STEPS.add
def a_tenant_needs_the_operator_for_the_hosts_network(site):
    def token(option):
        output = site.server.run(f"nomad acl token create -json -policy deployer {option} 2>/dev/null")
        return json.loads(output)["SecretID"]

    def run(secret, text, status=0):
        return site.server.run(f"NOMAD_TOKEN={secret} nomad job run -detach -namespace tenant - 2>&1", status,
                               answer=f'job "spy" {{\ndatacenters = ["nowhere"]\n{text}}}\n')

    def container(mode):
        return group("spy").replace("image =", f'network_mode = "{mode}"\nimage =')

    site.server.run("nomad namespace apply tenant")
    tenant, warning = token("-namespace tenant"), "outside the separation"
    remedy = "nomad network allow -namespace tenant spy jobs hosts metadata"
    for mode in ("host", "${meta.mode}"):
        expect_in(run(tenant, container(mode), 1), remedy)
    expect(warning in run(tenant, container("bridge")), False)
    expect_in(run(tenant, group("spy", driver="exec"), 1), remedy)
    expect_in(run(token(""), container("host"), 1), remedy)
    expect_in(site.submit("spy", 'datacenters = ["nowhere"]\n' + container("host"), "guests"), warning)
    site.server.run("nomad job stop -detach -purge -namespace guests spy")
    site.server.run(remedy)
    expect(warning in run(tenant, container("host")), False)
    site.server.run("nomad network revoke -namespace tenant spy hosts")
    expect_in(run(tenant, container("host"), 1), remedy)
    site.server.run("nomad job stop -detach -purge -namespace tenant spy")


@STEPS.add
def artifacts_and_checks_reach_the_metadata_service_only_if_their_job_may(site):
    def fetching(name, path):
        artifact = f'artifact {{\nsource = "http://{site.cloud.address}/{path}"\n}}\n'
        retry = 'restart {\nattempts = 100\ndelay = "2s"\n}\n'
        return group(name, driver="raw_exec", script="sleep 999").replace("config {", artifact + retry + "config {")

    def shows(name, command, text):
        def attempt():
            found = site.server.api("/v1/job/fetch/allocations")
            identifier = "".join(each["ID"] for each in found if each["TaskGroup"] == name)
            expect_in(site.server.run(command.format(identifier)), text)

        eventually(attempt, 60, 1)

    site.cloud.run("mkdir local/www/cgi-bin && cd local/www/cgi-bin && cat >away && chmod +x away", answer=(
        f"#!/bin/sh\nprintf 'HTTP/1.0 302 Found\\r\\nLocation: http://{METADATA}/\\r\\n\\r\\n'\n"))
    check = 'check {\ntype = "http"\npath = "/"\ninterval = "1s"\ntimeout = "1s"\n}'
    direct = fetching("direct", "index.html").replace("to = 5432", "static = 80").replace(
        "service {", f'service {{\naddress = "{METADATA}"\n{check}')
    site.submit("fetch", on(site.server) + direct + fetching("led", "cgi-bin/away"))
    shows("direct", "nomad alloc exec -i=false {} stat -c %u:%g local/index.html", "0:0")
    shows("direct", "nomad alloc checks {}", "closed to this job")
    shows("led", "nomad alloc status {}", f"connect to {METADATA}")
    site.server.run("nomad network allow fetch metadata")
    shows("direct", "nomad alloc checks {}", "http ok")
    shows("led", "nomad alloc fs {} led/local/away", PAGE)
    site.server.run("nomad job stop -detach -purge fetch")


@STEPS.add
def a_service_with_a_foreign_address_leads_nowhere(site):
    stolen = {name: target.split(":") for target, name in site.targets.items()
              if name in ("db", "db-admin", "metadata", "host")}
    services = "".join(f'service {{\nname = "my-{name}"\nprovider = "nomad"\naddress = "{address}"\n}}\n'
                       for name, (address, _) in stolen.items())
    host = site.hosts[1]
    site.submit("wiki", on(host) + without_service("wiki").replace("task ", allowing(services, "*/*") + "task "))
    for name, (_, port) in stolen.items():
        request = f"{inside('wiki')} timeout 5 busybox wget -qO- http://my-{name}:{port}"
        # DNS may withhold a link-local address.
        wanted = "wget:" if name == "metadata" else "refused"
        eventually(lambda: expect_in(host.run(request, 1), wanted), 20)
    site.check(ALLOWED, {"wiki", "worker"})


@STEPS.add
def the_operator_opens_one_thing_to_one_job(site):
    jobs = CALLERS | {"db-admin"}
    for privilege, targets in (("metadata", {"metadata"}), ("hosts", {"host"}), ("jobs", jobs)):
        expect_in(site.server.run(f"nomad network allow -namespace guests cron {privilege}"), privilege)
        site.check(ALLOWED | {target: ALLOWED[target] | {"cron"} for target in targets}, {"cron", "blog", "reports"})
        site.server.run(f"nomad network revoke -namespace guests cron {privilege}")
    site.check(ALLOWED, {"cron"})


@STEPS.add
def a_cluster_without_the_setting_is_open_and_says_so(site):
    """A new leader must not take that state for the one of a new cluster."""
    site.server.run("nomad var purge nomadd/network")
    site.server.kill()
    site.server.start()
    site.server.await_cluster([site.server], site.hosts)
    site.check(dict.fromkeys(ALLOWED, CALLERS), {"blog", "reports"})
    site.says("'nomad network close'")
    expect_in(site.submit("shop", shop("reports", "guests/cron")), "has no effect")
    site.server.run("nomad network close")
    site.check(ALLOWED)
    site.says("'nomad network close'", False)


@marks.docker
@marks.lasts(3)
def test_separation(package):
    in_turn(STEPS, Site())
