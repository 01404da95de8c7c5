"""Agents of both programs on virtual hosts, and the results of the checks."""
import http.client
import json
import os
import pathlib
import re
import subprocess
import sys
import time
import urllib.error
import urllib.request

WEB = urllib.request.build_opener(urllib.request.ProxyHandler({}))
PATIENCE = 90
SHORT_LOG = 'raft_snapshot_threshold = 8\nraft_snapshot_interval = "1s"\nraft_trailing_logs = 8'


class Failure(Exception):
    pass


def expect(found, wanted):
    if found != wanted:
        raise Failure(f"expected {wanted}, found {found}")


def expect_in(text, *parts):
    for part in parts:
        if part not in text:
            raise Failure(f"no {part!r} in {text!r}")


def eventually(attempt):
    """Retries `attempt` until it succeeds."""
    end = time.monotonic() + PATIENCE
    while True:
        try:
            return attempt()
        except Failure:
            if time.monotonic() > end:
                raise
        time.sleep(0.5)


def shell(command):
    subprocess.run(["sh", "-ec", command], check=True)


def isolated(*arguments):
    """Starts this program again with more arguments, in network, process and mount namespaces of its own."""
    # When this process exits for any reason, so does everything in the namespaces.
    words = ["setpriv", "--pdeathsig", "KILL"]
    words += ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # The shell stays as process 1, and reaps the orphans of killed agents.
    return subprocess.Popen([*words, "bash", "-c", '"$@"; exit', "bash", sys.executable, "-u", *sys.argv, *arguments])


class Site:
    def __init__(self, part, home, nomad, nomadd):
        self.part, self.home, self.nomad, self.nomadd = part, pathlib.Path(home), nomad, nomadd
        self.results, self.has_short_logs = [], False
        found = re.search(r"Nomad v(\d+)\.(\d+)\.\d+", subprocess.check_output([nomad, "version"], text=True))
        self.version_text, self.version = found[0], (int(found[1]), int(found[2]))
        self.has_variables = self.version >= (1, 4)
        shell("""mount -t tmpfs run /run
            ip link set lo up
            ip link add switch address 02:00:00:00:00:01 up type bridge
            ip address add 10.0.0.254/24 dev switch""")

    def check(self, title, step, *arguments, since=(1, 1)):
        """Runs one check, prints its line, and returns whether it passed."""
        if self.version < since:
            print(f"{self.part}: -       {title}: not in this version of Nomad")
            return True
        try:
            step(*arguments)
            print(f"{self.part}: ok      {title}")
            self.results.append(True)
        except Failure as failure:
            print(f"{self.part}: FAILED  {title}: {' '.join(str(failure).split())[:500]}")
            self.results.append(False)
        return self.results[-1]

    def server(self, number, is_nomad, known, count=3, region="global", more=""):
        has_short_log = self.has_short_logs and (not is_nomad or self.version >= (1, 5))
        return Agent(self, number, is_nomad, f"""
            region = "{region}"
            leave_on_terminate = true
            server {{
              enabled = true
              bootstrap_expect = {count}
              {more}
              {SHORT_LOG if has_short_log else ""}
              server_join {{
                retry_join = {json.dumps([f"10.0.0.{each}" for each in known])}
                retry_interval = "1s"
              }}
            }}""")

    def client(self, number, is_nomad, servers):
        return Agent(self, number, is_nomad, client_role(number, servers))


def client_role(number, servers, more=""):
    # The command would ask the client directly for logs and files. With a closed port it has to ask a server.
    # Nomad 1.11 measures its tasks only if it publishes their metrics.
    return f"""
        advertise {{ http = "10.0.0.{number}:1" }}
        telemetry {{ publish_allocation_metrics = true }}
        client {{
          enabled = true
          servers = {json.dumps([each.address for each in servers])}
          network_interface = "eth0"
          gc_disk_usage_threshold = 100
          {more}
          options {{
            "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
            "driver.allowlist" = "raw_exec"
          }}
        }}
        plugin "raw_exec" {{
          config {{ enabled = true }}
        }}"""


class Agent:
    def __init__(self, site, number, is_nomad, role):
        self.site, self.number, self.is_nomad, self.role = site, number, is_nomad, role
        self.name, self.address = f"{'nomad' if is_nomad else 'nomadd'}-{number}", f"10.0.0.{number}"
        self.data, self.log = site.home / self.name, site.home / f"{self.name}.log"
        shell(f"""ip netns add {self.name}
            ip link add cable{number} up master switch type veth peer name eth0 netns {self.name}
            ip -n {self.name} link set lo up
            ip -n {self.name} link set eth0 up
            ip -n {self.name} address add {self.address}/24 dev eth0""")
        self.start()

    def start(self):
        file = self.site.home / f"{self.name}.hcl"
        alone = "consul {\nauto_advertise = false\nserver_auto_join = false\nclient_auto_join = false\n}"
        file.write_text(f"""
            name = "{self.name}"
            data_dir = "{self.data}"
            bind_addr = "{self.address}"
            disable_update_check = true
            {alone if self.is_nomad else 'trusted_networks = ["10.0.0.254/32"]'}
            {self.role}\n""")
        program = [self.site.nomad, "agent"] if self.is_nomad else [self.site.nomadd]
        with open(self.log, "a") as log:
            self.process = subprocess.Popen(
                ["nsenter", f"--net=/run/netns/{self.name}", *program, "-config", file], stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ask(self, path, body=None, method=None):
        request = urllib.request.Request(
            f"http://{self.address}:4646/v1/{path}", body and json.dumps(body).encode(), method=method)
        try:
            with WEB.open(request, timeout=20) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            raise Failure(f"{self.name}: {path}: {error.code} {error.read().decode()}") from error
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"{self.name}: {path}: {error}") from error

    def begin(self, line, output):
        """Runs HashiCorp's CLI against this agent."""
        environment = dict(PATH=os.environ["PATH"], NOMAD_ADDR=f"http://{self.address}:4646", NOMAD_REGION="global")
        return subprocess.Popen(["timeout", str(PATIENCE), self.site.nomad, *line.split()], env=environment, text=True,
                                stdin=subprocess.PIPE, stdout=output, stderr=subprocess.STDOUT)

    def command(self, line, text="", status=0):
        process = self.begin(line, subprocess.PIPE)
        output = process.communicate(text)[0]
        if process.returncode != status:
            raise Failure(f"{self.name}: `nomad {line}` ended with {process.returncode}: {output[-300:]}")
        return output
