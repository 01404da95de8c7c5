"""A small cluster as people have them: three servers, three nodes, and a job for each kind of problem."""
import time

from harness import Agent, Cluster, wait

NODE = """
client {
  enabled = true
  servers = ["127.0.0.1:4647", "127.0.0.2:4647", "127.0.0.3:4647"]
  network_interface = "lo"
  cpu_total_compute = %d
  memory_total_mb = %d
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
plugin "raw_exec" { config { enabled = true } }
"""
SERVER = 'server {\n enabled = true\n bootstrap_expect = %d\n retry_join = ["127.0.0.1:4648"]\n%s}\n'
SERVES = r"""
printf '\033[32mINFO\033[0m  listening on port %s\n' "$NOMAD_PORT_http"
for path in / /cart /login /api/orders /health; do
  printf '\033[32mINFO\033[0m  GET %s 200 in %d ms\n' $path $((NOMAD_ALLOC_INDEX * 3 + 4))
done
printf '\033[33mWARN\033[0m  slow query: SELECT * FROM orders took 812 ms\n' >&2
touch local/requests; exec tail -f local/requests
"""
CRASHES = 'echo "worker 2.4.1 starts"; echo "reading settings" >&2; echo "fatal: QUEUE_URL is not set" >&2; exit 3'
PORT = """network {
      port "http" {}
    }
    service {
      name     = "%s"
      provider = "nomad"
      port     = "http"
      tags     = ["http", "public", "nomadd.register=early"]
    }"""
HTTPD = "mkdir -p local/www; touch local/www/health; exec busybox httpd -f -p $NOMAD_PORT_http -h local/www"
CHECKED = """network {
  port "http" {}
}
service {
  name = "%s"
  port = "http"
  %s
  check {
    name = "up"
    type = "http"
    path = "/health"
    interval = "1s"
    timeout = "20s"
  }
}"""


def job_file(name, script=SERVES, count=1, memory=256, top="", group="", canaries=0):
    """HCL. `top` and `group` are more lines for the job and its only group.

    The task has a home of its own, so that a shell in it does not run the start-up files of whoever runs the tests.
    """
    update = f'update {{\n      min_healthy_time = "1s"\n      max_parallel = 3\n      canary = {canaries}\n    }}'
    return f"""job "{name}" {{
  {top}
  group "app" {{
    count = {count}
    {"" if "type" in top else update}
    {group}
    task "main" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", <<EOT
{script.strip()}
EOT
        ]
      }}
      resources {{
        cpu    = 300
        memory = {memory}
      }}
      env {{
        HOME = "${{NOMAD_TASK_DIR}}"
      }}
    }}
  }}
}}
"""


def run(agent, text):
    """Registers a job file, with its source."""
    job = agent.ask("jobs/parse", {"JobHCL": text, "Canonicalize": True})
    return agent.ask("jobs", {"Job": job, "Submission": {"Source": text, "Format": "hcl2"}})


def running(agent, job):
    """The allocations of a job that run and are meant to."""
    found = agent.ask(f"job/{job}/allocations")
    return [each for each in found if (each["ClientStatus"], each["DesiredStatus"]) == ("running", "run")]


def agent(program, name, number, settings):
    address = f"127.0.0.{number}"
    settings += "advertise {\n" + "".join(f'  {port} = "{address}"\n' for port in ("http", "rpc", "serf")) + "}\n"
    return Agent([program], name, address, settings)


class PageCluster(Cluster):
    """Nothing runs until it is started, so that a test can watch the cluster form."""

    def __init__(self, program):
        self.program = program
        quick = ' heartbeat_grace = "4s"\n min_heartbeat_ttl = "2s"\n failover_heartbeat_ttl = "30s"\n'
        servers = [agent(program, f"server{number}", number, SERVER % (3, quick)) for number in (1, 2, 3)]
        for server in servers:
            server.is_favoured = True
        sizes = {"atlas": (8000, 8192), "birch": (6000, 4096), "cedar": (4000, 4096), "pi": (1500, 1024)}
        self.nodes = {name: agent(program, name, 11 + index, NODE % size)
                      for index, (name, size) in enumerate(sizes.items())}
        self.first = servers[0]
        super().__init__(servers, list(self.nodes.values()))

    def fill(self):
        """Healthy jobs, and one that crashes, one that does not fit, failing periodic runs and a waiting canary."""
        first = self.first
        self.nodes["pi"].kill()
        first.await_root_key()
        wait("the node to be missed", lambda: first.ask(f"node/{self.node_id('pi')}")["Status"] == "down")
        spread = 'spread { attribute = "${node.unique.name}" }'
        run(first, job_file("web", count=3, memory=512, top=spread, group=PORT % "web"))
        run(first, job_file("api", count=2, memory=768, group=PORT % "api", canaries=1))
        run(first, job_file("metrics", memory=128, top='type = "system"'))
        run(first, job_file("database", memory=16384))
        run(first, job_file("worker", CRASHES, group='restart {\n attempts = 5\n delay = "10m"\n interval = "2h"\n}'))
        later = (time.gmtime().tm_hour + 9) % 24
        once = "restart { attempts = 0 }\nreschedule { attempts = 0 }"
        run(first, job_file("backup", 'echo "pg_dump: could not connect to db:5432" >&2; exit 1', group=once,
                            top='type = "batch"\nperiodic { crons = ["14 %d * * *"] }' % later))
        run(first, job_file("report", 'echo "report for $NOMAD_META_month"', group=once,
                            top='type = "batch"\nparameterized {\n meta_required = ["month"]\n}'))
        first.ask("job/backup/periodic/force", {})
        forced = int(time.time())
        first.ask("var/nomad/jobs/web", {"Items": {"DB_USER": "shop", "DB_PASSWORD": "correct horse"}}, "PUT")
        wait("the first version", lambda: (first.ask("job/api/deployment") or {}).get("Status") == "successful")
        # A run is named by its second, so two in the same one would be one run.
        wait("the next second", lambda: int(time.time()) > forced)
        first.ask("job/backup/periodic/force", {})
        run(first, job_file("api", count=2, memory=1024, group=PORT % "api", canaries=1))
        wait("the canary", lambda: first.ask("job/api/deployment")["TaskGroups"]["app"]["HealthyAllocs"] == 1)
