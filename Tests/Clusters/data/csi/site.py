"""Servers and clients of either program, the stand-in plugin as jobs, and jobs that write to its volumes."""
import concurrent.futures
import contextlib
import json
import pathlib
import shutil

from harness import Agent, Cluster, eventually, expect, expect_in, sandbox, wait

PLUGIN = """job "%(id)s-%(type)s" {
  type = "system"
  update { min_healthy_time = "1ms" }
  group "g" {
    restart {
      delay    = "100ms"
      attempts = 100
    }
    task "plugin" {
      driver = "%(driver)s"
      kill_signal = "SIGKILL"
      config {
        %(config)s
        command = "/usr/bin/python3"
        args    = concat(["%(store)s/plugin.py", "%(store)s", "${node.unique.name}"], %(options)s)
      }
      csi_plugin {
        id             = "%(id)s"
        type           = "%(type)s"
        health_timeout = "2m"
        %(more)s
      }
    }
  }
}"""
# As in the files of real users, `parameters` is a block with quoted keys, which only HCL 1 allows.
VOLUME = """id = "%(id)s"
name = "%(id)s"
type = "csi"
plugin_id = "%(plugin)s"
capacity_min = "1GiB"
capacity_max = "2G"
capability {
  access_mode = "%(mode)s"
  attachment_mode = "file-system"
}
mount_options {
  fs_type = "ext4"
  mount_flags = ["noatime"]
}
secrets { password = "hunter2" }
parameters {
  "csi.storage.k8s.io/fstype" = "ext4"
  replicas = 2
}
%(more)s
"""
# The lock is free only when no other task has the volume.
WRITER = """exec 9>>/data/lock; /usr/bin/flock -n 9 || echo $NOMAD_ALLOC_ID >>/data/overlaps
echo $NOMAD_ALLOC_ID >>/data/journal; trap exit TERM INT; /bin/busybox sleep 9999 9>&- & wait"""
SINGLE, MULTI = "single-node-writer", "multi-node-multi-writer"
# The image has only busybox, and borrows the rest.
BORROWED = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64") if pathlib.Path(path).exists()]


