"""Clients of one program on three servers of the other, operated with HashiCorp's command."""
from harness import Failure, eventually, expect, expect_in

from .region import Region, job_file, processes

# The version that introduced a command, the command, and a part of its output.
COMMANDS = [
    ((1, 1), "job status web", "successful"),
    ((1, 1), "job history -p web", "version 1"),
    ((1, 1), "deployment list", "successful"),
    ((1, 1), "node status -stats {node}", "Memory Stats"),
    ((1, 1), "status {allocation}", "Task started"),
    ((1, 1), "namespace apply other", "Successfully"),
    ((1, 3), 'node status -filter Status=="ready"', "ready"),
    ((1, 4), "service info web", "10.0.0.10"),
    ((1, 4), "var list", "nomad/jobs/reader"),
    ((1, 4), "operator root keyring list", "active"),
    ((1, 5), "node meta apply -node-id {node} rack=seven", ""),
    ((1, 5), "node meta read -node-id {node}", "seven"),
    ((1, 6), "node pool nodes default", "ready"),
]


def theirs(site):
    run(site, are_nomad=True)


def ours(site):
    run(site, are_nomad=False)


def run(site, are_nomad):
    servers = [site.server(number, not are_nomad, [1, 2, 3]) for number in (1, 2, 3)]
    region = Region(site, servers, [site.client(number, are_nomad, servers) for number in (101, 102)])
    if not site.check("clients register", region.form) or not site.check("service job", region.roll_out):
        return
    home = 'authoritative_region = "global"' if site.token else ""
    far = [site.server(11, False, [1], 1, "north", home), site.server(12, True, [1], 1, "south", home)]
    site.check("batch job", region.run_batch)
    site.check("system job", region.run_system)
    site.check("rolling update", region.roll_out)
    site.check("a failed allocation is replaced", reschedule, region)
    site.check("templates follow variables and services", region.run_reader, since=(1, 4))
    for way, entries in (("every server", servers), ("other regions", far)):
        for title, step in (("logs -f and signal", follow), ("exec", execute), ("fs", read), ("status -stats", measure),
                            ("restart", restart)):
            site.check(f"alloc {title} through {way}",
                       lambda: [step(server, region.instance("web")) for server in entries])
    site.check("everyday commands", commands, region, servers[0])
    site.check("everyday commands through another region", commands, region, far[0])
    if site.token:
        site.check("a template reads only what its task may", forbidden_template, region)
        site.check("a user's token gives only its capabilities", narrow_token, region)
        site.check("node identity get and renew", renew_identity, region)
    site.check("kill -9 of all servers: the same processes", region.undisturbed, region.restart, servers)
    site.check("kill -9 of the clients: the same processes", region.undisturbed, region.restart, region.clients)
    site.check("templates still follow", region.change_variable, since=(1, 4))
    site.check("drain", region.drain)
    site.check("stopped jobs leave no process and no service", region.stop_jobs)
    site.check("a purged node registers again", purge, region)


def reschedule(region):
    policy = 'restart { attempts = 0 }\nreschedule {\nattempts = 1\ndelay = "5s"\n}'
    region.command("job run -detach -", job_file("failing", "batch", "exit 1", policy))
    eventually(lambda: expect([each["ClientStatus"] for each in region.ask("job/failing/allocations")], ["failed"] * 2))


def follow(server, allocation):
    before = server.command(f"alloc logs {allocation}")
    expect_in(before, "started")
    file = server.site.home / "followed"
    with open(file, "w") as output:
        follower = server.follow(f"alloc logs -f {allocation}", output)

    def signal():
        # Some versions start at the end of the log and do not report when they are connected.
        server.command(f"alloc signal -s SIGUSR1 {allocation}")
        if file.read_text().count("signalled") <= file.read_text().startswith(before) * before.count("signalled"):
            raise Failure(f"{server.name}: no new line in {file.read_text()!r}")
    try:
        eventually(signal)
    finally:
        follower.terminate()
        follower.wait()


def execute(server, allocation):
    script = "echo $NOMAD_ALLOC_ID; sleep 1; exit 7\n"
    expect_in(server.command(f"alloc exec {allocation} /bin/sh", script, status=7), allocation)


def read(server, allocation):
    expect_in(server.command(f"alloc fs {allocation} main/local"), "file")
    expect_in(server.command(f"alloc fs {allocation} main/local/file"), "version 1")


def measure(server, allocation):
    eventually(lambda: expect_in(server.command(f"alloc status -stats {allocation}"), "Memory Stats", "CPU Stats"))


def restart(server, allocation):
    before = processes()
    server.command(f"alloc restart {allocation}")
    eventually(lambda: expect([each for number, each in processes().items() if number not in before], [allocation]))
    eventually(lambda: expect(server.ask(f"allocation/{allocation}?region=global")["ClientStatus"], "running"))


def commands(region, server):
    names = {"node": region.node(region.clients[0]), "allocation": region.instance("web")}
    for since, line, text in COMMANDS:
        if region.site.version >= since:
            expect_in(server.command(line.format(**names)), text)


def forbidden_template(region):
    region.command("var put other word=hush")
    template = r'{{ with nomadVar \"other\" }}{{ .word }}{{ end }}'
    region.command("job run -detach -", job_file("curious", template=template))
    eventually(lambda: expect(any("Permission denied" in each.log.read_text() for each in region.clients), True))
    expect(region.running("curious"), [])
    rules = 'namespace "default" {\nvariables {\npath "other" { capabilities = ["read"] }\n}\n}'
    region.command("acl policy apply -namespace default -job curious curious -", rules)
    allocation = eventually(lambda: region.instance("curious"))
    expect(region.command(f"alloc fs {allocation} main/local/file"), "hush")
    region.command("job stop -purge curious")


def narrow_token(region):
    allocation, server = region.instance("web"), region.servers[0]
    rules = 'namespace "default" { capabilities = ["read-job", "read-logs", "alloc-exec"] }'
    region.ask("acl/policy/narrow", {"Name": "narrow", "Rules": rules})
    token = region.ask("acl/token", {"Type": "client", "Policies": ["narrow"]})["SecretID"]
    eventually(lambda: expect_in(server.command(f"alloc logs -token {token} {allocation}"), "started"))
    expect_in(server.command(f"alloc fs -token {token} {allocation}", status=1), "Permission denied")
    # raw_exec has no isolation, and so needs alloc-node-exec.
    expect_in(server.command(f"alloc exec -token {token} {allocation} /bin/true", status=1), "Permission denied")


def renew_identity(region):
    node = region.node(region.clients[0])
    before = region.command(f"node identity get {node}")
    expect_in(before, f"node:global:default:{node}:default")
    region.command(f"node identity renew {node}")
    eventually(lambda: expect(region.command(f"node identity get {node}") == before, False))


def purge(region):
    region.ask(f"node/{region.node(region.clients[0])}/purge", None, "PUT")
    region.await_clients()
