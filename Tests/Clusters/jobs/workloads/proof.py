"""A rolling update and killed agents, while requests go to whatever the catalogue lists."""
import collections
import os
import random
import re
import threading
import time

from harness import Failure, eventually, fetch, processes, shell, wait

GROUPS = [("docker", "host"), ("docker", "bridge"), ("exec", "bridge"), ("raw_exec", "bridge")]
COUNT = 2

# The server takes a moment to listen, as real ones do. The service leaves `provider` out, and there is no Consul.
GROUP = """
  group "%(driver)s-%(mode)s" {
    count = %(count)d
    shutdown_delay = "3s"
    spread { attribute = "${node.unique.id}" }
    update { min_healthy_time = "1s" }
    network {
      mode = "%(mode)s"
      port "http" { to = 8080 }
    }
    service {
      name = "web"
      port = "http"
      check {
        type = "http"
        path = "/"
        interval = "1s"
        timeout = "2s"
      }
      check {
        name = "inside"
        type = "script"
        task = "web"
        command = "/bin/busybox"
        args = ["wget", "-Y", "off", "-qO-", "127.0.0.1:8080"]
        interval = "3s"
        timeout = "5s"
      }
    }
    task "web" {
      driver = "%(driver)s"
      kill_timeout = "1s"
      config {
        %(image)s
        command = "/bin/sh"
        args = ["-c", "cd $NOMAD_TASK_DIR; echo %(version)s >index.html; sleep 0.5; exec busybox httpd -f -p 8080"]
      }
      resources {
        cpu = 20
        memory = 32
      }
    }
  }
"""


class Load(threading.Thread):
    """Queries the catalogue before each request, and never retries a request."""

    def __init__(self, servers):
        super().__init__(daemon=True)
        self.servers, self.answers, self.failures, self.is_wanted = servers, [], [], True
        self.start()

    def instances(self):
        # Like a load balancer, it stays with one server until that fails.
        for _ in self.servers:
            try:
                return self.servers[0].ask("service/web?stale")
            except Failure:
                self.servers = self.servers[1:] + self.servers[:1]
        return []

    def run(self):
        while self.is_wanted:
            url = "the catalogue"
            try:
                url = "http://%(Address)s:%(Port)d/" % random.choice(self.instances())
                self.answers.append(fetch(url).strip())
            except Exception as error:
                self.failures.append(f"{url}: {error}")
            time.sleep(0.005)

    def finish(self):
        self.is_wanted = False
        self.join()
        if self.failures or not self.answers:
            raise Failure(f"{len(self.failures)} requests failed, first {self.failures[:3]}")
        versions = ", ".join(f"{count} by {name}" for name, count in sorted(collections.Counter(self.answers).items()))
        return f"{len(self.answers)} requests answered ({versions}), 0 failed"


def deploy(server, version):
    groups = "".join(GROUP % {
        "driver": driver, "mode": mode, "count": COUNT, "version": f"v{version}",
        "image": 'image = "busybox:1"\nports = ["http"]' if driver == "docker" else "",
    } for driver, mode in GROUPS)
    server.ask("jobs", server.parse('job "web" {%s}' % groups))
    wait(f"the deployment of v{version}", lambda: any(
        (each["JobVersion"], each["Status"]) == (version, "successful") for each in server.ask("job/web/deployments")),
        240)


def ports_in_dns(server, client):
    """The ports of the SRV records, which must be those of the catalogue."""
    ports = re.findall(r"= 1 1 (\d+)", shell(f"busybox nslookup -type=srv web.service.nomad {client.address}:4653"))
    if sorted(map(int, ports)) != sorted(each["Port"] for each in server.ask("service/web")):
        raise Failure(f"DNS and the catalogue differ: {ports}")
    return ports


def web_servers():
    return {number for number, command in processes().items() if command.startswith("busybox httpd")}


def tasks(server):
    return {(each["ID"], each["TaskStates"]["web"]["StartedAt"]) for each in server.running("web")}


def is_back(agent):
    """Through this agent, every client reports that all its checks pass."""
    checks = [check for name, _ in tasks(agent) for check in (agent.ask(f"allocation/{name}/checks") or {}).values()]
    return [check["Status"] for check in checks] == ["success"] * (2 * COUNT * len(GROUPS))


def leftovers():
    leases = [name for name in os.listdir("/run/cni/nomad") if name[0].isdigit()]
    rules = re.findall(r"172\.26\.64\.[1-9]", shell("iptables-save"))
    links = shell("docker ps -aq; ip -o link show type veth").splitlines()
    return [*web_servers(), *os.listdir("/run/netns"), *leases, *rules, *links]


def run(machine):
    start = time.monotonic()

    def say(text):
        print(f"{time.monotonic() - start:5.1f} s  {text}", flush=True)

    servers, clients = machine.cluster(3, 2)
    server = servers[0]
    say("3 servers and 2 clients are ready")
    deploy(server, 0)
    say(f"v0 is healthy: {COUNT} allocations each of " + ", ".join(f"{driver} ({mode})" for driver, mode in GROUPS))
    ports = eventually(lambda: ports_in_dns(server, clients[0]))
    say(f"web.service.nomad has {len(ports)} SRV records")

    load = Load(servers)
    deploy(server, 1)
    say(f"rolling update to v1: {load.finish()}")

    # A web server forks for each request, so only a quiet moment shows the tasks themselves.
    before = wait("the end of v0", lambda: len(found := web_servers()) == COUNT * len(GROUPS) and found)
    allocations = wait("its report", lambda: len(found := tasks(server)) == len(before) and found)
    load = Load(servers)
    for agent in servers + clients:
        agent.kill()
        time.sleep(1)
        agent.start()
        wait(f"the return of {agent.name}", lambda: is_back(agent))
        if not before <= web_servers() or tasks(server) != allocations:
            raise Failure(f"a task was lost with {agent.name}")
        say(f"kill -9 {agent.name}, started again: the same {len(before)} processes, all checks pass")
    say(f"meanwhile: {load.finish()}")

    server.stop("web")
    wait("the clean-up", lambda: not leftovers() and not server.ask("service/web"))
    say("job stopped: no process, container, namespace, address, rule or service is left")
