"""`nomad node reboot` on hosts whose real systemd runs the package's unit.

Each systemd is process 1 of namespaces of its own, lacks CAP_SYS_BOOT, and knows no units but ours. Its `reboot.target`
makes it exit, and the test then boots the host again. So nothing here can reboot the machine.
"""
import contextlib
import http.server
import pathlib
import subprocess
import threading
import uuid

from guides.recipes import pages
from harness import Agent, Failure, eventually, expect, expect_in, fetch, marks, sandbox, shell, wait
from harness.traffic import Traffic, route, start_traefik
from jobs.tasks.shutdown import BOOT, UNITS, control_group

SETTINGS = """trusted_networks = ["10.0.0.0/24"]
server {{
  enabled          = true
  bootstrap_expect = {count}
  raft_multiplier  = 4
  server_join {{ retry_join = ["10.0.0.1"] }}
}}
client {{
  enabled           = true
  network_interface = "eth0"
  cpu_total_compute = 8000
  host_volume "data" {{ path = "/var/lib/data" }}
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
"""
JOB = """job "{name}" {{
  group "main" {{
    update {{ min_healthy_time = "1s" }}
    migrate {{ min_healthy_time = "2s" }}
    {group}
    task "main" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
    }}
  }}
}}
"""
DATABASE = JOB.format(name="db", script="echo $NOMAD_ALLOC_ID >>/var/lib/data/starts; exec sleep 9999",
                      group='volume "data" {\ntype = "host"\nsource = "data"\n}')
# Each group writes its name when it has stopped. The worker needs the store, and takes longer.
ORDERED = 'job "queue" {\n%s}\n' % "".join(
    f"""group "{name}" {{
    meta {{ nomadd_after = "{after}" }}
    update {{ min_healthy_time = "1s" }}
    task "main" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", "trap 'sleep {seconds}; echo {name} >>/var/lib/data/stops; exit' INT; sleep 9999 & wait"]
      }}
    }}
  }}
"""
    for name, seconds, after in [("store", 0, ""), ("worker", 3, "store:started")])
WEB = JOB.format(name="web", script="echo ok >web; exec busybox httpd -f -p $NOMAD_PORT_http", group=f"""count = 2
    shutdown_delay = "5s"
    network {{
      port "http" {{}}
    }}
    service {{
      provider = "nomad"
      name     = "web"
      port     = "http"
      {route("web")}
      check {{
        type     = "http"
        path     = "/web"
        interval = "1s"
        timeout  = "5s"
      }}
    }}""")


class Machine(Agent):
    """A server that runs tasks. It boots again whenever its systemd exits, until `switch_off`."""

    def __init__(self, number, count, group):
        super().__init__([], f"host{number}", f"10.0.0.{number}", SETTINGS.format(count=count))
        self.home, self.data = self.data, pathlib.Path("/var/lib/nomadd")
        self.boots, self.is_on, self.lock = 0, True, threading.Lock()
        shell(f"""mkdir -p {self.home}/lib/data {self.home}/drop-ins {self.home}/units {group}/{self.name}
            install -D -m 644 {self.write_settings()} {self.home}/config/agent.hcl
            echo {uuid.uuid4().hex} >{self.home}/machine-id
            cp -r {sandbox.ROOT}/deploy/nomadd.service* {self.home}/units""")
        log = f"[Service]\nStandardOutput=append:{self.log}\nStandardError=inherit\n"
        units = UNITS | {"reboot.target": UNITS["poweroff.target"], "nomadd.service.d/log.conf": log}
        for name, text in units.items():
            (self.home / "units" / name).write_text(text)
        self.group = pathlib.Path(group, self.name)
        self.words = [*sandbox.add_machine(self.name, self.address), "unshare", "--mount", "sh", "-ec"]
        threading.Thread(target=self.keep_booting, daemon=True).start()

    def keep_booting(self):
        while True:
            with self.lock:
                if not self.is_on:
                    return
                self.boots += 1
                group = self.group / str(self.boots)
                group.mkdir()
                script = f"""mount --bind {self.home}/lib /var/lib && mount --bind {self.home}/config /etc/nomadd.d
                    mount --bind {self.home}/drop-ins /etc/systemd/system
                    mount --bind {self.home}/machine-id /etc/machine-id
                    {BOOT.format(group=group, home=self.home)}"""
                process = subprocess.Popen([*self.words, script], stdin=subprocess.DEVNULL, **sandbox.log("systemd"))
            process.wait()

    def switch_off(self):
        with self.lock:
            self.is_on = False


@contextlib.contextmanager
def machines(programs, count):
    home = sandbox.HOME
    shell(f"""cp -a /etc {home}/etc && mount --bind {home}/etc /etc && mkdir -p /etc/nomadd.d /run/upper /run/work
        mount -t overlay -o lowerdir=/usr/bin,upperdir=/run/upper,workdir=/run/work programs /usr/bin
        touch /usr/bin/nomadd /etc/machine-id && mount --bind {programs}/nomadd /usr/bin/nomadd
        systemd-sysusers {sandbox.ROOT}/deploy/nomadd.sysusers 2>&1""")
    with control_group() as group, contextlib.ExitStack() as stack:
        hosts = [Machine(number + 1, count, group) for number in range(count)]
        for host in hosts:
            stack.callback(host.switch_off)
        wait("the nodes", lambda: [node["Status"] for node in hosts[0].ask("nodes")] == ["ready"] * count, 180, 0.5)
        hosts[0].await_root_key()
        yield hosts


