"""Jobs that look around, on an agent as `nomadd init` makes it and on one that its operator has hardened."""
import contextlib
import functools
import itertools
import os
import pathlib
import re
import signal
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

from harness import Agent, Steps, eventually, expect, expect_in, request, sandbox, shell, wait
from harness.engines import Engine

NUMBERS = itertools.count()
# Both lie in directories that exec tasks see.
CONFIGURATION, DATA = pathlib.Path("/etc/cluster"), pathlib.Path("/usr/local/state")
DISKS = pathlib.Path("/usr/local/disks")

BY_DEFAULT = Steps()
HARDENED = Steps()


class SingleAgent:
    """One agent that is server and client."""

    def stop(self):
        self.agent.kill()

    def await_driver(self, name):
        wait(name, lambda: [node for node in self.agent.ask("nodes")
                            if node["Status"] == "ready" and (node["Drivers"] or {}).get(name, {}).get("Healthy")], 120)

    def run(self, script, driver="exec", task=None, group=None, beside=(), **config):
        """Returns what the task has printed, or why it has not started."""
        name = f"job{next(NUMBERS)}"
        config |= {"command": "/bin/sh", "args": ["-c", f"exec 2>&1; {script}; echo end"]}
        config |= {"image": "busybox:1"} if driver == "docker" else {}
        task = {"Name": "t", "Driver": driver, "Config": config, "Resources": {"MemoryMB": 64}} | (task or {})
        self.agent.ask("jobs", {"Job": {"ID": name, "Type": "batch", "TaskGroups": [{
            "Name": "g", "Tasks": [task, *beside], "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
            "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}} | (group or {})]}})
        ended = wait(name, lambda: [each for each in self.agent.ask(f"job/{name}/allocations")
                                    if each["ClientStatus"] in ("complete", "failed")], 120, 0.3)[0]
        if ended["ClientStatus"] == "failed":
            return "failed: " + "; ".join(event["DisplayMessage"] for event in ended["TaskStates"]["t"]["Events"])
        output = self.agent.request(f"/v1/client/fs/cat/{ended['ID']}?path=alloc/logs/t.stdout.0")[2].decode()
        expect(output[-4:], "end\n")
        return output[:-4].strip()


@functools.cache
def start_engine(program):
    """One engine serves all the agents of a run."""
    return Engine(program)


def prepare_host():
    """Gives the sandbox an /etc and a /usr/local of its own, and the user `app` with the groups 4100 and 4200."""
    if os.path.exists("/etc/only-root"):
        return
    shell(f"""cp -a /etc {sandbox.HOME}/etc && mount --bind {sandbox.HOME}/etc /etc
        mkdir {sandbox.HOME}/local && mount --bind {sandbox.HOME}/local /usr/local
        echo app:x:4100:4100::/nonexistent:/bin/sh >> /etc/passwd
        printf 'app:x:4100:\\nmore:x:4200:app\\n' >> /etc/group
        echo private > /etc/only-root && chmod 640 /etc/only-root
        install -m 4755 /usr/bin/id /usr/local/privileged-id""")


class Secured(SingleAgent):
    def __init__(self, options):
        self.is_podman = start_engine(options.engine).is_podman
        prepare_host()
        inside = sandbox.add_machine("secured", "10.0.0.1")
        shell(f"""mkdir -p {CONFIGURATION} '{DISKS}/second disk' && chmod 777 {DISKS}
            mount -t tmpfs -o mode=777 disk '{DISKS}/second disk' && echo marker > '{DISKS}/second disk/marker'""")
        (CONFIGURATION / "volumes.hcl").write_text(f'client {{ host_volume "disks" {{ path = "{DISKS}" }} }}\n')
        pathlib.Path(sandbox.HOME, "bare.conflist").write_text(
            '{"cniVersion": "0.4.0", "name": "bare", "plugins": [{"type": "loopback"}]}')
        (CONFIGURATION / "networks.hcl").write_text(f'client {{ cni_config_dir = "{sandbox.HOME}" }}\n')
        self.bin = options.bin
        # It ends with the first call to Consul's usual address.
        listen = "import socket; s = socket.create_server(('127.0.0.1', 8500)); print(flush=True); s.accept()"
        self.false_consul = subprocess.Popen([*inside, "python3", "-c", listen], stdout=subprocess.PIPE)
        self.false_consul.stdout.readline()
        words = ["init", "--client", "--config", CONFIGURATION, "--data-dir", DATA, "--log-level", "trace"]
        # Without the private network, a port is mapped on all addresses, so a job could take more from the host.
        words += ["--private-network", "off"]
        self.agent = Agent([], "secured", "10.0.0.1")
        with open(self.agent.log, "ab") as log:
            self.agent.process = subprocess.Popen(
                [*inside, "choom", "-n", "300", "--", f"{options.bin}/nomadd", *words], stdout=log, stderr=log)
        wait("the agent", lambda: "Log data will stream" in self.agent.log.read_text())
        self.agent.token = (CONFIGURATION / "management.token").read_text().strip()
        self.agent.context = ssl.create_default_context(cafile=next(CONFIGURATION.glob("tls/ca*.pem")))
        self.await_driver("docker")

    def stop(self):
        self.false_consul.kill()
        super().stop()


@contextlib.contextmanager
def passed_directory(cluster, name):
    """A descriptor of the directory, from an exec task that runs until the end of the block."""
    path = DATA.parent / "receiver"
    send = (f"import os, socket; s = socket.socket(socket.AF_UNIX); s.connect('{path}'); "
            f"socket.send_fds(s, [b'x'], [os.open('{name}', os.O_RDONLY)]); s.recv(1)")
    with ThreadPoolExecutor() as pool, socket.create_server(str(path), family=socket.AF_UNIX) as listener:
        path.chmod(0o666)
        listener.settimeout(120)
        output = pool.submit(cluster.run, f'/usr/bin/python3 -c "{send}"')
        with listener.accept()[0] as connection:
            path.unlink()
            directory = socket.recv_fds(connection, 1, 1)[1][0]
            yield directory
            os.close(directory)
        expect(output.result(), "")


@BY_DEFAULT.add
def a_jobs_templates_and_config_expressions_run_in_a_child_process(cluster):
    def signal_interpreters(number):
        for pid, command in sandbox.processes().items():
            if command.endswith(" task-interpreter "):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)

    def state():
        return cluster.agent.ask(f"allocation/{allocation}")["TaskStates"]["t"]

    def has_rendered(value):
        return cluster.agent.request(f"/v1/client/fs/cat/{allocation}?path=t/local/out")[2] == value

    def is_interrupted():
        cluster.agent.ask("var/nomad/jobs/rendering", {"Items": {"a": str(next(NUMBERS))}})
        signal_interpreters(signal.SIGKILL)
        return any("Templates were not rendered" in event["DisplayMessage"] for event in state()["Events"])

    expect(cluster.run("echo ${upper(NOMAD_TASK_NAME)}"), "T")
    text = '{{range 200000}}{{end}}{{(nomadVar "nomad/jobs/rendering").a}}'
    template = {"DestPath": "local/out", "EmbeddedTmpl": text, "ChangeMode": "noop", "Wait": {"Min": 1, "Max": 1}}
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/sleep", "args": ["600"]},
            "Templates": [template]}
    cluster.agent.ask("var/nomad/jobs/rendering", {"Items": {"a": "first"}})
    cluster.agent.ask("jobs", {"Job": {"ID": "rendering", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
    allocation = wait("the task", lambda: [each["ID"] for each in cluster.agent.ask("job/rendering/allocations")
                                           if each["ClientStatus"] == "running"], 120)[0]
    # Losing the process, as to the OOM killer, must neither stop the task nor lose a change.
    wait("an interrupted rendering", is_interrupted, 120, 0.01)
    cluster.agent.ask("var/nomad/jobs/rendering", {"Items": {"a": "last"}})
    wait("the last value", lambda: has_rendered(b"last"), 120)
    expect((state()["State"], state()["Restarts"]), ("running", 0))
    cluster.agent.ask("job/rendering", method="DELETE")
    wait("its end", lambda: state()["State"] == "dead", 120)


@BY_DEFAULT.add
def a_passed_directory_shows_root_no_closed_files(cluster):
    shell("install -d -m 710 -g more /etc/keys && echo key > /etc/keys/key && chmod 644 /etc/keys/key")
    with passed_directory(cluster, "/etc") as directory:
        expect([os.stat(name, dir_fd=directory).st_size > 0 for name in ("passwd", "only-root")], [True, False])
        expect(os.access("keys/key", os.F_OK, dir_fd=directory), False)
    expect(cluster.run("cat /etc/keys/key", task={"User": "app"}), "key")


@BY_DEFAULT.add
def a_task_never_sees_the_agents_files(cluster):
    # Not even if their modes would let it.
    shell(f"chmod -R a+rX {CONFIGURATION} && chmod a+rx {DATA}")
    expect(cluster.run(f"find {CONFIGURATION} {DATA} -mindepth 1 | head -3"), "")
    expect(cluster.run(f"ls {CONFIGURATION} {DATA} 2>&- | head -3", "docker"), "")


@BY_DEFAULT.add
def a_task_that_is_not_root_has_no_rights_over_roots_files(cluster):
    expect_in(cluster.run("cat /etc/only-root"), "Permission denied")
    expect(cluster.run("/usr/local/privileged-id -u; grep CapEff /proc/self/status").split(),
           ["65534", "CapEff:", "0000000000000400"])
    expect_in(cluster.run("true", cap_add=["dac_override"]), "failed: ", "allow_caps")


@BY_DEFAULT.add
def the_covers_outlast_their_task(cluster):
    with passed_directory(cluster, DATA.parent) as directory:
        kept = os.dup(directory)
    expect([os.access(name, os.F_OK, dir_fd=kept) for name in (DATA.name, f"{DATA.name}/server")], [True, False])
    os.close(kept)


@BY_DEFAULT.add
def a_task_has_its_users_groups(cluster):
    expect(cluster.run("id -u; id -G", task={"User": "app"}).split(), ["4100", "4100", "4200"])
    expect(cluster.run("id -G; grep Groups /proc/self/status").split(), ["65534", "Groups:"])
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "disks"}}}
    task = {"User": "app", "VolumeMounts": [{"Volume": "v", "Destination": "/etc/more"}]}
    expect(cluster.run("id -G", task=task, group=group), "4100 4200")
    task["VolumeMounts"][0]["Destination"] = "/etc"
    expect_in(cluster.run("true", task=task, group=group), "failed: ")
    (DISKS / "resolv.conf").unlink(missing_ok=True)


@BY_DEFAULT.add
def a_task_owns_what_the_agent_writes_for_it(cluster):
    template = {"DestPath": "local/made/key", "EmbeddedTmpl": "mine", "Perms": "0600"}
    script = "cat local/made/key && touch local/made/more secrets/more alloc/data/more tmp/more"
    for user in ("", "app"):
        expect(cluster.run(script, task={"User": user, "Templates": [template]}), "mine")
    shell(f"mkdir -p {sandbox.HOME}/www/tree && cd {sandbox.HOME}/www && echo hi > tree/a && tar czf tree.tgz tree")
    server = subprocess.Popen(["busybox", "httpd", "-f", "-p", "8000", "-h", f"{sandbox.HOME}/www"])
    artifact = {"GetterSource": f"http://{sandbox.ADDRESS}:8000/tree.tgz", "RelativeDest": "local/deep/er"}
    eventually(lambda: request(artifact["GetterSource"]))
    script = "cd local/deep && touch b er/b er/tree/b && cat er/tree/a"
    expect(cluster.run(script, task={"Artifacts": [artifact]}), "hi")
    server.kill()


@BY_DEFAULT.add
def a_task_has_a_seccomp_profile_and_an_oom_score_of_its_own(cluster):
    output = cluster.run("grep Seccomp: /proc/self/status; cat /proc/self/oom_score_adj; unshare --user true")
    expect(output.split()[:3], ["Seccomp:", "2", "0"])
    expect_in(output, "Operation not permitted")
    # Threads are made by a call that the profile has to look into.
    expect(cluster.run("/usr/bin/python3 -c 'import threading; threading.Thread(target=print, args=[1]).start()'"), "1")


@BY_DEFAULT.add
def a_job_stays_in_its_allocation(cluster):
    expect(cluster.run("echo $$"), "1")
    for driver, setting, config in (
            ("exec", "allowed_modes.pid", {"pid_mode": "host"}), ("exec", "allowed_modes.ipc", {"ipc_mode": "host"}),
            ("docker", "allow_devices", {"devices": [{"host_path": "/dev/loop0"}]}),
            ("docker", "allowed_modes.network", {"network_mode": "container:other"}),
            ("docker", "allow_security_opts", {"security_opt": ["seccomp=unconfined"]})):
        expect_in(cluster.run("true", driver, **config), "failed: ", setting)
    expect(cluster.run("ls /dev/usual", "docker", devices=[{"host_path": "/dev/zero", "container_path": "/dev/usual"}]),
           "/dev/usual")


@BY_DEFAULT.add
def a_forbidden_path_that_is_made_of_a_secret_is_not_logged(cluster):
    agent, secret = cluster.agent, "hush-7c1e"
    agent.ask("var/nomad/jobs/curious", {"Items": {"path": secret}}, "PUT")
    text = "{{with nomadVar `nomad/jobs/curious`}}{{nomadVar .path.Value}}{{end}}"
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/true"},
            "Templates": [{"DestPath": "local/f", "EmbeddedTmpl": text}]}
    agent.ask("jobs", {"Job": {"ID": "curious", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}})
    wait("the event", lambda: "Missing: nomad.var.block([redacted]" in agent.log.read_text())
    agent.ask("job/curious", method="DELETE")
    expect_in(agent.log.read_text(), "error querying for a template")
    expect([line for line in agent.log.read_text().splitlines() if secret in line], [])


@BY_DEFAULT.add
def no_secret_appears_in_a_log_at_any_level(cluster):
    agent = cluster.agent
    link = agent.ask("acl/token/onetime", method="POST")["OneTimeToken"]["OneTimeSecretID"]
    agent.request(f"/ui/?ott={link}")
    agent.ask("acl/token/onetime/exchange", {"OneTimeSecretID": link})
    token = agent.ask("acl/token", {"Type": "management"})["SecretID"]
    agent.request(f"/v1/jobs?token={token}", headers={"X-Nomad-Token": token + "0"})
    agent.ask("var/a", {"Items": {"password": "value-of-a-variable"}}, "PUT")
    expect(agent.request("/v1/var/a?cas=1", {"Items": {"password": "other"}}, "PUT")[0], 409)
    agent.request("/v1/client/allocation/none/exec?command=argument-of-a-command")
    gossip = re.search(r'encrypt += "(.*)"', (CONFIGURATION / "secure.hcl").read_text())[1]
    agent.ask("agent/keyring/install", {"Key": gossip})
    agent.ask("jobs?prefix=last")
    eventually(lambda: expect_in(agent.log.read_text(), "/v1/jobs?prefix=last"))
    log = agent.log.read_text().partition("Log data will stream")[2]
    secrets = [link, token, agent.token, gossip, "value-of-a-variable", "argument-of-a-command", "eyJ"]
    expect([secret for secret in secrets if secret in log], [])


HARDENING = """
trusted_networks = ["10.0.0.0/24"]
server {
  enabled = true
  bootstrap_expect = 1
}
tls { key_file = "/etc/agent-key.pem" }
audit {
  enabled = true
  sink "file" {
    path = "/usr/local/logs/audit.log"
    mode = "0644"
    rotate_bytes = 4000
    rotate_max_files = 0
  }
}
client {
  enabled = true
  options = { "user.denylist" = "root,daemon", "env.denylist" = "BACKUP_PASSWORD",
              "driver.denylist" = "docker,podman" }
  host_volume "etc" { path = "/etc" }
  host_network "public" { interface = "public" }
  network_interface = "eth0"
}
plugin "raw_exec" {
  config {
    enabled = true
    denied_host_uids = "0"
    denied_envvars = ["*_KEY"]
  }
}
plugin "exec" {
  config {
    denied_host_uids = "4000-4999"
    allow_caps = ["net_bind_service", "ipc_lock"]
    allowed_modes { pid = ["host"] }
  }
}
"""


class Hardened(SingleAgent):
    def __init__(self, options):
        prepare_host()
        inside = sandbox.add_machine("hardened", "10.0.0.2")
        shell("""echo key > /etc/agent-key.pem && mkdir -m 755 /usr/local/logs
            ip -n hardened link add public up type bridge
            ip -n hardened address add 198.51.100.1/32 dev public
            ip route add 198.51.100.1 via 10.0.0.2""")
        self.agent = Agent([*inside, f"{options.bin}/nomadd"], "hardened", "10.0.0.2", HARDENING)
        self.agent.start(os.environ | {"BACKUP_KEY": "key", "BACKUP_PASSWORD": "password", "BACKUP_PLACE": "place",
                                       "FTP_PROXY": "http://ada:hush@proxy", "RSYNC_PROXY": "proxy:1",
                                       "VAULT_PROXY_ADDR": "http://ada:hush@127.0.0.1:1"})
        self.await_driver("exec")


@HARDENED.add
def a_protection_is_never_accepted_and_dropped(cluster):
    expect_in(cluster.run("true", "raw_exec"), "failed: ", "denied_host_uids")
    expect_in(cluster.run("true", task={"User": "app"}), "failed: ", "denied_host_uids")
    expect_in(cluster.run("true", task={"User": "daemon"}), "failed: ", "user.denylist")
    expect(cluster.run("echo $BACKUP_KEY $BACKUP_PASSWORD $BACKUP_PLACE", "raw_exec", {"User": "app"}), "place")
    expect(cluster.run("echo $BACKUP_PASSWORD $BACKUP_PLACE; grep CapBnd /proc/self/status").split(),
           ["place", "CapBnd:", "0000000000000400"])
    expect(sorted(cluster.agent.ask("nodes")[0]["Drivers"]), ["exec", "raw_exec"])


@HARDENED.add
def the_operators_consent_counts(cluster):
    expect(cluster.run("grep CapEff /proc/self/status", cap_add=["ipc_lock"]).split()[-1], "0000000000004400")
    expect(cluster.run("[ $$ != 1 ] && echo shared", pid_mode="host"), "shared")


@HARDENED.add
def a_key_file_is_hidden_in_a_volume_too(cluster):
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "etc", "ReadOnly": True}}}
    task = {"VolumeMounts": [{"Volume": "v", "Destination": "/host"}]}
    expect(cluster.run("cat /etc/agent-key.pem /host/agent-key.pem; ls /host/passwd", "exec", task, group),
           "/host/passwd")


