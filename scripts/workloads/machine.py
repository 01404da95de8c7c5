"""A private network with a Docker engine, and agents on it."""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request

UNIT = pathlib.Path(__file__).resolve().parents[2] / "deploy/nomadd-client.service"
WEB = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Failure(Exception):
    pass


def shell(command):
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True).stdout


def fetch(url, body=None, method=None):
    with WEB.open(urllib.request.Request(url, body and json.dumps(body).encode(), method=method), timeout=10) as answer:
        return answer.read().decode()


def wait(what, condition, seconds=60, pause=0.1, tolerated=OSError):
    end, problem = time.monotonic() + seconds, ""
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except tolerated as error:
            problem = f" ({error})"
        time.sleep(pause)
    raise Failure(f"waited {seconds} s for {what}{problem}")


def processes():
    """The command line of each process, by PID."""
    found = {}
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            found[int(path.name)] = (path / "cmdline").read_text().replace("\0", " ")
        except OSError:
            pass  # The process has just exited.
    return found


def isolate():
    """Runs this script again in namespaces of its own, with `--play DIRECTORY`. Returns its exit code."""
    home = tempfile.mkdtemp(prefix="workloads-")
    # When this process exits for any reason, so does everything in the namespaces.
    words = ["setpriv", "--pdeathsig", "KILL"]
    words += ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # The shell stays as process 1, and reaps the orphans of killed agents.
    words += ["bash", "-c", '"$@"; exit', "bash", sys.executable, *sys.argv, "--play", home]
    status = subprocess.call(words)
    if status == 0:
        shutil.rmtree(home)
    else:
        print(f"the logs are in {home}")
    return status


class Machine:
    def __init__(self, home, program, has_engine=True):
        self.home, self.program = home, program
        os.chmod(home, 0o755)
        os.environ.pop("DOCKER_HOST", None)
        shell(f"mount -t tmpfs run /run && ip link set lo up && mkdir -p {home}/image/bin {home}/image/tmp")
        shell(f"cd {home}/image && cp /bin/busybox bin && bin/busybox --install bin")
        if not has_engine:
            return
        subprocess.Popen(["dockerd", "--data-root", f"{home}/docker", "--storage-driver", "vfs"], **self.log("docker"))
        wait("the engine", lambda: subprocess.call(["docker", "version"], **self.log("docker")) == 0)
        shell(f"tar -cC {home}/image . | docker import - busybox:1")

    def log(self, name):
        return {"stdout": open(f"{self.home}/{name}.log", "a"), "stderr": subprocess.STDOUT}

    def cluster(self, server_count, client_count, extra=""):
        known = json.dumps([f"10.77.0.{number + 1}" for number in range(server_count)])
        servers = [Agent(self, f"server{number}", number, f"""
            server {{
              enabled = true
              bootstrap_expect = {server_count}
              server_join {{ retry_join = {known} }}
            }}""") for number in range(1, server_count + 1)]
        # Clients get no more privileges than their systemd unit gives them.
        rights = "".join(",+" + name.lower() for name in re.findall(r"CAP_(\w+)", UNIT.read_text()))
        clients = [Agent(self, f"client{number}", 10 + number, f"""
            client {{
              enabled = true
              servers = {known}
              network_interface = "client{number}"
              options {{ "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }}
            }}
            plugin "raw_exec" {{
              config {{ enabled = true }}
            }}
            {extra}""", ["setpriv", "--bounding-set", "-all" + rights]) for number in range(1, client_count + 1)]
        wait("the clients", lambda: client_count == sum(
            node["Status"] == "ready" and (node["Drivers"] or {}).get("docker", {}).get("Healthy", False)
            for node in servers[0].ask("nodes")))
        return servers, clients


class Agent:
    def __init__(self, machine, name, number, role, wrapper=()):
        self.machine, self.name, self.host = machine, name, f"10.77.0.{number}"
        shell(f"ip link add {name} up type bridge && ip address add {self.host}/32 dev {name}")
        file = pathlib.Path(f"{machine.home}/{name}.hcl")
        file.write_text(f"""
            name = "{name}"
            data_dir = "{machine.home}/{name}"
            bind_addr = "{self.host}"
            disable_update_check = true
            {role}\n""")
        self.command = [*wrapper, *machine.program, "-config", file]
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.command, **self.machine.log(self.name))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ask(self, path, body=None, method=None):
        return json.loads(fetch(f"http://{self.host}:4646/v1/{path}", body, method))

    def parse(self, text):
        return {"Job": self.ask("jobs/parse", {"JobHCL": text, "Canonicalize": True})}

    def running(self, job):
        return [each for each in self.ask(f"job/{job}/allocations") if each["ClientStatus"] == "running"]

    def stop(self, job):
        self.ask(f"job/{job}", method="DELETE")
        wait(f"the end of {job}", lambda: not self.running(job), 300)
