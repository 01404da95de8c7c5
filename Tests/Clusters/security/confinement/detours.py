"""Less usual ways to write what a rule forbids: the rule must hold for them too."""
import pathlib
import subprocess

from harness import Steps, expect, expect_in, sandbox, wait

SECOND = 10**9
CONTAINER = {"Name": "t", "Driver": "docker", "Config": {"image": "busybox:1"}}
PROCESS = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/true"}}

BY_DEFAULT = Steps()
HARDENED = Steps()


def job(task, namespace="default", **group):
    return {"Job": {"ID": "detour", "Namespace": namespace, "TaskGroups": [{"Name": "g", "Tasks": [task]} | group]}}


def service(**check):
    check |= {"Type": "tcp", "Interval": SECOND, "Timeout": SECOND}
    return {"Name": "web", "Provider": "nomad", "PortLabel": "web", "Checks": [check]}


def own_port(**port):
    return {"Resources": {"Networks": [{"DynamicPorts": [{"Label": "web"} | port]}]}}


@BY_DEFAULT.add
def a_group_without_its_network_has_no_checks(cluster):
    agent = cluster.agent
    # The agent holds this port, so the network fails at each of the task's attempts.
    network = {"Mode": "bridge", "ReservedPorts": [{"Label": "web", "Value": 4647}]}
    restart = {"Attempts": 500, "Delay": SECOND, "Interval": 3600 * SECOND, "Mode": "delay"}
    services = [service(AddressMode="alloc", PortLabel="4646")]
    agent.ask("jobs", job(PROCESS, Networks=[network], Services=services, RestartPolicy=restart))
    allocation = wait("two attempts", lambda: [
        each for each in agent.ask("job/detour/allocations")
        if (each["TaskStates"] or {}).get("t", {}).get("Restarts", 0) >= 2], 120, 0.3)[0]
    checks = agent.ask(f"client/allocation/{allocation['ID']}/checks") or {}
    listed = agent.ask("job/detour/services") or []
    agent.ask("job/detour?purge=true", method="DELETE")
    expect(([each["Output"] for each in checks.values()], len(listed)), ([], 0))


@BY_DEFAULT.add
def a_check_aims_at_no_port_that_may_be_unmapped(cluster):
    def is_refused(task, **group):
        errors = cluster.agent.ask("validate/job", job(task | own_port(), "closed", **group))["Error"]
        return "is not mapped" in errors

    cluster.agent.ask("namespace/closed", {"Name": "closed", "Capabilities": {"DisabledNetworkModes": ["host"]}})
    serving = CONTAINER | {"Services": [service()]}
    joining = serving | {"Driver": "podman", "Config": {"image": "busybox:1", "network_mode": "task:other"}}
    expect([is_refused(serving), is_refused(joining), is_refused(CONTAINER, Services=[service()])], [False, True, True])


@BY_DEFAULT.add
def the_rule_for_a_volume_holds_for_its_indexed_names(cluster):
    agent = cluster.agent
    rules = """namespace "default" { policy = "write" }
        host_volume "*" { policy = "write" }
        host_volume "data" { policy = "deny" }"""
    agent.ask("acl/policy/volumes", {"Name": "volumes", "Rules": rules})
    token = agent.ask("acl/token", {"Type": "client", "Policies": ["volumes"]})["SecretID"]

    def status(source, **more):
        volumes = {"v": {"Name": "v", "Type": "host", "Source": source} | more}
        return agent.request("/v1/jobs", job(PROCESS, Volumes=volumes), headers={"X-Nomad-Token": token})[0]

    found = [status("data", PerAlloc=True), status("data[0]"), status("other", PerAlloc=True), status("other[0]")]
    agent.ask("job/detour?purge=true", method="DELETE")
    expect(found, [403, 403, 200, 200])


@BY_DEFAULT.add
def no_socket_of_an_engine_is_dropped(cluster):
    def is_refused(docker, podman):
        file = pathlib.Path(sandbox.HOME, "sockets.hcl")
        file.write_text(f"""data_dir = "{sandbox.HOME}/unused"
            client {{ enabled = true }}
            plugin "nomad-driver-podman" {{ config {{ {podman} }} }}
            plugin "docker" {{ config {{ {docker} }} }}""")
        result = subprocess.run([f"{cluster.bin}/nomadd", "config", "validate", file], capture_output=True, text=True)
        expect(result.returncode != 0, "different sockets" in result.stdout + result.stderr)
        return result.returncode != 0

    first, second = (f'socket {{ socket_path = "unix:///{name}" }}\n' for name in "ab")
    endpoint = 'endpoint = "unix:///a"'
    pairs = [(endpoint, first), (endpoint, second), (endpoint, 'socket_path = "unix:///b"'), ("", first + second)]
    expect([is_refused(*pair) for pair in pairs], [False, True, True, True])


