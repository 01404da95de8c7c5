"""An engine, agents with different settings that share it, and jobs with one container."""
import functools
import itertools
import pathlib
import threading

from harness import Failure, applies_if, sandbox, shell, wait
from jobs.workloads.machine import Host, Machine

from .registry import Registry

NUMBERS = itertools.count(1)
# The length of a long output.
LINES = 1_000_000
BRIDGE = {"Networks": [{"Mode": "bridge"}]}
# Ends a container's script, so that it stays until `Job.finish`.
HOLD = "touch /alloc/data/held; until [ -e /alloc/data/go ]; do sleep 0.1; done"

# The `plugin` blocks of the agents, with HOME for the sandbox.
PLUGINS = {
    "plain": 'plugin "docker" { config { gc { image_delay = "2s" } } }',
    "indirect": 'plugin "docker" { config { direct_output = false } }',
    "open": """
        plugin "docker" {
          config {
            volumes { enabled = true }
            allow_privileged = true
            direct_output = false
            allow_caps = ["all"]
            allow_runtimes = ["runc", "absent"]
            auth { config = "HOME/logins.json" }
            gc { image = false }
          }
        }""",
    "particular": """
        plugin "docker" {
          config {
            allow_caps = ["chown", "net_admin"]
            allow_devices = ["/dev/kmsg"]
            allow_security_opts = ["seccomp=unconfined"]
            allowed_modes {
              pid = ["host"]
              ipc = ["host"]
              uts = ["host"]
              userns = ["host"]
              cgroupns = ["host"]
              network = ["container:shared"]
            }
            pids_limit = 50
            extra_labels = ["job_name"]
            volumes { selinuxlabel = "z" }
            logging {
              type = "json-file"
              config { max-size = "3m" }
            }
            auth { helper = "ours" }
            gc {
              container = false
              image_delay = "2s"
              dangling_containers { enabled = true }
            }
          }
        }
        plugin "nomad-driver-podman" { config { disable_log_collection = true } }""",
    "own": """
        plugin "docker" { config { allow_privileged = true allowed_modes { network = ["container:*"] } } }
        plugin "nomad-driver-podman" {
          config {
            volumes { enabled = true selinuxlabel = "z" }
            allow_privileged = false
            allow_caps = ["sys_time"]
            allow_runtimes = []
            allow_devices = ["/dev/kmsg"]
            allow_security_opts = ["seccomp=unconfined"]
            allowed_modes { pid = ["*"] ipc = ["*"] uts = ["*"] userns = ["*"] cgroupns = ["*"] network = [] }
            auth { config = "HOME/podman-logins.json" helper = "ours" }
            extra_labels = ["job_name"]
            gc { container = false }
            logging { driver = "k8s-file" options { max-size = "33m" } }
          }
        }""",
    "cards": """
        plugin "nvidia-gpu" {
          config {
            ignored_gpu_ids    = ["GPU-ign"]
            fingerprint_period = "1h"
          }
        }
        plugin "nomad-usb-device-plugin" { config { included_vendor_ids = [0x1cf1] } }
        plugin "docker" {
          config {
            nvidia_runtime = "cards"
            allow_runtimes = ["cards"]
          }
        }""",
    "small": """
        plugin "docker" {
          config {
            direct_output = false
            logging {
              type = "json-file"
              config { max-size = "100k" }
            }
          }
        }
        plugin "raw_exec" { config { enabled = true } }""",
    "idle": """
        plugin "docker" {
          config {
            disable_log_collection = true
            gc {
              image = false
              dangling_containers { dry_run = true }
            }
          }
        }""",
}


def shows(*keys):
    """Declares the keys whose effect, refusal or warning a check shows.

    Tests of `Runner` and `Configuration` fail if a key of the drivers' tables is in no such declaration.
    """
    return lambda check: check


