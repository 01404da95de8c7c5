"""Servers and clients of either program, and what the steps ask of them."""
import shutil

from harness import Agent, Cluster, Failure, Refusal, expect_in, sandbox, wait

VERSION = """[ "$1" = fingerprint ] && { echo '{"version": "0.3.1"}'; exit; }\n"""
# Plugins get no PATH.
PLUGINS = {
    "logged": VERSION + """/usr/bin/env >"$DHV_PLUGIN_DIR/../$1.env"; path=$DHV_VOLUMES_DIR/$DHV_VOLUME_ID
        [ -e "$DHV_PLUGIN_DIR/../broken" ] && exit 1
        if [ "$1" = delete ]; then exec /bin/rm -r "$DHV_CREATED_PATH"; fi
        /bin/mkdir -p "$path"; echo "{\\"path\\": \\"$path\\", \\"bytes\\": 2000000}" """,
    "failing": VERSION + """echo '{"error": "no space"}'; exit 3""",
    "lying": VERSION + """echo '{"path": "/no/such"}'""",
    "flooding": VERSION + "/usr/bin/head -c 20000000 /dev/zero",
    "hanging": VERSION + "/bin/sleep 600",
    "mute": "/bin/sleep 600",
}


class Region(Cluster):
    def __init__(self, servers, clients, folder, nomad):
        def program(is_nomad):
            return [nomad, "agent"] if is_nomad else [f"{folder}/nomadd"]

        def settings(address, **role):
            return {"acl": {"enabled": True}, "advertise": dict.fromkeys(("http", "rpc", "serf"), address)} | role

        self.is_led_by_us, self.program, self.settings = not servers[0], program, settings
        self.command = nomad if any(servers + clients) else f"{folder}/nomad"
        super().__init__()
        for number, is_nomad in enumerate(servers, 1):
            role = {"enabled": True, "bootstrap_expect": 1} if number == 1 else {
                "enabled": True, "server_join": {"retry_join": ["127.0.0.11"], "retry_interval": "1s"}}
            role["heartbeat_grace"] = "30s"
            # Nomad's followers keep claims that were deleted.
            if number > 1 and all(servers):
                role["num_schedulers"] = 0
            address = f"127.0.0.1{number}"
            server = Agent(program(is_nomad), f"s{number}", address, settings(address, server=role))
            server.is_favoured = True
            self.servers.append(server.start())
            if number == 1:
                token = self.bootstrap_acls()
        for number, is_nomad in enumerate(clients, 1):
            role = {
                # Calls to a client have to pass a server that does not lead.
                "enabled": True, "servers": [self.servers[number].address], "network_interface": "lo",
                "node_pool": ["default", "edge"][number - 1], "meta": {"rack": f"r{number}"}, "cpu_total_compute": 4000,
                "gc_disk_usage_threshold": 100, "host_volume": {"static": {"path": sandbox.HOME}},
                "chroot_env": {shutil.which("busybox"): "/bin/busybox"},
                "options": {"fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean",
                            "driver.allowlist": "exec,raw_exec", "driver.raw_exec.enable": "1"},
            }
            client = Agent(program(is_nomad), f"c{number}", f"127.0.0.2{number}")
            client.settings, client.is_nomad = settings(client.address, client=role), is_nomad
            (client.data / "host_volume_plugins").mkdir(parents=True)
            for name, script in PLUGINS.items():
                if name != "mute" or not is_nomad:
                    (client.data / "host_volume_plugins" / name).write_text(f"#!/bin/sh\n{script}\n")
                    (client.data / "host_volume_plugins" / name).chmod(0o755)
            self.clients.append(client)
        for agent in self.agents:
            agent.token = token
        wait("the servers", lambda: len(self.ask("operator/raft/configuration")["Servers"]) == 3)
        self.start_clients()
        for client in self.clients:
            client.id = self.node_id(client.name)
            wait("its plugins", lambda: "plugins.host_volume.logged.version" in self.node(client)["Attributes"])

    @property
    def agent(self):
        """Requests go through a follower."""
        return self.servers[1]

    def nomad(self, line, text="", status=0):
        return self.agent.run(self.command, line.split(), text, status)

    def node(self, client):
        return self.ask(f"node/{client.id}")

    def create(self, name, client=None, verb="create", **fields):
        """Returns the volume as the answer has it."""
        volume = {"Name": name, "PluginID": "mkdir" if verb == "create" else "", "NodeID": client.id if client else ""}
        return self.ask(f"volume/host/{verb}", {"Volume": volume | fields}, timeout=120)["Volume"]

    def volume(self, volume):
        return self.ask(f"volume/host/{volume['ID']}?namespace={volume['Namespace']}")

    def ready(self, *volumes):
        wait("ready volumes", lambda: all(self.volume(volume)["State"] == "ready" for volume in volumes))
        return volumes[0]

    def delete(self, volume, query=""):
        self.ask(f"volume/host/{volume['ID']}?namespace={volume['Namespace']}{query}", method="DELETE", timeout=60)

    def allocations(self, name, status="running"):
        return [each for each in self.ask(f"job/{name}/allocations") if each["ClientStatus"] == status]

    def run(self, job, count=1):
        """Returns the allocations, once `count` are running."""
        self.ask("jobs", job)
        name = job["Job"]["ID"]
        wait(f"{count} of {name}", lambda: len(self.allocations(name)) == count)
        return self.allocations(name)

    def stop(self, *names):
        for name in names:
            self.ask(f"job/{name}", method="DELETE")
        wait("their end", lambda: not any(self.allocations(n) + self.allocations(n, "pending") for n in names))

    def is_blocked(self, name):
        return any(each["Status"] == "blocked" for each in self.ask(f"job/{name}/evaluations"))

    def fitting(self, job):
        """How many allocations a dry run places."""
        failed = self.ask(f"job/{job['Job']['ID']}/plan", job)["FailedTGAllocs"]
        return job["Job"]["TaskGroups"][0]["Count"] - (failed["g"]["CoalescedFailures"] + 1 if failed else 0)


def job(name, source, count=1, script=None, **request):
    """With `script` its task has the volume at /data. Without, it only holds it."""
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["600"]},
            "Resources": {"CPU": 10, "MemoryMB": 32}}
    if script:
        task |= {"Driver": "exec", "VolumeMounts": [{"Volume": "v", "Destination": "/data"}],
                 "Config": {"command": "/bin/busybox", "args": ["sh", "-c", f"{script}; exec /bin/busybox sleep 600"]}}
    group = {"Name": "g", "Count": count, "Tasks": [task], "Update": {"MinHealthyTime": 1},
             "Volumes": {"v": {"Name": "v", "Type": "host", "Source": source} | request}}
    return {"Job": {"ID": name, "NodePool": "all", "TaskGroups": [group]}}


def capabilities(*modes):
    return [{"AccessMode": f"single-node-{mode}", "AttachmentMode": "file-system"} for mode in modes]


def refused(attempt, *parts):
    try:
        attempt()
    except Refusal as refusal:
        return expect_in(f"{refusal.status} {refusal.text}", *parts)
    raise Failure(f"not refused with {parts}")