@BY_DEFAULT.add
def a_check_aims_at_no_address_that_may_be_the_hosts(cluster):
    def is_refused(network, mode, task=PROCESS):
        network |= {"DynamicPorts": [{"Label": "web"}]}
        services = {"Services": [service(AddressMode=mode)]}
        group = {"Tasks": [task | services]} if mode == "driver" else services
        errors = cluster.agent.ask("validate/job", job(task, "closed", Networks=[network], **group))["Error"]
        return "forbids the host's network" in errors

    cluster.agent.ask("namespace/closed", {"Name": "closed", "Capabilities": {"DisabledNetworkModes": ["host"]}})
    lab, bridge = {"Mode": "cni/lab"}, {"Mode": "bridge"}
    choosing = CONTAINER | {"Config": {"image": "busybox:1", "network_mode": "lan", "ipv4_address": "192.0.2.1"}}
    expect([is_refused(lab, "alloc"), is_refused(bridge, "driver", CONTAINER)], [False, False])
    expect([is_refused(lab, "host"), is_refused(lab | {"CNI": {"Args": {"IP": "192.0.2.1"}}}, "alloc"),
            is_refused(bridge, "driver", choosing)], [True] * 3)


@BY_DEFAULT.add
def a_network_without_an_address_has_no_checks(cluster):
    group = {"Networks": [{"Mode": "cni/bare", "DynamicPorts": [{"Label": "web", "To": 4646}]}]}
    expect(cluster.run("echo runs", group=group), "runs")
    group["Services"] = [service(AddressMode="alloc")]
    expect_in(cluster.run("true", group=group), "failed: ", "has no IPv4 address")


@BY_DEFAULT.add
def the_logs_are_read_only_in_every_mount_of_a_container(cluster):
    script = "for d in /alloc/logs /a/logs /b /c/logs /d /a/data /c/data; do touch $d/new 2>&- && echo $d; done"
    mounts = [{"type": "bind", "source": source, "target": target}
              for source, target in (("../alloc", "/c"), ("../alloc/logs", "/d"))]
    volumes = ["../alloc:/a", "../alloc/logs:/b:rw"]
    # Beside another container, the engine gets other paths for the sources.
    sibling = CONTAINER | {"Name": "sibling", "Config": {"image": "busybox:1", "command": "true"}}
    for beside in ([], [sibling]):
        written = cluster.run(script, "docker", beside=beside, volumes=volumes, mount=mounts)
        expect(written.split(), ["/a/data", "/c/data"])


@BY_DEFAULT.add
def validation_checks_the_values_of_driver_options(cluster):
    file = pathlib.Path(sandbox.HOME, "values.hcl")
    for key, value, status in [
            ("docker.pids_limit", "10", 0), ("docker.pids_limit", "ten", 1), ("exec.denied_host_uids", "a", 1),
            ("docker.endpoint", "tcp://engine", 1), ("user.denylist", "0-999", 1), ("user.denylist", "0:0", 1)]:
        file.write_text(f"""data_dir = "{sandbox.HOME}/unused"
            client {{
              enabled = true
              options = {{ "{key}" = "{value}" }}
            }}""")
        result = subprocess.run([f"{cluster.bin}/nomadd", "config", "validate", file], capture_output=True, text=True)
        expect((key, result.returncode, f'"{value}"' in result.stderr), (key, status, status == 1))


@HARDENED.add
def no_port_becomes_public_unannounced(cluster):
    def is_announced(task):
        network = {"Mode": "none", "DynamicPorts": [{"Label": "web", "HostNetwork": "public"}]}
        return "public address" in cluster.agent.ask("job/detour/plan", job(task, Networks=[network]))["Warnings"]

    # This client offers no containers, and the plan looks only at the key.
    leaving = PROCESS | {"Config": PROCESS["Config"] | {"network_mode": "bridge"}}
    expect([is_announced(PROCESS), is_announced(leaving)], [False, True])
    answer = cluster.agent.request("/v1/job/detour/plan", job(PROCESS | own_port(HostNetwork="public")))
    expect_in(answer[2].decode(), "not on its host_network")


@HARDENED.add
def rotated_logs_are_covered_too(cluster):
    logs = pathlib.Path("/usr/local/logs")

    def has_rotated():
        cluster.agent.ask("namespace/logged", {"Name": "logged"})
        return list(logs.glob("audit-1*.log"))

    wait("a rotation", has_rotated, 120)
    expect(cluster.run(f"ls {logs}"), "")
    (logs / "other.log").write_text("other")
    (logs / "other.log").chmod(0o644)
    rotated = next(logs.glob("audit-1*.log"))
    expect(cluster.run(f"cat {rotated} {logs}/other.log"), "other")


@HARDENED.add
def a_task_inherits_no_password_of_a_proxy(cluster):
    expect(cluster.run("echo $FTP_PROXY $VAULT_PROXY_ADDR $RSYNC_PROXY"), "proxy:1")
