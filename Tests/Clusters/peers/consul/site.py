"""An agent that is server and client, and jobs whose task is a web server."""
import json
import pathlib

from harness import Agent, Failure, eventually, expect, expect_in, sandbox

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
CLIENT = """client {
      enabled = true
      network_interface = "lo"
      cpu_total_compute = 100000
      memory_total_mb = 100000
      gc_disk_usage_threshold = 100
      template {
        wait {
          min = "100ms"
          max = "1s"
        }
      }
      options {
        "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
        "driver.allowlist" = "raw_exec"
      }
      %s
    }
    plugin "raw_exec" { config { enabled = true } }
    """


def page(name):
    """The file that every task serves as /NAME, if it exists."""
    return pathlib.Path(sandbox.HOME, "pages", name)


def check(path="/up", interval="1s", more=""):
    keys = f'name = "up"\ntype = "http"\npath = "{path}"\ninterval = "{interval}"\ntimeout = "5s"'
    return f"check {{\n{keys}\n{more}\n}}\n"


def template(source):
    return f'template {{\ndata = {json.dumps(source)}\ndestination = "local/f"\nsplay = "0s"\n}}\n'


class Site:
    def __init__(self, program, consul, settings="", address="127.0.0.2"):
        self.consul = consul
        page("").mkdir(exist_ok=True)
        page("up").touch()
        self.agent = Agent(program, f"agent-{address}", address, f"""{settings}
            advertise {{ http = "{address}"  rpc = "{address}"  serf = "{address}" }}
            server {{ enabled = true  bootstrap_expect = 1 }}
            {CLIENT % ""}""").start(ENVIRONMENT)
        self.ask = self.agent.ask
        # The identities of services need it too, and no job is placed until it is there.
        self.agent.await_root_key()

    def attributes(self, name=None):
        for node in self.ask("nodes"):
            if node["Name"] == (name or self.agent.name) and node["Status"] == "ready":
                return self.ask(f"node/{node['ID']}")["Attributes"]
        raise Failure(f"the node {name or self.agent.name} is not ready")

    def await_consul(self, name=None):
        eventually(lambda: expect(self.attributes(name).get("consul.datacenter"), "dc1"))
        return self

    def run(self, name, service="", task="", group="", count=1, deadline="80s"):
        """Registers a job with a service of the same name, unless `service` is None."""
        service = "" if service is None else f'service {{\nname = "{name}"\nport = "http"\n{service}\n}}'
        job = self.ask("jobs/parse", {"Canonicalize": True, "JobHCL": f"""job "{name}" {{
            group "g" {{
              count = {count}
              update {{
                max_parallel = 1
                min_healthy_time = "1s"
                healthy_deadline = "{deadline}"
              }}
              reschedule {{
                attempts = 0
                unlimited = false
              }}
              restart {{ delay = "1s" }}
              network {{
                port "http" {{}}
              }}
              {service}
              {group}
              task "t" {{
                driver = "raw_exec"
                config {{
                  command = "busybox"
                  args = ["httpd", "-f", "-p", "${{NOMAD_PORT_http}}", "-h", "{page('')}"]
                }}
                logs {{ disabled = true }}
                {task}
              }}
            }}
          }}"""})
        self.ask("jobs", {"Job": job})

    def deployment(self, name):
        """The status of the deployment of the job's current version; None if it has none yet."""
        version, found = self.ask(f"job/{name}")["Version"], self.ask(f"job/{name}/deployment")
        return found["Status"] if found and found["JobVersion"] == version else None

    def await_deployment(self, name, status="successful"):
        def has_ended():
            if (found := self.deployment(name)) not in ("successful", "failed"):
                raise Failure(f"the deployment of {name} is {found}: {self.events(name)}")
            return found
        expect(eventually(has_ended), status)

    def allocations(self, name):
        return sorted(self.ask(f"job/{name}/allocations"), key=lambda each: each["CreateIndex"])

    def states(self, name):
        return [each["TaskStates"]["t"] for each in self.allocations(name) if each["TaskStates"]]

    def events(self, name):
        return "\n".join(event["DisplayMessage"] for state in self.states(name) for event in state["Events"])

    def await_events(self, name, *texts):
        eventually(lambda: expect_in(self.events(name), *texts))

    def restarts(self, name):
        return sum(state["Restarts"] for state in self.states(name))

    def rendered(self, name):
        return [(self.agent.data / "alloc" / each["ID"] / "t/local/f").read_text() for each in self.allocations(name)]

    def verdicts(self, name):
        return [each for each in self.ask("overview")["Verdicts"] or [] if each["JobID"] == name]

    def await_cause(self, name, text):
        eventually(lambda: expect_in(" ".join(each["Cause"] for each in self.verdicts(name)), text))