class Site:
    def __init__(self, options):
        self.options, self.home = options, pathlib.Path(sandbox.HOME)
        # The host has systemd-resolved, and a time zone that is not a whole number of hours from UTC.
        shell(f"""printf 'nameserver 127.0.0.53\\nsearch lan.example\\n' > {self.home}/resolv.conf
            mount --bind {self.home}/resolv.conf /etc/resolv.conf
            mkdir -p /run/systemd/resolve {self.home}/bin
            printf 'nameserver 192.0.2.53\\nsearch lan.example\\n' > /run/systemd/resolve/resolv.conf""")
        self.machine = Machine([f"{options.bin}/nomadd"], engine=options.engine, zone="Asia/Kolkata")
        self.engine = self.machine.engine
        self.registry = Registry(self.home)
        self.agents, self.lock = {}, threading.Lock()
        self.all_agents = []

    def needs_docker(self):
        applies_if(not self.engine.is_podman)

    def needs_podman(self):
        applies_if(self.engine.is_podman)

    def agent(self, name="plain"):
        """The agent with those of `PLUGINS`, which starts when it is first asked for."""
        with self.lock:
            if name not in self.agents:
                self.agents[name] = self.start_agent(name, PLUGINS[name].replace("HOME", str(self.home)))
            return self.agents[name]

    def start_agent(self, name, plugins="", program=None, is_healthy=True, client=""):
        """Returns a new agent that is server and client. `program` is the words that start it."""
        role = f"""
            server {{
              enabled = true
              bootstrap_expect = 1
            }}
            client {{
              enabled = true
              network_interface = "{name}"
              bridge_network_name = "{name}0"
              bridge_network_subnet = "172.26.{(number := next(NUMBERS)) % 250}.0/24"
              cpu_total_compute = 4000
              gc_disk_usage_threshold = 100
              {client}
              options {{ "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }}
            }}
            {plugins}"""
        wrapper = ["env", f"PATH={self.home}/bin:/usr/sbin:/usr/bin:/sbin:/bin", *Machine.unit_rights()]
        agent = Host(self.machine, name, number % 250, role, wrapper, program)
        self.all_agents.append(agent)
        # The engines copy whole images, which can keep a disk busy for long.
        agent.ask = functools.partial(agent.ask, timeout=120)
        self.await_driver(agent, is_healthy)
        return agent

    @staticmethod
    def await_driver(agent, is_healthy=True):
        wait("the driver", lambda: [node for node in agent.ask("nodes") if node["Status"] == "ready"
                                    and (node["Drivers"] or {}).get("docker", {}).get("Healthy") == is_healthy], 120)

    def start(self, script, agent="plain", **more):
        """Submits a batch job. `agent` is an agent or its name; see `Job` for the rest."""
        return Job(self, self.agent(agent) if isinstance(agent, str) else agent, script, **more)

    def run(self, script, agent="plain", **more):
        """Returns what the script prints, errors included, without the last line break."""
        return self.start(f"exec 2>&1; {script}", agent, **more).finish().output().strip()

    def refusal(self, agent="plain", **more):
        """Returns the events of a task that must fail."""
        job = self.start("true", agent, **more)
        job.end("failed")
        return job.events()


def container_task(script, name="t", driver="docker", **config):
    """A task in the form of the API. Keys of `config` that are None are left out."""
    config = {"image": "busybox:1", "command": "/bin/sh", "args": ["-c", script]} | config
    return {"Name": name, "Driver": driver, "Resources": {"MemoryMB": 64, "CPU": 100}, "KillTimeout": 10**9,
            "Config": {key: value for key, value in config.items() if value is not None}}


class Job:
    """A job with the container `t`. `task` and `group` add fields of the API, and `config` is the driver's."""

    def __init__(self, site, agent, script, task=None, group=None, beside=(), kind="batch", **config):
        self.engine, self.agent, self.name = site.engine, agent, f"job{next(NUMBERS)}"
        tasks = [container_task(script, **config) | (task or {}), *beside]
        agent.ask("jobs", {"Job": {"ID": self.name, "Type": kind, "TaskGroups": [{
            "Name": "g", "Tasks": tasks, "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
            "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}} | (group or {})]}})
        self.id = wait(f"the placement of {self.name}", lambda: agent.ask(f"job/{self.name}/allocations"))[0]["ID"]
        self.directory, self.container = agent.data / "alloc" / self.id, f"t-{self.id}"

    def allocation(self):
        return self.agent.ask(f"allocation/{self.id}")

    def events(self):
        states = (self.allocation().get("TaskStates") or {}).values()
        return "; ".join(event["DisplayMessage"] for state in states for event in state["Events"])

    def end(self, wanted="complete"):
        status = wait(f"the end of {self.name}", lambda: {self.allocation()["ClientStatus"]} & {"complete", "failed"},
                      600, 0.2)
        if status != {wanted}:
            raise Failure(f"{self.name} is not {wanted}: {self.events()}; it printed {self.output()[-300:]!r}")
        return self

    def reach(self, name="held"):
        """Waits until the script has made this file in /alloc/data."""
        def look():
            return (self.directory / "alloc/data" / name).exists() or self.allocation()["ClientStatus"] == "failed"
        wait(f"{name} of {self.name}", look, 300)
        if not (self.directory / "alloc/data" / name).exists():
            raise Failure(f"{self.name} has failed: {self.events()}")
        return self

    def await_start(self):
        """Waits until the agent has reported the start. A container runs, and prints, a moment before that."""
        wait(f"the start of {self.name}", lambda: self.allocation()["ClientStatus"] == "running")
        return self

    def signal(self, name):
        """Makes a file in /alloc/data."""
        wait("the directory", (self.directory / "alloc/data").exists)
        (self.directory / "alloc/data" / name).touch()

    def finish(self):
        """Lets a script that ends with `HOLD` end."""
        data = self.directory / "alloc/data"
        wait("the task", lambda: data.exists() or self.allocation()["ClientStatus"] == "failed")
        if data.exists():
            self.signal("go")
        return self.end()

    def bytes(self, stream="stdout", task="t"):
        files = self.directory.glob(f"alloc/logs/{task}.{stream}.[0-9]*")
        return b"".join(file.read_bytes() for file in sorted(files, key=lambda file: int(file.suffix[1:])))

    def output(self, stream="stdout", task="t"):
        return self.bytes(stream, task).decode(errors="replace")

    def inspect(self):
        return self.engine.ask(f"/containers/{self.container}/json")

    def collect(self):
        """Purges the job, and waits until the client has removed its directory."""
        self.agent.ask(f"job/{self.name}?purge=true", method="DELETE")

        def is_gone():
            self.agent.request(f"/v1/client/allocation/{self.id}/gc")
            return not self.directory.exists()
        wait(f"the removal of {self.directory}", is_gone, 90, 0.5)
