"""Two applications on one host, each with a service `db` on port 5432 and no static port."""
from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker
from network.private.site import SERVE, group, inside, reached

CALLER = """group "{0}" {{
  task "{0}" {{
    driver       = "docker"
    kill_timeout = "1s"
    env {{ DATABASE = "db:5432" }}
    config {{
      image        = "busybox:1"
      network_mode = "{1}"
      args         = ["busybox", "sleep", "3600"]
    }}
  }}
}}
"""

STEPS = Steps()


class Site:
    def __init__(self):
        self.server, self.client = Host("server"), Host("client")
        self.client.run(f"ip route add default via {sandbox.ADDRESS}")
        start_docker([self.client], [Image("busybox:1")])
        (self.client.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
        self.server.run("nomadd init")
        self.client.join(self.server.token("client"))

    def submit(self, job, text, command="run -detach"):
        return self.server.run(f"nomad job {command} - 2>&1", answer=f'job "{job}" {{\n{text}}}\n')

    def finds(self, task, jobs):
        """Waits until ten requests of the task to `db:5432` are answered by just these jobs."""
        script = "for _ in $(busybox seq 10); do timeout 3 busybox wget -qO- http://db:5432 2>/dev/null || break; done"
        eventually(lambda: expect(set(self.client.run(f"{inside(task)} sh -c '{script}'").split()[1::2]), jobs), 180, 1)


@STEPS.add
def each_application_finds_its_own_database(site):
    for job, mode in (("shop", ""), ("blog", "host")):
        output = site.submit(job, group("db") + CALLER.format(job, mode))
        expect([word for word in ("ambiguous", "dynamic port") if word in output], [])
        site.finds(job, {job})
    site.finds("shop", {"shop"})


@STEPS.add
def an_ambiguous_name_is_announced(site):
    expect_in(site.submit("guest", CALLER.format("guest", "")), 'ambiguous: the jobs "blog" and "shop"')
    expect_in(site.submit("wiki", group("db"), "validate"), 'job "guest" uses the name db')
    template = 'template {\ndestination = "a"\ndata = "{{ range nomadService \\"db\\" }}{{ end }}"\n}\nconfig {'
    expect_in(site.submit("wiki", group("db").replace("config {", template), "validate"), '"db" in a template')


@STEPS.add
def a_database_that_is_down_is_not_replaced_by_another(site):
    # Scaling is refused until the deployment has ended.
    eventually(lambda: site.server.run("nomad job scale -detach shop db 0"), 180, 1)
    site.finds("guest", {"blog"})
    site.finds("shop", set())
    site.client.kill()
    site.finds("guest", {"blog"})
    site.finds("shop", set())
    site.client.start()


@STEPS.add
def a_job_that_gives_up_its_database_finds_that_of_the_namespace(site):
    site.submit("shop", CALLER.format("shop", ""))
    site.finds("shop", {"blog"})


@STEPS.add
def a_public_port_follows_its_host(site):
    def door(port):
        return 'type = "system"\n' + group("door", port, script=f"{SERVE} -fp 8080")

    def is_open():
        targets = {f"{site.client.address}:8080"}
        eventually(lambda: expect(reached(site.server, targets), targets), 180, 2)

    line = 'host_network = "public"'
    expect_in(site.submit("inner", door("static = 8081")), "answers only tasks and nodes", line)
    site.submit("door", door(f"static = 8080\n{line}"))
    is_open()
    container = site.client.run(f"{inside('db')} hostname")
    site.client.move()
    site.client.run(f"ip route add default via {sandbox.ADDRESS}")
    is_open()
    expect(site.client.run(f"{inside('db')} hostname"), container)


@STEPS.add
def static_ports_do_not_mix_databases(site):
    for job, port in (("crm", "static = 5432"), ("erp", "static = 5433\nto = 5432")):
        site.submit(job, group("db", port) + CALLER.format(job, ""))
        site.finds(job, {job})


@marks.docker
@marks.lasts(2)
def test_own_names(package):
    in_turn(STEPS, Site())
