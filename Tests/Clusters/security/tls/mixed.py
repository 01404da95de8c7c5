"""A region with servers and clients of both programs, and a second region."""
from harness import Steps, eventually, expect, expect_in, shell

JOB = """job "%s" {
  group "main" {
    ephemeral_disk {
      sticky = true
      migrate = true
    }
    constraint {
      attribute = "${node.unique.name}"
      value = "%s"
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", "echo ${node.unique.name} >> ../alloc/data/trail; cat ../alloc/data/trail; exec sleep 9999"]
      }
      resources {
        cpu = 20
        memory = 64
      }
    }
  }
}"""

PARTS = Steps()


@PARTS.add
def with_ours(site):
    run(site, site.make_authority())


@PARTS.add
def with_theirs(site):
    run(site, site.make_authority(site.nomad))


@PARTS.add
def fallback(site):
    authority = site.make_authority()
    theirs = site.server("theirs", 2, site.theirs).start()
    ours = site.server("ours", 2).secure(authority.issue("server"), rpc_upgrade_mode=True).start()
    client = site.client("client", theirs).secure(authority.issue("client"), rpc_upgrade_mode=True).start()
    with site.check("during an upgrade our agents work with a Nomad server that has no TLS yet"):
        site.formed([theirs, ours], [client])
        for host in (ours, client):
            host.ask("jobs")


def run(site, authority):
    def start(host, role):
        return host.secure(authority.issue(role, host.region)).start()

    kinds = [("ours", site.ours), ("theirs", site.theirs), ("ours2", site.ours)]
    servers = [start(site.server(f"server-{name}", 3, program), "server") for name, program in kinds]
    ours = start(site.client("client-ours", servers[1]), "client")
    theirs = start(site.client("client-theirs", servers[0], site.theirs), "client")
    west = start(site.server("west", 1, site.theirs, "west"), "server")
    east = start(site.server("east", 1, site.ours, "east"), "server")

    def nomad(command, host, *words, **options):
        environment = {
            "NOMAD_CACERT": authority.file, "NOMAD_CLIENT_CERT": site.user.file, "NOMAD_CLIENT_KEY": site.user.key,
            "NOMAD_TLS_SERVER_NAME": "localhost",
        }
        return host.run(command, words, environment=environment, **options)

    with site.check("servers and clients of both programs form one region"):
        site.formed(servers, [ours, theirs])
    with site.check("both commands read the certificates alike, and openssl accepts them"):
        for kind, file in (("ca", authority.file), ("cert", site.user.file)):
            expect(*[nomad(command, ours, "tls", kind, "info", file) for command in (site.command, site.nomad)])
        shell(f"openssl verify -CAfile {authority.file} {site.user.file}")
    with site.check("regions ask each other"):
        for host, region in [(servers[0], "west"), (servers[1], "east"), (west, "east"), (east, "global")]:
            eventually(lambda: host.ask(f"jobs?region={region}"), 30)

    trail = ""
    for client, command in ((ours, site.command), (theirs, site.nomad), (ours, site.nomad)):
        trail += client.name + "\n"
        nomad(command, client, "job", "run", "-detach", "-", text=JOB % ("walker", client.name))

        def running():
            found = [one for one in servers[0].ask("job/walker/allocations") if one["ClientStatus"] == "running"]
            expect([one["NodeName"] for one in found], [client.name])
            return found[0]["ID"]

        allocation = eventually(running)
        with site.check(f"the disk has come to {client.name}; logs and exec work with both commands"):
            for command in (site.command, site.nomad):
                for host in (servers[0], servers[1], client):
                    eventually(lambda: expect(nomad(command, host, "alloc", "logs", allocation), trail), 15)
                    expect_in(nomad(command, host, "alloc", "exec", allocation, "cat", text="hello"), "hello")
    with site.check("without Nomad's server one of ours leads, and is asked through every agent"):
        servers[1].kill()
        for host in (servers[0], servers[2], ours, theirs):
            eventually(lambda: host.ask("jobs"))
    with site.check("Nomad's server comes back"):
        servers[1].start()
        site.formed(servers, [ours, theirs])
