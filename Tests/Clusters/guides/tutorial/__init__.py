"""Every block of tutorial.md, taken from the page and run on three current hosts, and judged from outside.

The commands run as they are written, except for the join token and the addresses of the CA, ntfy and S3. Each must
print the lines that the page shows. Only `nomad status` is repeated, because the page says to wait for its output.
"""
import os
import re
import time

from guides.recipes import pages
from harness import acme, eventually, expect, expect_in, marks, passed, sandbox
from harness.current import CurrentHost
from harness.host import printed_tokens
from monitoring.page.browser import Browser

from . import world
from .world import NAME, Phone, Visitor

# This name points to an address at which no ingress listens.
STRAY = "stray.example.com"


class Reader:
    """Goes through the page's blocks in their order."""

    def __init__(self, hosts, values):
        self.hosts, self.values = hosts, values
        self.sections = {}
        self.commands = []
        self.began = time.monotonic()
        lines = (sandbox.ROOT / "docs/guide/tutorial.md").read_text().splitlines()
        for block in pages.blocks("tutorial.md"):
            headings = [line[3:] for line in lines[:int(block.place.partition(":")[2])] if line.startswith("## ")]
            self.sections.setdefault(headings[-1], []).append(block)

    def section(self, title):
        expect(next(iter(self.sections)), title)
        return self.sections.pop(title)

    def follow(self, *titles):
        return "".join(self.play(block) for title in titles for block in self.section(title))

    def play(self, block):
        outputs = []
        for name, command, shown in block.steps():
            host = next(host for host in self.hosts if host.name == name)
            self.commands.append(f"{name}# {command}")

            def step():
                output = host.run(block.fill(command, self.values))
                expect_in(output, *shown)
                return output

            outputs.append(eventually(step, 180, 1) if command == "nomad status" else step())
            pages.tokens.update(printed_tokens(outputs[-1]))
        return "".join(outputs)

    def passed(self, claim):
        passed(claim, f"at {time.monotonic() - self.began:.0f} s")


def await_message(*parts):
    eventually(lambda: expect_in("\n".join(Phone.messages), *parts), 180)


def overview(host):
    return host.api("/v1/overview")


def first_answer(reader):
    output = reader.follow("Create the cluster", "Let requests in", "Run the application")
    # No registry has the images of the ingress here.
    expect([line for line in re.findall(r".*Warning.*", output) if " is not pinned " not in line], [])
    expect(len(reader.commands), 11)
    expect(len(eventually(Visitor(reader.hosts).visit)), 1)
    eventually(lambda: expect(overview(reader.hosts[0])["Verdicts"], []))
    expect("is not persistent" in str(reader.hosts[0].api("/v1/job/shop/allocations")), False)
    reader.passed("After eleven commands, all hosts answer with the same trusted certificate")
    return re.search(r"https://\S+ott=\S+", output)[0]


def releases(reader):
    with Visitor(reader.hosts) as visitor:
        reader.follow("Release a new version", "Roll back")
    reader.passed(f"A canary, its promotion and a rollback lose none of {visitor.count} requests")


def notification(reader):
    setup, outage, message, recovery = reader.section("Get notified")
    with Visitor(reader.hosts) as visitor:
        for host in reader.hosts:
            setup.run(host, reader.values)
        reader.hosts[0].await_cluster(reader.hosts, reader.hosts)
    reader.passed(f"Restarting the agents loses none of {visitor.count} requests")
    reader.play(outage)
    await_message(message.text)
    reader.play(recovery)
    await_message(message.text.replace("error shop:", "resolved shop: (was)"))
    reader.passed("An outage and its end are announced, and the data outlives the database's container")


def backup(reader):
    reader.values["s3:s3.example.com/bucket"] = repository = f"{sandbox.HOME}/repository"
    reader.follow("Take a backup")
    state = reader.hosts[0].run(f"""
        restic -r {repository}/state -p backup-password dump --host state-global latest cluster.tar >cluster.tar
        nomad operator snapshot state cluster.tar""")
    expect_in(state, "nomad/jobs/shop", "certs/")
    eventually(Visitor(reader.hosts).visit)
    expect(reader.sections, {})
    reader.passed("The backup has the password and the certificate, and the volume can be restored and moved")


