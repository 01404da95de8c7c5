"""Groups that wait for each other, a migration between them, and a service that ends."""
import pathlib

from harness import eventually, expect, expect_in, sandbox, wait
from monitoring.health import ALONE, is_green, says
from monitoring.page.cluster import agent, run, running

GROUP = """
  group "%s" {
    meta { %s }
    restart { attempts = 0 }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "cd %s; echo %s | tee -a starts; %s"]
      }
    }
  }"""


def shop(build, reverts=True):
    """The migration waits for the file `code`, and exits with its content."""
    groups = [
        ("db", "", "db", "exec sleep 999"),
        ("migrate", 'nomadd_after = "db:healthy"', f"migrate{build}",
         "until [ -s code ]; do sleep 0.1; done; read n < code; rm code; exit $n"),
        ("web", 'nomadd_after = "migrate:completed"', f"web{build}", "exec sleep 999"),
        ("admin", '\nnomadd_after = "web:healthy"\nnomadd_ends = "true"\n', "admin", "true")]
    update = f'update {{\n min_healthy_time = "1s"\n auto_revert = {str(reverts).lower()}\n}}'
    body = "".join(GROUP % (name, meta, sandbox.HOME, word, script) for name, meta, word, script in groups)
    return f'job "shop" {{\n{update}{body}\n}}\n'


def test_order(options):
    node = agent(options.nomadd, "node", 1, ALONE).start()
    wait("the node", lambda: [each["Status"] for each in node.ask("nodes")] == ["ready"])
    code, starts = pathlib.Path(sandbox.HOME, "code"), pathlib.Path(sandbox.HOME, "starts")
    starts.touch()

    def ends(version, status, *started):
        eventually(lambda: expect([node.ask("job/shop/deployment")[key] for key in ("JobVersion", "Status")],
                                  [version, status]), 60)
        expect(tuple(starts.read_text().split()), started)
        expect(sorted(each["TaskGroup"] for each in running(node, "shop")), ["db", "web"])
        starts.write_text("")

    expect_in(node.run(options.cli, ["job", "run", "-"], shop(1).replace("db:", "web:"), status=1), "has a cycle")
    run(node, shop(1))
    wait("the migration", lambda: "migrate1" in starts.read_text())
    says(node, "shop", "Group web waits for migrate to complete.")
    expect_in(node.run(options.cli, ["job", "status", "shop"]), "Waits For", "migrate:completed")
    # The step ends while there is neither a leader nor a client.
    node.kill()
    code.write_text("0\n")
    node.start()
    ends(0, "successful", "db", "migrate1", "web1", "admin")
    is_green(node, "shop")
    row = node.ask("overview")["Jobs"][0]
    expect([row[key] for key in ("State", "Running", "Wanted", "Complete")], ["running", 2, 2, 2])
    expect_in(node.run(options.cli, ["job", "logs", "shop"]), "migrate1")

    node.run(options.cli, ["system", "gc"])
    code.write_text("1\n")
    run(node, shop(2))
    ends(2, "successful", "migrate2")

    code.write_text("1\n")
    run(node, shop(2, reverts=False))
    ends(3, "failed", "migrate2")
    code.write_text("0\n")
    run(node, shop(2, reverts=False))
    ends(4, "successful", "migrate2", "web2")
    is_green(node, "shop")

    node.run(options.cli, ["system", "gc"])
    node.ask("job/shop/revert", {"JobID": "shop", "JobVersion": 0})
    ends(5, "successful", "web1")

    node.ask("job/shop", method="DELETE")
    eventually(lambda: expect(running(node, "shop"), []))
    run(node, shop(1))
    ends(7, "successful", "db", "web1")


def test_started_waits_for_the_main_task(options):
    node = agent(options.nomadd, "node", 1, ALONE).start()
    wait("the node", lambda: [each["Status"] for each in node.ask("nodes")] == ["ready"])
    prestart = f"""task "fill" {{
      driver = "raw_exec"
      lifecycle {{ hook = "prestart" }}
      config {{
        command = "/bin/sh"
        args    = ["-c", "until [ -e {sandbox.HOME}/filled ]; do sleep 0.1; done"]
      }}
    }}
    task "main" """
    web = (GROUP % ("web", "", sandbox.HOME, "web", "exec sleep 999")).replace('task "main" ', prestart)
    proxy = GROUP % ("proxy", 'nomadd_after = "web:started"', sandbox.HOME, "proxy", "exec sleep 999")
    run(node, f'job "shop" {{{web}{proxy}\n}}\n')
    wait("the prestart task", lambda: running(node, "shop"))
    expect(node.ask("job/shop/deployment")["TaskGroups"]["proxy"].get("WaitsFor"), ["web:started"])
    pathlib.Path(sandbox.HOME, "filled").touch()
    wait("both groups", lambda: len(running(node, "shop")) == 2)


def test_a_port_that_accepts_nothing_is_not_ready(options):
    node = agent(options.nomadd, "node", 1, ALONE).start()
    wait("the node", lambda: [each["Status"] for each in node.ask("nodes")] == ["ready"])
    pathlib.Path(sandbox.HOME, "server.py").write_text("""import os, socket, time
server = socket.create_server(("", 8123))
while not os.path.exists("loaded"):
    time.sleep(0.1)
accepted = server.accept()
time.sleep(999)
""")
    routed = """update { min_healthy_time = "4s" }
    network {
      port "http" { static = 8123 }
    }
    service {
      provider = "nomad"
      port     = "http"
      tags     = ["traefik.enable=true"]
    }
    task "main" """
    web = GROUP % ("web", 'nomadd_ready = "true"', sandbox.HOME, "web", "exec /usr/bin/python3 server.py")
    run(node, 'job "shop" {%s\n}\n' % web.replace('task "main" ', routed))
    eventually(lambda: expect_in(str(node.ask("job/shop/allocations")), "port 8123, but accepts no connection"), 60)
    expect(node.ask("job/shop/deployment")["Status"], "running")
    pathlib.Path(sandbox.HOME, "loaded").touch()
    eventually(lambda: expect(node.ask("job/shop/deployment")["Status"], "successful"), 60)
