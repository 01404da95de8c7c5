"""A customer beside the operator's closed application, on one host with the ingress. Each secret is a marker.

The job `early` is admitted before the customer is invited, as one from before an upgrade. So the test first sees that
each way leads somewhere, and then that it is closed.
"""
import json
import pathlib
import re

from harness import Steps, acme, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.images import Image, start_docker
from jobs.engines.registry import PASSWORD, USER, Registry

from .site import PAGE, SERVE, group, inside, routed

PUBLIC, PRIVATE = f"{sandbox.ADDRESS}:5000", f"{sandbox.ADDRESS}:5001"
TRAEFIK, DAEMON, TAG = f"{PUBLIC}/traefik:3", 2049, "a-tag-that-only-the-operator-may-read"
FOREIGN = ("address", "port", "idle")
COMPOSE = "services:\n  web:\n    build: .\n    command: sleep 9999\n    stop_grace_period: 1s\n"
VOLUME = 'type = "host"\nname = "{0}--data"\nnamespace = "{0}"\nplugin_id = "mkdir"\n'
STEPS = Steps()


def route(name, lines, *more):
    tags = ["enable=true", f"http.routers.{name}.rule=Host(`{name}.acme.example.com`)",
            f"http.routers.{name}.entrypoints=web", *more]
    tags = json.dumps(["traefik." + each for each in tags])
    return f'service {{\nname = "{name}"\nprovider = "nomad"\n{lines}\ntags = {tags}\n}}\n'


def container(name, image="busybox:1", config="", task=""):
    return (f'group "{name}" {{\nrestart {{\nattempts = 0\nmode = "fail"\n}}\nreschedule {{\nattempts = 0\n'
            f'unlimited = false\n}}\ntask "{name}" {{\ndriver = "docker"\nkill_timeout = "1s"\n{task}\n'
            f'resources {{\ncpu = 10\nmemory = 16\n}}\nconfig {{\nimage = "{image}"\ncommand = "/bin/busybox"\n'
            f'args = ["sleep", "9999"]\n{config}\n}}\n}}\n}}\n')