@HARDENED.add
def ports_are_open_only_where_the_operator_expects(cluster):
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/busybox", "args": ["httpd", "-f", "-p", "8080"]}}
    network = {"Mode": "bridge", "ReservedPorts": [{"Label": "web", "Value": 8001, "To": 8080}]}

    def job(network):
        return {"Job": {"ID": "web", "TaskGroups": [{"Name": "g", "Tasks": [task], "Networks": [network]}]}}

    public = {"Mode": "bridge", "DynamicPorts": [{"Label": "web", "HostNetwork": "public"}]}
    expect_in(cluster.agent.ask("job/web/plan", job(public))["Warnings"], "public address 198.51.100.1")
    expect("public address" in cluster.agent.ask("job/web/plan", job(network))["Warnings"], False)
    cluster.agent.ask("jobs", job(network))

    def answers(address):
        return subprocess.call(["busybox", "nc", "-w", "5", address, "8001", "-e", "true"], **sandbox.log("nc")) == 0

    wait("the private port", lambda: answers("10.0.0.2"), 120, 0.5)
    expect(answers("198.51.100.1"), False)
    cluster.agent.ask("job/web", method="DELETE")
    wait("its end", lambda: cluster.agent.ask("job/web/allocations")[0]["ClientStatus"] == "complete")
