"""Machines with the package, as the guide has them: each has its own address, name, /etc/nomadd.d and /var/lib.

These have no systemd, unlike those of current.py. A stand-in for `systemctl` runs the package's unit as its user,
one for `apt` exchanges the programs and restarts the agent as the package does, and one for `sudo` makes any user root.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import time
import uuid

from . import sandbox
from .expectations import Failure, eventually, expect, wait

SYSTEMCTL = r"""#!/bin/sh
[ "$1" = --quiet ] && shift
runs() { [ -e /run/agent ] && kill -0 "$(cat /run/agent)" 2>/dev/null; }
stop() {
  if runs; then kill "$(cat /run/agent)"; fi
  while runs; do sleep 0.05; done
}
start() {
  if runs; then return; fi
  file=/etc/systemd/system/nomadd.service user=nomadd
  $(sed -n 's|^ExecStartPre=+/usr/bin/|/run/bin/|p' $file) >>/run/journal 2>&1 || exit
  if [ -L $file.d/10-server.conf ]; then user=root; fi
  before=$(grep -c 'Log data will stream' /run/journal)
  setsid setpriv --reuid "$user" --regid "$user" --clear-groups \
    $(sed -n 's|^ExecStart=/usr/bin/|/run/bin/|p' "$file") </dev/null >>/run/journal 2>&1 &
  echo $! >/run/agent
  until [ "$(grep -c 'Log data will stream' /run/journal)" -gt "$before" ]; do
    runs || { tail -3 /run/journal >&2; exit 1; }
    sleep 0.05
  done
}
case $1 in
enable | daemon-reload) ;;
start) start ;;
stop) stop ;;
disable) if [ "$2" = --now ]; then stop; fi ;;
restart) stop && start ;;
try-restart) if runs; then stop && start; fi ;;
*) exit 1 ;;
esac
"""
APT = """#!/bin/sh -e
[ "$(id -u)" = 0 ] && [ "$1" = install ]
ln -sf {home}/new/nomadd {home}/new/nomad /run/bin
echo "$2" >>/run/installed
systemctl try-restart nomadd
"""
SUDO = '#!/bin/sh\nexec /run/as-root --reuid 0 --regid 0 --clear-groups "$@"\n'
# New servers vote after one second in place of ten, and jobs need no engine.
SETTINGS = 'autopilot { server_stabilization_time = "1s" }\nplugin "raw_exec" {\n  config { enabled = true }\n}\n'
ENVIRONMENT = {"PATH": f"/run/bin:{os.environ['PATH']}", "HOME": "/root"}
JOB = """job "{name}" {{
  type = "{type}"
  group "main" {{
    task "main" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sleep"
        args    = ["{seconds}"]
      }}
    }}
  }}
}}
"""


def prepare(programs, old_programs=None):
    """Makes the package in this sandbox. With `old_programs`, machines have those until they run `apt install`."""
    home = sandbox.HOME
    for version, source in (("new", programs), ("old", old_programs or programs)):
        os.mkdir(f"{home}/{version}")
        for program in ("nomadd", "nomad"):
            # Other users cannot get through to the build directory.
            target = f"{home}/{version}/{program}"
            sandbox.shell(f"touch {target} && mount --bind {source}/{program} {target}")
    pathlib.Path(home, "new/directory").write_text(str(programs))
    os.symlink("old" if old_programs else "new", f"{home}/preinstalled")
    sandbox.shell(f"""mount -t tmpfs shm /dev/shm && cp -a /etc {home}/etc && mount --bind {home}/etc /etc
        rm -rf /etc/nomadd.d && mkdir -p /etc/nomadd.d /etc/systemd/system/nomadd.service.d
        touch /etc/machine-id && cp {sandbox.ROOT}/deploy/*.service /etc/systemd/system
        systemd-sysusers {sandbox.ROOT}/deploy/nomadd.sysusers 2>&1""")


class Host:
    """A machine. Its directories can be reached from outside as `config`, `data` and `root`, the home of root."""
    count = 0

    def _take_place(self, name):
        """Chooses the address and the paths. Returns the folder that holds those."""
        Host.count += 1
        self.name, self.address = name, f"10.0.0.{100 + Host.count}"
        self.label = f"{name[:10]}-{Host.count}"
        folder = pathlib.Path(sandbox.HOME, self.label)
        self.config, self.data, self.root = folder / "config", folder / "lib/nomadd", folder / "root"
        self.journal = folder / "journal"
        return folder

    def __init__(self, name):
        folder = self._take_place(name)
        for part in ("config", "lib", "root", "drop-ins", "bin"):
            (folder / part).mkdir(parents=True)
        (folder / "machine-id").write_text(uuid.uuid4().hex + "\n")
        (self.config / "test.hcl").write_text(SETTINGS)
        self.journal.touch()
        for program, text in (("systemctl", SYSTEMCTL), ("apt", APT.format(home=sandbox.HOME)), ("sudo", SUDO)):
            (folder / "bin" / program).write_text(text)
            (folder / "bin" / program).chmod(0o755)
        for program in ("nomadd", "nomad"):
            (folder / "bin" / program).symlink_to(f"{sandbox.HOME}/preinstalled/{program}")
        script = f"""hostname {name} && mount -t tmpfs -o mode=755 run /run && mkdir -p /run/systemd/system
            ln -s {folder}/bin {folder}/journal /run && install -m 4755 {shutil.which("setpriv")} /run/as-root
            mount --bind {folder}/config /etc/nomadd.d && mount --bind {folder}/lib /var/lib
            mount --bind {folder}/root /root && mount --bind {folder}/machine-id /etc/machine-id
            mount --bind {folder}/drop-ins /etc/systemd/system/nomadd.service.d
            systemd-tmpfiles --create {sandbox.ROOT}/deploy/nomadd.tmpfiles
            echo ready && exec cat"""
        network = sandbox.add_machine(self.label, self.address)
        self.holder = subprocess.Popen([*network, "unshare", "--mount", "--uts", "sh", "-ec", script],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        expect(self.holder.stdout.readline(), "ready\n")

    def enter(self):
        """The words that run a program on this host."""
        return ["nsenter", "--target", str(self.holder.pid), "--mount", "--net", "--uts"]

    def record(self, command, output, status, start):
        with open(f"{sandbox.HOME}/commands.log", "a") as log:
            log.write(f"{self.name}# {command}\n{output}[{status}, {time.monotonic() - start:.1f} s]\n")

    def attempt(self, command, user=None, answer=""):
        """Runs lines of the shell in root's home until one fails, and returns the status and all output."""
        words = self.enter()
        words += ["setpriv", "--reuid", user, "--regid", "nogroup", "--clear-groups"] if user else []
        start = time.monotonic()
        done = subprocess.run([*words, "sh", "-ec", f"cd /root\n{command}"], env=ENVIRONMENT, input=answer, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=400)
        self.record(command, done.stdout, done.returncode, start)
        return done.returncode, done.stdout

    def run(self, command, status=0, **options):
        found, output = self.attempt(command, **options)
        if found != status:
            raise Failure(f"{self.name}: `{command}` ended with {found}: {output}")
        return output

    def ask(self, command):
        """Runs a command that may have to wait for a leader."""
        return eventually(lambda: self.run(command))

    def token(self, role, options=""):
        return self.run(f"nomadd join-token {role} {options}").strip()

    def join(self, token, options=""):
        return self.run(f"nomadd join {token} {options}")

    def kill(self):
        """Ends the agent as a power cut would, except that its tasks go on."""
        self.run("if [ -e /run/agent ]; then kill -9 $(cat /run/agent) || true; rm /run/agent; fi")
        wait("its directory", lambda: not self.data.exists() or not subprocess.call(["flock", "-n", self.data, "true"]))

    def start(self):
        self.run("systemctl start nomadd")

    def wipe(self):
        """Leaves the machine as the package made it."""
        self.kill()
        self.run("rm -rf /var/lib/nomadd; find /etc/nomadd.d -mindepth 1 ! -name test.hcl -delete")

    def move(self):
        """Gives the machine another address."""
        Host.count += 1
        self.address = f"10.0.0.{100 + Host.count}"
        self.run(f"ip address flush dev eth0; ip address add {self.address}/24 dev eth0")

    def api(self, path):
        text = self.run(f"nomad operator api {path}")
        try:
            return json.loads(text)
        except json.JSONDecodeError as error:
            # The command ends with 0 whatever the HTTP status is.
            raise Failure(f"{self.name}: {path} answered: {text}") from error

    def await_state(self):
        """Waits until this server itself has the variable of `InstalledCluster`."""
        eventually(lambda: expect(self.api("/v1/var/kept?stale=true")["Items"], {"value": "precious"}))

    def voters(self):
        """The addresses of the machines that vote."""
        servers = self.api("/v1/operator/raft/configuration")["Servers"]
        return sorted(server["Address"].partition(":")[0] for server in servers if server["Voter"])

    def await_cluster(self, servers, clients=()):
        """Waits until exactly these servers vote and are healthy, and these clients are ready."""
        def check():
            expect(self.voters(), sorted(server.address for server in servers))
            health = self.api("/v1/operator/autopilot/health")["Servers"]
            expect([server["Healthy"] for server in health], [True] * len(servers))
            ready = [node["Address"] for node in self.api("/v1/nodes") if node["Status"] == "ready"]
            expect(sorted(ready), sorted(client.address for client in clients))

        eventually(check, 180, 1)

    def run_job(self, name, seconds, count, kind="system"):
        """Starts a job whose tasks sleep, and returns their PIDs when `count` of them run."""
        (self.root / f"{name}.hcl").write_text(JOB.format(name=name, seconds=seconds, type=kind))
        self.ask(f"nomad job run -detach {name}.hcl")
        wait(f"the tasks of {name}", lambda: len(sleepers(seconds)) == count and self.running(name) == count, 90, 0.5)
        return sleepers(seconds)

    def running(self, job):
        return sum(each["ClientStatus"] == "running" for each in self.api(f"/v1/job/{job}/allocations"))


def sleepers(seconds):
    """The PIDs of the tasks that sleep for this long."""
    return {pid for pid, line in sandbox.processes().items() if line.split() == ["/bin/sleep", str(seconds)]}


def printed_tokens(text):
    """The join tokens in some output, by `s` and `c`."""
    return {token[4]: token for token in re.findall(r"nj1\.[sc]\.[\w-]{82}@\S+", text)}


class InstalledCluster:
    """Servers and clients. Once their work has begun, there is a variable, and a task on each client."""
    count = 0

    def __init__(self, servers, clients):
        self.servers, self.clients = servers, clients
        self.seconds, self.tasks = 0, set()

    def begin_work(self):
        first = self.servers[0]
        first.await_cluster(self.servers, self.clients)
        first.ask("nomad var put -force kept value=precious")
        InstalledCluster.count += 1
        self.seconds = 100000 + InstalledCluster.count
        self.tasks = first.run_job("steady", self.seconds, len(self.clients)) if self.clients else set()

    def check(self):
        """Every server serves the state, the clients take new work, and no task has restarted."""
        self.servers[0].await_cluster(self.servers, self.clients)
        for server in self.servers:
            server.await_state()
        if self.clients:
            InstalledCluster.count += 1
            number = InstalledCluster.count
            self.servers[0].run_job(f"probe{number}", 100000 + number, len(self.clients))
            eventually(lambda: expect(self.servers[0].running("steady"), len(self.clients)))
        expect(sleepers(self.seconds), self.tasks)


def form(servers=3, clients=1, options=""):
    """Returns a cluster that `init` with these options and `join` have set up, and whose work has begun."""
    cluster = InstalledCluster([Host(f"server{number + 1}") for number in range(servers)],
                               [Host(f"client{number + 1}") for number in range(clients)])
    first = cluster.servers[0]
    printed = printed_tokens(first.run(f"nomadd init --bootstrap-expect {servers} {options}"))
    for server in cluster.servers[1:]:
        server.join(printed["s"])
    for client in cluster.clients:
        client.join(first.token("client"))
    cluster.begin_work()
    return cluster