class Site:
    def __init__(self, traefik):
        acme.install_cli(f"{sandbox.HOME}/new")
        home = pathlib.Path(sandbox.HOME)
        sandbox.make_image()
        sandbox.shell(f"""mkdir -p {home}/bin && install -D {traefik} {home}/traefik/usr/local/bin/traefik
            cp --parents /lib64/ld-linux-*.so.* {home}/traefik""")
        self.host, self.cloud = host, cloud = routed("host", "cloud")
        Registry(home, sandbox.ADDRESS).add_folder("traefik", home / "traefik")
        start_docker([host], [Image("busybox:1")], f"--insecure-registry {PUBLIC} --insecure-registry {PRIVATE}")
        (host.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
        host.run("iptables -A OUTPUT -o eth0 -p udp --dport 53 -j REJECT")
        for each, port in ((host, DAEMON), (cloud, 80)):
            each.run(f"NOMAD_JOB_NAME=daemon setsid sh -c '{SERVE} -p {port}' </dev/null >/dev/null 2>&1")
        host.run("nomadd init --client")
        host.ask("nomad namespace apply acme")
        self.token = None
        tagged = group("db").replace("service {", f'service {{\ntags = ["{TAG}"]')
        self.submit("shop", 'meta { nomadd_network = "closed" }\n' + tagged, "default")
        self.db = eventually(lambda: host.api("/v1/service/db")[0:1] or expect("no instance", ""), 120)[0]["Address"]
        self.init = (f"nomad ingress init -email a@example.com -acme-server https://{sandbox.ADDRESS}:1/dir "
                     f"-traefik-image {TRAEFIK} -lego-image busybox:1 -domain example.com -timeout 3m")
        self.printed = host.run(self.init + " -domain acme.example.com=acme")

    def nomad(self, words, status=0, **options):
        """As the customer, once there is one."""
        setting = f"NOMAD_INVITATION={self.token} " if self.token else ""
        return self.host.run(f"{setting}NOMAD_NAMESPACE=acme nomad {words} 2>&1", status, **options)

    def invite(self):
        printed = self.host.run("nomad acl invite -policy deployer -namespace acme ada")
        self.token = re.search(r"ni1\.\S{20,}", printed)[0]

    def submit(self, job, text, namespace="acme", status=0):
        words, answer = f"job run -detach -namespace {namespace} -", f'job "{job}" {{\n{text}}}\n'
        if namespace == "acme":
            return self.nomad(words, status, answer=answer)
        return self.host.run(f"nomad {words}", status, answer=answer)

    def visit(self, name):
        return self.host.run(f"curl -s -m 5 -H 'Host: {name}.acme.example.com' http://{self.host.address}/ || true")

    def await_pages(self, pages):
        eventually(lambda: expect({name: PAGE in self.visit(name) for name in pages}, pages), 90, 1)

    def allocations(self, job, namespace="acme"):
        return {each["TaskGroup"]: each for each in self.host.api(f"/v1/job/{job}/allocations?namespace={namespace}")}

    def await_outcomes(self, job, texts, namespace="acme"):
        """Each group's task has an event with its text. One that was refused has not started."""
        def attempt():
            found = self.allocations(job, namespace)
            for name, text in texts.items():
                events = json.dumps(found.get(name, {}).get("TaskStates"))
                expect_in(events, text)
                expect((name, "Task started" in events), (name, text == "Task started"))

        eventually(attempt, 120, 1)

    def checks(self):
        return self.nomad(f"alloc checks {self.allocations('early')['early']['ID']}")


@STEPS.add
def before_the_invitation_the_namespace_is_the_operators_own(site):
    port = "http.services.s.loadbalancer.server.port="
    check = 'check {\ntype = "tcp"\ninterval = "1s"\ntimeout = "1s"\n}'
    services = (
        route("own", f'port = "http"\n{check}') + route("address", f'address = "{site.db}"', port + "5432")
        + route("port", 'port = "http"\naddress_mode = "host"', port + str(DAEMON))
        + route("idle", 'port = "idle"\naddress_mode = "host"')
        + route("auth", 'port = "http"', "http.routers.auth.middlewares=m",
                f"http.middlewares.m.forwardauth.address=http://{site.db}:5432/")
        + f'service {{\nname = "probe"\nprovider = "nomad"\nport = "idle"\naddress_mode = "host"\n{check}\n}}\n')
    text = group("early").replace("task ", services + "task ").replace(
        'port "http"', f'port "idle" {{ static = {DAEMON} }}\nport "http"', 1)
    site.submit("early", text)
    site.await_pages(dict.fromkeys(("own", "auth", *FOREIGN), True))
    eventually(lambda: expect(site.checks().count("tcp ok"), 2))


@STEPS.add
def routes_and_checks_lead_only_to_the_tenants_own_job_which_goes_on(site):
    before = site.allocations("early")["early"]["ID"]
    site.invite()
    site.await_pages({"own": True} | dict.fromkeys(("auth", *FOREIGN), False))
    eventually(lambda: expect_in(site.checks(), "tcp ok", "closed to this job"))
    expect_in(" ".join(site.host.attempt("nomad status")[1].split()), "not separated", "the address of service")
    after = site.allocations("early")["early"]
    expect((after["ID"], after["ClientStatus"]), (before, "running"))
    site.host.run("nomad network allow -namespace acme early jobs")
    site.await_pages({"address": True, "auth": False})
    site.host.run("nomad network revoke -namespace acme early jobs; nomad network allow -namespace acme spare root")


@STEPS.add
def what_cannot_be_confined_is_refused_by_name(site):
    expect_in(site.submit("a", group("a", driver="exec"), status=1), "the host's network", "a jobs hosts metadata")
    expect_in(site.submit("a", container("a", TRAEFIK, 'load = "a.tar"'), status=1), "load in task", "acme a root")


@STEPS.add
def a_download_reaches_only_what_is_public(site):
    site.cloud.run("mkdir local/www/cgi-bin && cd local/www/cgi-bin && cat >away && chmod +x away", answer=(
        f"#!/bin/sh\nprintf 'HTTP/1.0 302 Found\\r\\nLocation: http://{site.db}:5432/\\r\\n\\r\\n'\n"))
    closed = {"db": f"{site.db}:5432/index.html", "led": f"{site.cloud.address}/cgi-bin/away",
              "loopback": f"localhost:{DAEMON}/index.html", "host": f"{site.host.address}:{DAEMON}/index.html"}
    sources = closed | {"outside": f"{site.cloud.address}/index.html"}
    text = "".join(container(name, task=f'artifact {{ source = "http://{url}" }}') for name, url in sources.items())
    site.submit("fetch", text)
    site.submit("fetch", text, "default")
    site.await_outcomes("fetch", dict.fromkeys(closed, "nomad network allow") | {"outside": "Task started"})
    site.await_outcomes("fetch", dict.fromkeys(sources, "Task started"), "default")
    site.host.run("nomad job stop -detach -purge fetch")


@STEPS.add
def a_download_brings_no_login_of_the_host(site):
    (site.host.root / ".netrc").write_text(f"machine {sandbox.ADDRESS} login {USER} password {PASSWORD}\n")
    text = container("netrc", task=f'artifact {{ source = "http://{PRIVATE}/v2/a/manifests/1" }}')
    for namespace, outcome in (("default", "Task started"), ("acme", "bad response code: 401")):
        site.submit("netrc", text, namespace)
        site.await_outcomes("netrc", {"netrc": outcome}, namespace)


@STEPS.add
def a_tenant_runs_no_image_of_another_namespace(site):
    site.host.run("mkdir app; echo marker >app/marker; cat >app/Dockerfile", answer="FROM busybox:1\nCOPY marker /\n")
    (site.host.root / "app/compose.yaml").write_text(COMPOSE)
    site.host.run("cd app && nomad deploy")
    expect("app-web" in site.host.run("docker images"), False)
    expect_in(site.host.run("cd app && nomad deploy"), "nothing has changed")
    built = site.host.run("docker images -q nomadd.invalid/local/build").split()[0]
    # The operator may give it a name too.
    site.host.run(f"docker tag {built} named:1")
    dangling = site.host.run("printf 'FROM busybox:1\\nENV A=b\\n' | docker build -q -").split()[-1]
    private, login = f"{PRIVATE}/private:1", f'auth {{\nusername = "{USER}"\npassword = "{PASSWORD}"\n}}'
    site.submit("private", container("private", private, login), "default")
    site.await_outcomes("private", {"private": "Task started"}, "default")
    pinned = site.host.run(f"docker inspect -f '{{{{index .RepoDigests 0}}}}' {private}").strip()
    for name, push in (("pushed", "nomad image push"), ("piped", "docker save piped:1 | nomad image push -input -")):
        site.host.run(f"printf 'FROM busybox:1\\nENV A={name}\\n' | docker build -qt {name}:1 - && {push} {name}:1")
    refused = {"built": ("app-web:1", "Failed to pull"), "named": ("named:1", "is a pushed image"),
               "id": (dangling[:11], "is a pushed image"), "private": (private, "Failed to pull"),
               "pushed": ("pushed:1", "is a pushed image"), "piped": ("piped:1", "is a pushed image"),
               "digest": (pinned, "Failed to pull"), "local": (f"localhost:{DAEMON}/a:1", "closed to this job")}
    site.submit("images", "".join(container(name, image) for name, (image, _) in refused.items()))
    site.await_outcomes("images", {name: text for name, (_, text) in refused.items()})
    site.submit("after", container("after", private))
    site.await_outcomes("after", {"after": "Failed to pull"})
    for name, image in (("pinned", pinned), ("login", private)):
        site.submit(name, container(name, image, login))
        site.await_outcomes(name, {name: "Task started"})


@STEPS.add
def a_tenants_copy_takes_no_image_from_others(site):
    site.host.run("printf 'FROM busybox:1\\nENV A=shared\\n' | docker build -qt shared:1 -")
    # The second name is chosen to look like the tag of a build.
    for name in ("shared", "local/build"):
        site.host.run(f"docker tag shared:1 {name}:2")
        site.nomad(f"image push {name}:2")
    site.submit("copy", container("a", "shared:2") + container("b", "local/build:2"))
    site.await_outcomes("copy", dict.fromkeys("ab", "Task started"))
    site.submit("shared", container("shared", "shared:1"))
    site.await_outcomes("shared", {"shared": "Task started"})


@STEPS.add
def the_ingress_is_pinned(site):
    def proxy():
        return site.allocations("ingress", "ingress")["proxy"]

    expect_in(site.printed, "busybox:1 is not pinned")
    expect_in(site.host.run("nomad job inspect -namespace ingress ingress"), TRAEFIK + "@sha256:")
    before = proxy()["ID"]
    site.host.run(site.init + " -domain acme.example.com=acme; nomad ingress update")
    site.host.run(f"docker tag busybox:1 {TRAEFIK}; nomad alloc restart -namespace ingress {before} traefik")
    site.await_pages({"own": True})
    expect((proxy()["ID"], proxy()["TaskStates"]["traefik"]["Restarts"]), (before, 1))


@STEPS.add
def a_tenant_sees_neither_the_tags_nor_the_names_of_others(site):
    def reader(namespace):
        name = f"reader{namespace}"
        site.submit(name, container(name, task="identity { env = true }"), namespace)
        site.await_outcomes(name, {name: "Task started"}, namespace)
        secret = site.host.run(f"{inside(name)} sh -c 'echo $NOMAD_TOKEN'").strip()
        folder = f"/var/lib/nomadd/alloc/{site.allocations(name, namespace)[name]['ID']}/{name}/secrets"
        paths = ("services?namespace=default", "service/db?namespace=default", "metrics")
        answers = [site.host.run(f"cd {folder}; curl -s --unix-socket api.sock -H 'X-Nomad-Token: {secret}' "
                                 f"'http://localhost/v1/{path}'") for path in paths]
        lookup = site.host.attempt(f"{inside(name)} busybox nslookup db.service.nomad")[1]
        return [TAG in answers[0], TAG in answers[1], "Gauges" in answers[2], site.db in lookup]

    expect(reader("default"), [True] * 4)
    expect(reader("acme"), [False] * 4)
    for namespace in ("default", "acme"):
        site.host.run("nomad volume create -", answer=VOLUME.format(namespace))
    (site.host.root / "blocking.hcl").write_text(VOLUME.format("acme").replace("acme--data", "pgdata"))
    expect_in(site.nomad(f"volume create {site.host.root}/blocking.hcl", 1), 'host_volume "pgdata"')
    node = site.host.api("/v1/nodes")[0]["ID"]
    eventually(lambda: expect_in(site.host.run(f"nomad node status -verbose {node}"), "default--data", "acme--data"))
    seen = site.nomad(f"node status -verbose {node}") + site.nomad("operator api /v1/nodes")
    expect(("acme--data" in seen, "default--data" in seen, "shop" in seen), (True, False, False))


@STEPS.add
def a_later_namespace_of_the_same_name_starts_empty(site):
    def remains():
        """Whether the customer finds the former jobs, logs, timeline, usage, events, backups and images."""
        def read(path):
            return site.nomad(f"operator api '/v1/{path}namespace=acme'")

        events = site.host.run(f"NOMAD_INVITATION={site.token} timeout 2 nomad operator api "
                               "'/v1/event/stream?topic=Job&index=1&namespace=acme' || true")
        return ["talker" in read("jobs?") + read("evaluations?"),
                "said-before" in site.nomad("job logs -since 1h talker || true"), "talker" in read("timeline?"),
                bool(json.loads(read("usage/job/early?"))["Series"]), "talker" in events,
                "acme--data" in read("volumes/backups?"), "own:1" in read("images?")]

    site.host.run("docker tag busybox:1 own:1; "
                  f"RESTIC_PASSWORD=secret nomad volume backup enable {sandbox.HOME}/repository")
    site.nomad("image push own:1")
    site.nomad("volume backup now acme--data")
    site.host.run("nomad volume backup now default--data; nomad volume restore -yes default--data")
    site.nomad("volume restore -yes acme--data")
    eventually(lambda: expect(site.host.run("nomad volume copies").count(".former-"), 2), 60, 1)
    expect([row.split()[0] for row in site.nomad("volume copies").splitlines()[1:]], ["acme--data"])
    talking = '["sh", "-c", "echo said-before; sleep 999"]'
    site.submit("talker", container("talker").replace('["sleep", "9999"]', talking))
    eventually(lambda: expect(remains(), [True] * 7), 60, 1)
    former = site.token
    site.nomad("var put kept a=b")
    refusal = site.host.run("nomad namespace delete -yes acme 2>&1", 1)
    expect_in(refusal, "nothing was changed", "running jobs", "talker", "acme--data", "purge): kept")
    expect("stopped jobs" in refusal, False)
    site.nomad("var purge kept")
    for job in site.host.api("/v1/jobs?namespace=acme"):
        site.nomad(f"job stop -detach {job['ID']}")
    volume, = site.host.api("'/v1/volumes?type=host&namespace=acme'")
    site.nomad(f"volume delete -type host {volume['ID']}")
    eventually(lambda: expect_in(site.host.run("nomad namespace delete acme", 1, answer="n\n"), "These go"), 90, 1)
    site.nomad("job status")
    printed = site.host.run("nomad namespace delete -yes acme")
    expect_in(printed, "talker", "own:1", "grants of: spare", "domains: acme.example.com", "tokens: ada", "acme--data")
    site.host.run("nomad namespace apply acme")
    site.invite()
    expect(remains(), [False] * 7)
    expect_in(site.host.run("nomad volume backup status -namespace acme"), "acme--data", "of a deleted namespace")
    restore = "nomad volume restore -namespace acme"
    expect_in(site.host.run(f"{restore} -yes acme--data 2>&1", 1), "no volume matches")
    expect_in(site.nomad("volume copies"), "No former copies")
    site.nomad(f"volume restore -yes -name acme--stolen {volume['ID']}.former-2", 1)
    expect_in(site.host.run(f"{restore} {volume['ID']} 2>&1", 1, answer="n\n"), "will get its data")
    expect(remains(), [False] * 7)
    expect("spare" in site.host.run("nomad network status"), False)
    expect("acme" in site.host.run("nomad var get -namespace ingress -item domains settings"), False)
    site.token = former
    expect_in(site.nomad("job status", 1), "Permission denied")


@STEPS.add
def a_deletion_ends_the_access_that_has_outlived_its_namespace(site):
    site.invite()
    site.host.run("nomad operator api -X DELETE /v1/namespace/acme </dev/null")
    expect_in(site.host.run("nomad namespace delete -yes acme"), "tokens: ada")
    expect_in(site.host.run("nomad namespace delete -yes acme 2>&1", 1), "namespace not found")
    site.host.run("nomad namespace apply acme")
    expect_in(site.nomad("job status", 1), "Permission denied")


@marks.docker
@marks.peers("traefik")
@marks.lasts(4)
def test_tenants_have_only_their_own_rights(package, options):
    in_turn(STEPS, Site(options.traefik))