class Site(Cluster):
    """`servers` and `clients` are lists of programs. `driver` runs the plugins and the writers."""

    def __init__(self, servers, clients, command, driver="docker", network=1):
        super().__init__()
        self.command, self.driver, self.network = command, driver, network
        self.store = pathlib.Path(sandbox.HOME, f"store{network}")
        for folder in ("volumes", "attached"):
            (self.store / folder).mkdir(parents=True)
        for file in ("calls", "violations"):
            (self.store / file).touch()
        shutil.copy(pathlib.Path(__file__).with_name("plugin.py"), self.store)
        for number, program in enumerate(servers, 1):
            self.add_server(program, number, len(servers))
        self.token = self.bootstrap_acls()
        for number, program in enumerate(clients, 1):
            client = self.make(program, f"c{network}{number}", 20 + number, client={
                "enabled": True, "servers": [each.address for each in self.servers], "network_interface": "lo",
                "cpu_total_compute": 4000, "memory_total_mb": 8000, "gc_disk_usage_threshold": 100,
                "options": {"fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean",
                            "driver.allowlist": f"{driver},exec"},
                "chroot_env": {"/bin/busybox": "/bin/busybox"}},
                plugin={"docker": {"config": {"volumes": {"enabled": True}, "allow_caps": ["all"],
                                              "gc": {"image": False, "dangling_containers": {"enabled": False}}}}})
            # systemd makes all mounts shared, and a sandbox makes them private.
            sandbox.shell(f"d={client.data}; mkdir $d; mount --bind $d $d; mount --make-shared $d")
            self.clients.append(client)
        for agent in self.agents:
            agent.token = self.token
        self.start_clients()
        for client in self.clients:
            client.id = self.node_id(client.name)

    def make(self, program, name, number, **settings):
        address = f"127.0.{self.network}.{number}"
        return Agent(program, name, address, settings | {
            "acl": {"enabled": True}, "advertise": dict.fromkeys(("http", "rpc", "serf"), address)})

    def add_server(self, program, number, expected=0):
        server = self.make(program, f"s{self.network}{number}", number, leave_on_terminate=True, server={
            "enabled": True, "bootstrap_expect": expected, "heartbeat_grace": "15s", "server_join": {
                "retry_join": [each.address for each in self.servers], "retry_interval": "1s"}},
            autopilot={"server_stabilization_time": "1s"})
        server.is_favoured = True
        self.servers.append(server.start())
        return server

    def replace_server(self, program, number):
        old, new = self.agent, self.add_server(program, number)
        new.token = self.token
        wait("voters", lambda: sum(each["Voter"] for each in self.ask("operator/raft/configuration")["Servers"]) > 1)
        for client in self.clients:
            eventually(lambda: expect_in(client.ask("agent/servers"), f"{new.address}:4647"))
        holders = list(self.ask("volume/csi/v")["WriteAllocs"])
        self.servers.remove(old)
        old.process.terminate()
        old.process.wait()
        eventually(lambda: expect(list(self.ask("volume/csi/v")["WriteAllocs"]), holders))

    def nomad(self, line, text="", status=0):
        return self.agent.run(self.command, line.split(), text, status)

    def run_plugin(self, name, kind, *options, more=""):
        volumes = json.dumps([*BORROWED, f"{self.store}:{self.store}"])
        config = f'image = "busybox:1"\nnetwork_mode = "host"\ncap_add = ["sys_admin"]\nvolumes = {volumes}'
        self.nomad("job run -detach -", PLUGIN % {
            "id": name, "type": kind, "driver": self.driver, "config": config, "store": self.store,
            "options": json.dumps(options), "more": more})

    def run_san(self):
        for kind in ("controller", "node"):
            self.run_plugin("san", kind, "attach", "stage", "zone=${node.unique.name}")
        self.await_plugin("san", 2, 2)

    @contextlib.contextmanager
    def control(self, name):
        """One of the files that plugin.py looks for."""
        (self.store / name).touch()
        try:
            yield
        finally:
            (self.store / name).unlink(missing_ok=True)

    @contextlib.contextmanager
    def interruption(self, method, interrupt):
        """Holds back the answers of a method until `interrupt`, which runs on another thread, has returned."""
        with self.control("held"), self.control(f"hold-{method}"), concurrent.futures.ThreadPoolExecutor() as pool:
            future = pool.submit(interrupt)
            future.add_done_callback(lambda _: (self.store / f"hold-{method}").unlink())
            yield
            future.result()

    def await_plugin(self, name, controllers, nodes):
        eventually(lambda: expect([self.ask(f"plugin/csi/{name}")[f"{kind}Healthy"]
                                   for kind in ("Controllers", "Nodes")], [controllers, nodes]), 120)

    def create(self, name, plugin="san", mode=SINGLE, more="", verb="create", status=0):
        return self.nomad(f"volume {verb} -", VOLUME % {"id": name, "plugin": plugin, "mode": mode, "more": more},
                          status)

    def submit(self, name, source=None, count=1, mode=SINGLE, version=0, is_container=True, **request):
        task = {"Name": "t", "Driver": self.driver, "Env": {"VERSION": str(version)},
                "Resources": {"CPU": 10, "MemoryMB": 32}, "VolumeMounts": [{"Volume": "v", "Destination": "/data"}],
                "Config": {"image": "busybox:1", "network_mode": "host", "volumes": BORROWED, "command": "/bin/sh",
                           "args": ["-c", WRITER]}}
        if not is_container:
            task |= {"Driver": "exec", "Config": {"command": "/bin/busybox", "args": ["sh", "-c", WRITER]}}
        volume = {"Name": "v", "Type": "csi", "Source": source or name, "AccessMode": mode,
                  "AttachmentMode": "file-system"}
        self.ask("jobs", {"Job": {"ID": name, "TaskGroups": [{
            "Name": "g", "Count": count, "Tasks": [task], "Volumes": {"v": volume | request},
            "Update": {"MinHealthyTime": 1}, "Migrate": {"MinHealthyTime": 1}}]}})

    def allocations(self, name, status="running"):
        return [each for each in self.ask(f"job/{name}/allocations") if each["ClientStatus"] == status]

    def lines(self, volume, file="journal"):
        path = self.store / "volumes" / f"x-{volume}" / file
        return path.read_text().split() if path.exists() else []

    def await_writers(self, volume, count):
        """Waits until `count` tasks have started on the volume, and returns the client of the last."""
        wait(f"writer {count} of {volume}", lambda: len(self.lines(volume)) == count, 120, 0.02)
        node = eventually(lambda: self.ask(f"allocation/{self.lines(volume)[-1]}"))["NodeID"]
        return next(client for client in self.clients if client.id == node)

    def calls(self, volume, node=None):
        """The methods that were called for a volume, each with its request; with `node`, only those about that one."""
        calls = [json.loads(line) for line in (self.store / "calls").read_text().splitlines()]
        if node:
            calls = [(by, method, data) for by, method, data in calls
                     if (by == node if method.startswith("Node") else node in data)]
        return [(method, data) for _, method, data in calls if data[2:2 + ord(data[1])] in (volume, f"x-{volume}")]

    def methods(self, volume):
        return [method for method, _ in self.calls(volume)]

    def await_event(self, name, *parts, seconds=120):
        eventually(lambda: expect_in(str(self.ask(f"job/{name}/allocations")), *parts), seconds)

    def drain(self, client):
        self.ask(f"node/{client.id}/drain", {"DrainSpec": {"Deadline": 600 * 10**9}})

    def end_drain(self, client):
        wait("the drain", lambda: not self.ask(f"node/{client.id}")["Drain"])
        self.await_plugin("san", 1, 1)
        self.ask(f"node/{client.id}/eligibility", {"Eligibility": "eligible"})
        self.await_plugin("san", 2, 2)

    def check_unused(self, volume):
        found = self.ask(f"volume/csi/{volume}")
        expect([found["ReadAllocs"], found["WriteAllocs"], found["AccessMode"]], [{}, {}, ""])
        expect([each.name for each in (self.store / "attached").iterdir() if f"x-{volume}@" in each.name], [])
        expect([line for line in open("/proc/self/mountinfo") if f"/volumes/x-{volume} " in line], [])

    def finish(self, name, *volumes):
        """Stops a job, and expects that it leaves nothing behind."""
        eventually(lambda: self.ask(f"job/{name}", method="DELETE"))
        for volume in volumes or [name]:
            eventually(lambda: self.check_unused(volume))
        expect((self.store / "violations").read_text(), "")
