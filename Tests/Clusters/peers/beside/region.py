"""A region with jobs, and what an operator does with them."""
import pathlib
import time

from harness import Cluster, Failure, eventually, expect, expect_in

from .hosts import client_role

LASTING = ("trap 'echo signalled' USR1; trap 'kill $!; exit 0' INT TERM; echo started; "
           "sleep 999999 & while kill -0 $!; do wait; done")
ROLLING = """count = 2
    spread { attribute = "${node.unique.id}" }
    update { min_healthy_time = "1s" }
    migrate { min_healthy_time = "1s" }
    network {
      port "http" {}
    }"""
SERVICE = 'service {\nname = "web"\nport = "http"\nprovider = "nomad"\ntags = ["nomadd.register=early"]\n}'
READER = r'{{ with nomadVar \"nomad/jobs/reader\" }}{{ .word }}{{ end }} {{ len (nomadService \"web\") }}'


def job_file(name, kind="service", script=LASTING, group="", template="text"):
    return f"""job "{name}" {{
      datacenters = ["dc1"]
      type = "{kind}"
      group "main" {{
        {group}
        task "main" {{
          driver = "raw_exec"
          config {{
            command = "/bin/sh"
            args = ["-c", "{script}"]
          }}
          template {{
            data = "{template}"
            destination = "local/file"
            change_mode = "noop"
          }}
          resources {{
            cpu = 20
            memory = 64
          }}
        }}
      }}
    }}\n"""


def processes():
    """The allocation of each task's process, by PID."""
    found = {}
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            if (path / "cmdline").read_text().split("\0")[:2] == ["sleep", "999999"]:
                found[int(path.name)] = (path / "environ").read_text().partition("NOMAD_ALLOC_ID=")[2][:36]
        except OSError:
            pass  # The process has just exited.
    return found


class Region(Cluster):
    def __init__(self, site, servers, clients):
        super().__init__(servers, clients)
        self.site = site
        self.version, self.words = -1, 0

    def command(self, *arguments):
        return self.servers[0].command(*arguments)

    def running(self, job=None):
        return [each for each in self.ask("allocations")
                if each["ClientStatus"] == "running" and job in (None, each["JobID"])]

    def instance(self, job):
        for allocation in self.running(job):
            return allocation["ID"]
        raise Failure(f"{job} does not run")

    def node(self, client):
        return client.ask("agent/self")["stats"]["client"]["node_id"]

    def await_voters(self):
        for server in self.servers:
            eventually(lambda: expect(
                sorted((one["Address"], one["Voter"]) for one in server.ask("operator/raft/configuration")["Servers"]),
                sorted((f"{one.address}:4647", True) for one in self.servers)))

    def await_clients(self):
        eventually(self.check_clients)

    def await_processes(self):
        eventually(lambda: expect(sorted(processes().values()), sorted(each["ID"] for each in self.running())))

    def form(self):
        if self.site.prepare:
            self.site.prepare(self.servers[0])
            self.site.prepare = None
        self.await_voters()
        self.await_clients()

    def roll_out(self):
        """Runs the next version of a service."""
        group = ROLLING + ("\n" + SERVICE if self.site.has_variables else "")
        self.command("job run -", job_file("web", group=group, template=f"version {self.version + 1}"))
        self.version += 1
        eventually(lambda: expect([each["JobVersion"] for each in self.running("web")], [self.version] * 2))
        eventually(lambda: expect(self.ask("job/web/deployment")["Status"], "successful"))
        self.await_processes()

    def run_batch(self):
        self.command("job run -", job_file("once", "batch", "echo done"))
        eventually(lambda: expect(self.ask("job/once/summary")["Summary"]["main"]["Complete"], 1))

    def run_system(self):
        self.command("job run -", job_file("everywhere", "system"))
        eventually(lambda: expect(len({each["NodeID"] for each in self.running("everywhere")}), len(self.clients)))

    def run_reader(self):
        self.command("var put nomad/jobs/reader word=word0")
        self.replace_reader()

    def replace_reader(self):
        if self.running("reader"):
            self.command("job stop -detach reader")
            eventually(lambda: expect(self.running("reader"), []))
        self.command("job run -", job_file("reader", "system", template=READER))
        eventually(lambda: expect(len(self.running("reader")), len(self.clients)))
        self.change_variable()

    def change_variable(self):
        expect(self.ask("var/nomad/jobs/reader")["Items"], {"word": f"word{self.words}"})
        self.words += 1
        self.command(f"var put -force nomad/jobs/reader word=word{self.words}")
        eventually(lambda: expect(sorted(each["AllocID"] for each in self.ask("service/web")),
                                  sorted(each["ID"] for each in self.running("web"))))
        files = [self.site.home / each["NodeName"] / "alloc" / each["ID"] / "main/local/file"
                 for each in self.running("reader")]
        eventually(lambda: expect([each.read_text() for each in files], [f"word{self.words} 2"] * len(self.clients)))

    def undisturbed(self, step, *arguments):
        """Checks that the tasks have the same processes after `step`, when every client has taken new work."""
        self.await_processes()
        before = processes()
        step(*arguments)
        self.form()
        probe = f"probe{len(self.site.results)}"
        self.command("job run -detach -", job_file(probe, "system"))
        eventually(lambda: expect(len(self.running(probe)), len(self.clients)))
        self.ask(f"job/{probe}", None, "DELETE")
        eventually(lambda: expect(len(self.running(probe)), 0))
        self.await_processes()
        expect(processes(), before)

    def restart(self, agents):
        for agent in agents:
            agent.kill()
        time.sleep(1)
        for agent in agents:
            if agent in self.clients:
                agent.role = client_role(agent.number, self.servers)
            agent.start()

    def drain(self):
        node = self.ask(f"allocation/{self.instance('web')}")["NodeID"]
        expect_in(self.command(f"node drain -enable -yes {node}"), "Drain complete")
        eventually(lambda: expect([each["Name"] for each in self.running() if each["NodeID"] == node], []))
        eventually(lambda: expect(len(self.running("web")), 2))
        self.await_processes()

    def stop_jobs(self):
        for job in self.ask("jobs"):
            self.command(f"job stop -detach -purge {job['ID']}")
        eventually(lambda: expect(processes(), {}))
        if self.site.has_variables:
            eventually(lambda: expect(self.ask("service/web"), []))