def start_balancer(hosts):
    """Returns an agent that stands for whichever host answers, because Traefik can ask only one address."""
    order = list(hosts)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            for host in list(order):
                with contextlib.suppress(Failure):
                    body = fetch(host.url + self.path, timeout=1).encode()
                    order.sort(key=lambda each: each is not host)
                    self.send_response(200)
                    for name, value in (("Index", "1"), ("LastContact", "0"), ("KnownLeader", "true")):
                        self.send_header(f"X-Nomad-{name}", value)
                    self.end_headers()
                    return self.wfile.write(body)

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 4646), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return Agent([], "balancer", "127.0.0.1")


def places(host, job):
    return sorted(one["NodeName"] for one in host.ask(f"job/{job}/allocations") if one["ClientStatus"] == "running")


def await_end(host, seconds):
    """Returns the record of the run once that is not running."""
    return wait("the end", lambda: (run := host.ask("operator/reboot")["Run"])["Status"] != "running" and run,
                seconds, 1)


def since_the_order(host):
    """The entries of the timeline from the beginning of the first host's turn."""
    entries = host.ask("timeline")["Entries"]
    start = min((each["At"] for each in entries if each["Text"] == "was rebooted"), default=0)
    return [(each["Text"], each["Detail"][:14]) for each in entries
            if each["At"] >= start and each["Kind"] not in ("release", "outcome", "leader")]


@marks.root
def test_the_only_host(options):
    command = f"{options.bin}/nomad"
    with machines(options.bin, 1) as [host]:
        host.run(command, ["job", "run", "-"], DATABASE)
        host.run(command, ["job", "run", "-"], ORDERED)
        expect_in(host.run(command, ["node", "reboot", "host1"], "n\n", status=1),
                  "db pauses: its volume data is on this host.", "host1 is the only server", "Nothing was changed")
        expect(host.ask("operator/reboot")["Run"], None)
        # The guide's command, which is detached because the only server goes away.
        [(_, recipe, shown)] = pages.block("form.md", "$ sudo nomad node reboot").steps()
        expect_in(host.run(command, [*recipe.removeprefix("sudo nomad").split(), "-detach"], "y\n"),
                  *(line for line in shown if line.startswith(("db ", "The servers "))))
        expect(await_end(host, 240)["Text"], "Rebooted host1.")
        expect_in(host.run(command, ["node", "reboot", "-yes", "host1"]), "rebooted within the last hour")
        eventually(lambda: expect(since_the_order(host), [("was rebooted", "It was ordered")]), 60, 1)
        first, second = (host.home / "lib/data/starts").read_text().split()
        expect((host.home / "lib/data/stops").read_text().split(), ["worker", "store"])
        [node] = host.ask("nodes")
        expect((host.boots, first, node["SchedulingEligibility"]), (2, second, "eligible"))
        version = host.run(command, ["version"]).split()[1]
        for words in (["node", "status"], ["server", "members"]):
            expect_in(host.run(command, words), " nomadd", f" {version}")


@marks.root
@marks.lasts(4)
@marks.peers("traefik")
def test_three_hosts_under_load(options):
    command = f"{options.bin}/nomad"
    with machines(options.bin, 3) as hosts:
        def nomad(line, text=""):
            output = hosts[0].run(command, line.split(), text)
            print(f"$ nomad {line}\n{output}" if "job run" not in line else "", end="")
            return output

        def crowd():
            """Puts both instances of `web` on host2."""
            for name in ("host1", "host3"):
                nomad(f"node eligibility -disable {name}")
            for one in hosts[0].ask("jobs?prefix=web") and hosts[0].ask("job/web/allocations"):
                if one["ClientStatus"] == "running" and one["NodeName"] != "host2":
                    nomad(f"alloc stop {one['ID']}")
            nomad("job run -", WEB)
            nomad("job run -", DATABASE)
            for name in ("host1", "host3"):
                nomad(f"node eligibility -enable {name}")
            eventually(lambda: expect_in(nomad("status"), "2 instances run on host2", "nomad job spread web"), 90, 3)

        crowd()
        nomad("job spread web")
        expect(len(set(places(hosts[0], "web"))), 2)
        crowd()
        url = start_traefik(options.traefik, start_balancer(hosts), 8080) + "/web"
        eventually(lambda: fetch(url))
        leader = next(host.name for host in hosts if hosts[0].ask("status/leader").startswith(host.address))
        with Traffic(url) as traffic:
            # The first terminal is lost, and the second follows the same run.
            eventually(lambda: nomad("node reboot -all -yes -detach"))
            follower = subprocess.run([command, "node", "reboot", "-all", f"-address={hosts[0].url}"], text=True,
                                      stdin=subprocess.DEVNULL, capture_output=True, timeout=900)
        print(follower.stdout, follower.stderr, f"{traffic.count} requests, {len(traffic.failures)} failed")
        expect((follower.returncode, traffic.failures, traffic.count > 500), (0, [], True))
        expect([host.boots for host in hosts], [2, 2, 2])
        expect([line for line in follower.stdout.splitlines() if "takes no new work" in line][-1].split()[1], leader)
        expect((len(set(places(hosts[0], "web"))), places(hosts[0], "db")), (2, ["host2"]))
        expect(len((hosts[1].home / "lib/data/starts").read_text().split()), 2)
        expect({node["SchedulingEligibility"] for node in hosts[0].ask("nodes")}, {"eligible"})
        nomad("node reboot -status")
        eventually(lambda: expect(nomad("timeline").count("It was ordered with"), 3), 60, 2)
