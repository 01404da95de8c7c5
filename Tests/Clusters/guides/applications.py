"""The recipes for cron jobs and registries that `hosting.py` leaves, and the examples that `reference.py` writes.

One agent plays all nodes. It becomes a new host by losing the database and its state as a client.
"""
import os
import pathlib
import re
import shutil
import subprocess

from guides import hosting, reading, reference
from guides.database import CLIENT, await_database, make_images
from guides.recipes import pages
from harness import Failure, Steps, eventually, expect, expect_in, in_turn, marks, sandbox, wait
from harness.engines import Engine
from harness.secure import SecureServer
from jobs.engines import registry
from monitoring.page.cluster import running

RECIPES = (("exec.md", "Run a cron job"), ("exec.md", "Dump a database every night"),
           ("jobs.md", "Pull from a private registry"), ("jobs.md", "Give the login to one job only"))

STEPS = Steps()


class Site:
    def __init__(self, options):
        self.options, self.home = options, pathlib.Path(sandbox.HOME)
        sandbox.shell(f"ip link add switch up type bridge && ip address add {sandbox.ADDRESS}/24 dev switch")
        engine = Engine()
        for name in ("pg_dump", "pg_restore", "psql"):
            (self.home / "image/bin" / name).symlink_to(f"/pg/bin/{name}")
        make_images(engine, options.postgres)
        self.server = SecureServer(options.nomadd, "one", sandbox.ADDRESS, CLIENT).start()
        wait("the node", lambda: self.server.ask("nodes")[0]["Drivers"]["docker"]["Healthy"])
        self.server.await_root_key()

    def shell(self, lines, text=""):
        environment = {"PATH": f"{self.options.bin}:{os.environ['PATH']}", "NOMAD_ADDR": self.server.url,
                       "NOMAD_TOKEN": self.server.token, "NOMAD_CACERT": self.server.config / "tls/ca.pem"}
        result = subprocess.run(["sh", "-ec", lines], input=text, text=True, env=environment, cwd=self.home,
                                timeout=400, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        if result.returncode:
            raise Failure(f"`{lines}` ended with {result.returncode}: {result.stdout}")
        return result.stdout

    def play(self, start, values=None, page="exec.md"):
        """Runs a block, which is a job or commands. `values` replace the page's examples."""
        block = pages.block(page, start)
        text = block.fill(block.text, {"client2": "one", "client3": "one"} | (values or {}))
        return self.shell("nomad job run -detach -", text) if text.startswith("job ") else self.shell(text)

    def query(self, statement):
        return self.shell(f"nomad alloc exec -job db psql -U postgres -Atqc '{statement}'")

    def volume(self, name):
        (found,) = (each for each in self.server.ask("volumes?type=host") if each["Name"] == name)
        return self.server.ask(f"volume/host/{found['ID']}")

    def example(self, page, job, expected, values=None):
        """Runs the job at the top of a generated page, and returns its output."""
        self.play(f'job "{job}"', values, f"../reference/{page}.md")
        wait(f"the job {job}", lambda: self.server.ask(f"job/{job}")["Status"] == "dead", 180, 1)
        eventually(lambda: expect_in(self.shell(f"nomad job logs {job}"), expected), 20, 2)
        return self.shell(f"nomad job logs {job}")


def unlisted(found, listed):
    pattern = "|".join(re.sub(r"<\w+>", r"[\\w-]+", re.escape(name)) for name in listed)
    return [name for name in found if not re.fullmatch(pattern, name)]


@STEPS.add
def generated_pages(site):
    site.example("driver-keys", "keys", " 128 ")
    output = site.example("task-variables", "variables", "LISTEN=0.0.0.0:8000")
    expect(unlisted(re.findall(r"(NOMAD_\w+)=", output), reference.variable_names()), [])
    # A name that is not defined fails the template even where it is not called.
    names = "".join(f"{{{{ {name} }}}}" for group in reference.function_names().values() for name in group)
    uses = "".join(use for use, _ in reference.USES if "nomadVar" not in use)
    site.example("template-functions", "functions", "job: FUNCTIONS",
                 {"job: ": f"{{{{ if false }}}}{names}{{{{ end }}}}{uses} job: "})
    site.example("node-attributes", "attributes", "one has ")
    attributes = site.server.ask(f"node/{site.server.ask('nodes')[0]['ID']}")["Attributes"]
    expect(unlisted([name for name in attributes if "nomadd" not in name], reference.attribute_names()), [])


@STEPS.add
def private_registry(site):
    (site.home / "bin").mkdir()
    registry.Registry(site.home)
    (site.home / "password.txt").write_text(registry.PASSWORD)
    site.play("nomad var put", {"deploy": registry.USER}, "jobs.md")
    site.play('job "private"', {'"registry.example.com/shop:1"':
                                f'"{registry.PRIVATE}/shop:1"\nargs = ["busybox", "sleep", "1000"]'}, "jobs.md")
    wait("the private image", lambda: running(site.server, "private"), 120, 1)
    environment = site.shell("nomad alloc exec -job private busybox env")
    expect(("NOMAD_JOB_ID=private" in environment, f"={registry.PASSWORD}" in environment), (True, False))


@STEPS.add
def dump_and_restore(site):
    server = site.server
    for start in ("nomad var put", "…nomad acl policy apply"):
        site.play(start, page="database.md")
    (site.home / "db.nomad.hcl").write_text(pages.block("database.md", 'job "db"').text)
    site.shell("nomad deploy -detach db.nomad.hcl")
    await_database(server, site.options.postgres)
    wait("the database's task", lambda: running(server, "db"))
    site.query("create table orders as select 42 as number")
    for start in ('printf…"dumps"', 'job "dump"', "nomad job periodic force"):
        site.play(start)
    dump = wait("the dump", lambda: list(pathlib.Path(site.volume("dumps")["HostPath"]).glob("*.dump")), 120, 1)[0]
    shutil.copy(dump, site.home / "Mon.dump")

    site.query("drop table orders")
    expect(site.query("select count(*) from pg_stat_user_tables"), "0\n")
    site.play("nomad exec db pg_restore")
    expect(site.query("select number from orders"), "42\n")


@STEPS.add
def every_block_was_run(_):
    played = pages.claimed | set(hosting.BLOCKS.values())
    expect([each.place for recipe in RECIPES for each in reading.section(*recipe) if each not in played], [])


@marks.docker
@marks.peers("postgres")
@marks.lasts(3)
def test_applications(options):
    in_turn(STEPS, Site(options))