def second_copy(reader):
    host, name = reader.hosts[0], "blog.example.com"
    acme.set_record("add-a", host=name, addresses=[each.address for each in reader.hosts])
    output = host.run(f"""set -e
        nomad var put nomad/jobs/blog password=$(nomad var get -item password nomad/jobs/shop)
        sed s/shop-data/blog-data/ shop-data.volume.hcl | nomad volume create -
        sed 's/job "shop"/job "blog"/; s|jobs/shop|jobs/blog|; s/shop-data/blog-data/' shop.nomad.hcl >blog.nomad.hcl
        nomad job run -var host={name} blog.nomad.hcl""")
    expect(re.findall(r".*Warning.*", output), [])
    curl = f"curl -fsS --resolve {name}:443:{host.address} https://"
    eventually(lambda: host.run(f"{curl}{name}/health"), 180, 1)
    for number in range(1, 9):
        expect_in(host.run(curl + name), f"visitor {number}!")
        expect_in(host.run(curl + NAME), f"visitor {number + 7}!")
    host.run("nomad job stop -detach -purge blog")
    reader.passed("A copy with another name, host name, variable and volume counts its own visitors")


def ask_for_name(host, job, name):
    host.run("nomad job run -detach -", answer=f"""job "{job}" {{
      group "main" {{
        network {{
          port "http" {{}}
        }}
        service {{
          name = "{job}"
          port = "http"
          tags = ["traefik.enable=true", "traefik.http.routers.{job}.rule=Host(`{name}`)"]
        }}
        task "main" {{
          driver = "docker"
          config {{
            image = "oven/bun:1.3.11"
            args  = ["sleep", "3600"]
          }}
        }}
      }}
    }}""")


def missing_certificates(reader):
    """The page promises that `nomad status` explains a name that points elsewhere."""
    host = reader.hosts[0]
    ask_for_name(host, "stray", STRAY)
    await_message(f"error stray: {STRAY} has no certificate.")

    def is_explained():
        problem = {each["Key"]: each for each in overview(host)["Verdicts"]}["ingress-certificate/default/stray"]
        expect_in(problem["Remedy"], "A and AAAA records")
        for server in reader.hosts:
            expect_in(server.run("nomad status"), problem["Summary"], problem["Cause"], problem["Remedy"])

    def metrics():
        return "".join(each.run("nomad operator api /v1/metrics?format=prometheus") for each in reader.hosts)

    eventually(is_explained)

    host.run("nomad job stop -detach -namespace ingress certificates")
    eventually(lambda: expect_in(host.run("nomad status"), "The job that orders certificates is not working."))
    ask_for_name(host, "late", "late.example.com")
    await_message("late.example.com", "The job that orders certificates is not working.")
    eventually(lambda: expect(metrics().count('kind="ingress-certificate"'), 2))

    host.run("nomad acl policy apply lister -", answer='namespace "*" { capabilities = ["list-jobs"] }')
    token = host.run("nomad acl token create -policy lister -t '{{.SecretID}}'").strip()
    listing = f"NOMAD_TOKEN={token} nomad operator api /v1/overview"
    eventually(lambda: expect_in(host.run(listing), "stray@default"))
    expect("example.com" in host.run(listing), False)
    Visitor(reader.hosts).visit()
    reader.passed("Missing certificates are explained to those who may read the job, also without the issuer")


def links(reader, sign_in_link):
    os.environ["TMPDIR"] = sandbox.HOME
    browser = Browser()
    browser.driver.get(sign_in_link)
    browser.sees(f"{STRAY} has no certificate.")
    browser.has("a.public", 1)
    browser.go("jobs/shop@default")
    browser.has(f".facts a[href='https://{NAME}/']", 1)
    browser.go("public")
    browser.sees(f"https://{NAME}", *(f"{host.address}:443" for host in reader.hosts))
    expect("10.92." in browser.text(), False)
    reader.passed("The web UI links to the name that is served, and to no other")


@marks.core
@marks.docker
@marks.peers("postgres", "bun", "traefik", "lego", "current_host")
@marks.lasts(5)
def test_tutorial(options):
    # As root, Chromium raises its own priority. In a session of its own that does not starve the tests beside it.
    os.setsid()
    hosts = world.make_hosts(options, kind=CurrentHost)
    pebble = world.start_ca(hosts)
    Phone.start()
    reader = Reader(hosts, {"ingress init": f"ingress init {pebble.options}", "https://ntfy.sh": Phone.URL})
    sign_in_link = first_answer(reader)
    releases(reader)
    notification(reader)
    backup(reader)
    expect(pebble.orders, 1)
    second_copy(reader)
    missing_certificates(reader)
    links(reader, sign_in_link)
