"""Each key of a task's `config` and of the plugins has its effect, or is refused or warned about by name.

Other modules of this suite show further keys; `shows` declares them all.
"""
import json
import os
import re
import subprocess
import threading

from harness import Failure, Steps, eventually, expect, expect_in, fetch, shell, wait
from peers.conformance.task_replay import engine as relay

from .registry import PRIVATE
from .site import BRIDGE, HOLD, container_task, shows

MEGABYTE = 1 << 20

STEPS = Steps()


def group_file(first, second):
    """A command that prints a file of the container's control group, by its names in cgroups v1 and v2."""
    return f"cat /sys/fs/cgroup/{first} 2>&- || cat /sys/fs/cgroup/{second}"


def probe(site, probes, agent="plain", ignored="", **more):
    """Runs one container with the config of all `probes`, each of which is that, a command, and its output.

    `ignored` is the keys that the task must be warned about. Returns the engine's description of the container.
    """
    config = {key: value for each in probes for key, value in each[0].items()}
    script = "".join(f'echo $({each[1]})\n' for each in probes)
    job = site.start(f"exec 2>&1; {script}{HOLD}", agent, **config, **more).reach()
    description = job.inspect()
    lines = job.finish().output().splitlines()
    wrong = [f"{', '.join(each[0])}: {line!r} instead of {each[2]!r}"
             for each, line in zip(probes, lines) if line != each[2]]
    if wrong or len(lines) != len(probes):
        raise Failure("; ".join(wrong) + f"; of {len(probes)} probes, {len(lines)} lines")
    expect("".join(re.findall(r"Ignored in config: (.*?) \(", job.events())), ignored)
    return description


def namespace(kind):
    return os.readlink(f"/proc/self/ns/{kind}")


@STEPS.add
@shows("entrypoint", "hostname", "work_dir", "labels", "sysctl", "cap_drop", "group_add", "init",
       "interactive", "readonly_rootfs", "shm_size", "pids_limit", "ulimit", "oom_score_adj", "security_opt",
       "healthchecks", "healthchecks.disable")
def keys_about_the_process(site):
    site.engine.ask("/containers/create?name=checked", {
        "Image": "busybox:1", "Cmd": ["true"], "Healthcheck": {"Test": ["CMD-SHELL", "true"]}})
    site.engine.ask("/commit?container=checked&repo=localhost/checked&tag=1&format=docker", {})
    site.engine.ask("/containers/checked", method="DELETE")
    description = probe(site, [
        ({"entrypoint": ["/bin/env", "ENTERED=yes"]}, "echo $ENTERED", "yes"),
        ({"hostname": "named"}, "hostname", "named"),
        ({"work_dir": "/tmp"}, "pwd", "/tmp"),
        ({"sysctl": [{"net.core.somaxconn": "777"}]}, "cat /proc/sys/net/core/somaxconn", "777"),
        ({"cap_drop": ["all"]}, "grep CapBnd /proc/self/status", "CapBnd: 0000000000000000"),
        ({"group_add": ["4200"]}, "id -G | grep -o 4200", "4200"),
        ({"init": True}, "[ $$ != 1 ] && echo second", "second"),
        ({"interactive": True}, "readlink /proc/$$/fd/0 | cut -c 1-4", "pipe"),
        ({"readonly_rootfs": True}, "touch /bin/f 2>&1", "touch: /bin/f: Read-only file system"),
        ({"shm_size": 3 * MEGABYTE}, "grep /dev/shm /proc/mounts | grep -o 'size=[0-9]*k'", "size=3072k"),
        ({"pids_limit": 40}, group_file("pids/pids.max", "pids.max"), "40"),
        # Without the second limit, Podman 4.3.1 asks for a higher one than a test in a container may set.
        ({"ulimit": [{"nofile": "500:600", "nproc": "5000"}]}, "ulimit -Sn; ulimit -Hn", "500 600"),
        ({"oom_score_adj": 900}, "cat /proc/self/oom_score_adj", "900"),
        ({"security_opt": ["no-new-privileges"]}, "grep NoNewPrivs /proc/self/status", "NoNewPrivs: 1"),
        ({"extra_hosts": ["db.example:192.0.2.5"]}, "grep db.example /etc/hosts", "192.0.2.5 db.example"),
    ], image="localhost/checked:1", labels=[{"team": "blue"}], healthchecks=[{"disable": True}])
    expect(description["Config"]["Labels"]["team"], "blue")
    expect((description["State"].get("Health") or {}).get("Status") or "none", "none")


@STEPS.add
@shows("tty")
def a_terminal_is_given_on_request(site):
    expect([site.run("[ -t 1 ]; echo $?", tty=tty) for tty in (True, False)], ["0", "1"])


@STEPS.add
@shows("cpuset_cpus", "cpu_hard_limit", "cpu_cfs_period", "memory_hard_limit")
def keys_about_limits(site):
    last = str(os.cpu_count() - 1)
    quota = group_file("cpu/cpu.cfs_quota_us /sys/fs/cgroup/cpu/cpu.cfs_period_us", "cpu.max")
    probe(site, [
        ({"cpuset_cpus": last}, "grep Cpus_allowed_list /proc/self/status", f"Cpus_allowed_list: {last}"),
        ({"cpu_hard_limit": True, "cpu_cfs_period": 50_000}, quota, f"{12_500 * os.cpu_count()} 50000"),
        ({"memory_hard_limit": 96}, group_file("memory/memory.limit_in_bytes", "memory.max"), str(96 * MEGABYTE)),
    ], task={"Resources": {"CPU": 1000, "MemoryMB": 64}})
    expect_in(site.refusal(cpuset_cpus="8000"), "cpuset_cpus names none of the cores")
    expect(site.run(quota, cpu_hard_limit=True, cpu_cfs_period=0).split(), [str(2500 * os.cpu_count()), "100000"])
    job = site.start(quota, cpu_hard_limit=True, cpu_cfs_period=500, task={"Resources": {"CPU": 50, "MemoryMB": 64}})
    expect(job.finish().output().split(), ["1000", str(round(80_000 / os.cpu_count()))])
    expect_in(job.events(), "cpu_cfs_period (the kernel needs a longer one")


@STEPS.add
@shows("isolation", "container_exists_attempts", "storage_opt", "volume_driver", "runtime", "docker.allow_runtimes")
def what_cannot_be_done_is_named(site):
    expect_in(site.refusal(isolation="hyperv"), "isolation")
    mount = {"type": "tmpfs", "target": "/x", "bind_options": [{"propagation": "rslave"}]}
    events = site.start("true", container_exists_attempts=3, cpu_cfs_period=50_000, mount=[mount]).finish().events()
    expect_in(events, "Ignored in config: container_exists_attempts", "cpu_cfs_period (it needs cpu_hard_limit)",
              "bind_options (it is for another type of mount)")
    expect_in(site.refusal(runtime="absent"), "allow_runtimes")
    # The engine has no such runtime, option or plugin, so each refusal shows that the value is not dropped.
    expect_in(site.refusal("open", runtime="absent").lower(), "runtime", "absent")
    expect_in(site.refusal("open", storage_opt=[{"absent": "1"}]), "storage-opt" if site.engine.is_podman else "absent")
    # Docker looks for a missing plugin for 15 seconds.
    if site.engine.is_podman:
        expect_in(site.refusal("open", volume_driver="absent", volumes=["name:/x"]), "volume plugin absent")
    site.run("true", "open", volume_driver="local", volumes=["driven:/x"])
    expect(site.engine.ask("/volumes/driven")["Driver"], "local")


@STEPS.add
@shows("volumes", "mount", "mounts", "mount.type", "mount.source", "mount.target", "mount.readonly",
       "mount.bind_options", "mount.propagation", "mount.tmpfs_options", "mount.size", "mount.mode",
       "mount.volume_options", "mount.no_copy", "mount.labels", "mount.driver_config", "docker.volumes.enabled",
       "devices", "devices.host_path", "devices.container_path", "devices.cgroup_permissions")
def keys_about_mounts(site):
    host = site.home / "offered"
    shell(f"mkdir {host} && mount -t tmpfs offered {host} && mount --make-shared {host} && echo hello >{host}/f")
    bind = {"type": "bind", "source": str(host), "target": "/bound", "readonly": True,
            "bind_options": [{"propagation": "rslave"}]}
    memory = {"type": "tmpfs", "target": "/memory", "tmpfs_options": [{"size": 2 * MEGABYTE, "mode": 0o750}]}
    driver = {"name": "local", "options": [{"type": "tmpfs", "device": "tmpfs", "o": "nr_inodes=777"}]}
    volume = {"type": "volume", "source": "made", "target": "/filled",
              "volume_options": [{"no_copy": True, "labels": [{"team": "blue"}], "driver_config": [driver]}]}
    site.engine.ask("/containers/create?name=filled",
                    {"Image": "busybox:1", "Cmd": ["sh", "-c", "mkdir /filled; touch /filled/f"]})
    site.engine.ask("/containers/filled/start", method="POST")
    site.engine.ask("/containers/filled/wait", method="POST")
    site.engine.ask("/commit?container=filled&repo=localhost/filled&tag=1", {})
    site.engine.ask("/containers/filled?force=1", method="DELETE")
    device = {"host_path": "/dev/zero", "container_path": "/dev/other", "cgroup_permissions": "r"}
    description = probe(site, [
        ({"volumes": [f"{host}:/host:ro"]}, "cat /host/f; touch /host/f 2>&1 | grep -c Read-only", "hello 1"),
        ({"mount": [bind, volume]}, "cat /bound/f; touch /bound/f 2>&1 | grep -c Read-only", "hello 1"),
        ({}, "grep ' /bound ' /proc/self/mountinfo | grep -c master:", "1"),
        ({}, "grep ' /filled ' /proc/mounts | grep -o 'nr_inodes=[0-9]*'", "nr_inodes=777"),
        ({}, "ls /filled", "f" if site.engine.is_podman else ""),
        ({"mounts": [memory]}, "stat -c %a /memory; grep /memory.tmpfs /proc/mounts | grep -o 'size=[0-9]*k'",
         "750 size=2048k"),
        ({"devices": [device]}, "head -c 3 /dev/other | wc -c", "3"),
    ], "open", image="localhost/filled:1", ignored="no_copy" if site.engine.is_podman else "")
    expect(site.engine.ask("/volumes/made")["Labels"], {"team": "blue"})
    if not site.engine.is_podman:
        expect(description["HostConfig"]["Devices"][0]["CgroupPermissions"], "r")
    expect_in(site.refusal(volumes=[f"{host}:/host"]), "volumes.enabled")


@STEPS.add
@shows("ports", "port_map")
def ports_are_published(site):
    port = {"Networks": [{"DynamicPorts": [{"Label": "web", "To": 80}]}]}
    legacy = {"Resources": {"CPU": 100, "MemoryMB": 64, "Networks": [{"DynamicPorts": [{"Label": "web"}]}]}}
    script = f"echo hello >/tmp/index.html; httpd -p 80 -h /tmp; echo $NOMAD_IP_web:$NOMAD_HOST_PORT_web; {HOLD}"
    for more in ({"group": port, "ports": ["web"]}, {"task": legacy, "port_map": [{"web": 80}]}):
        job = site.start(script, **more).reach()
        eventually(lambda: expect(fetch(f"http://{job.output().strip()}/"), "hello\n"))
        job.finish()


@STEPS.add
@shows("network_mode", "network_aliases", "ipv4_address", "ipv6_address", "advertise_ipv6_address")
def keys_about_a_network_of_the_engine(site):
    ranges = [{"Subnet": "10.91.0.0/24"}, {"Subnet": "fd00:91::/64"}]
    site.engine.ask("/networks/create", {"Name": "own", "EnableIPv6": True, "IPAM": {"Config": ranges}})
    service = {"Name": "six", "Provider": "nomad", "PortLabel": "80", "AddressMode": "driver"}
    job = site.start(f"ip -o address show eth0; {HOLD}", task={"Services": [service]}, network_mode="own",
                     ipv4_address="10.91.0.42", ipv6_address="fd00:91::42", network_aliases=["alias"],
                     advertise_ipv6_address=True).reach()
    expect_in(job.inspect()["NetworkSettings"]["Networks"]["own"]["Aliases"], "alias")
    expect(wait("the service", lambda: job.agent.ask("service/six"))[0]["Address"], "fd00:91::42")
    expect_in(job.finish().output(), " 10.91.0.42/", " fd00:91::42/")
    expect(site.run("readlink /proc/self/ns/net", network_mode="host"), namespace("net"))


@STEPS.add
@shows("pid_mode", "ipc_mode", "uts_mode", "userns_mode", "cgroupns", "cap_add", "docker.allow_caps",
       "docker.allow_devices", "docker.allow_security_opts", "docker.allowed_modes.pid", "docker.allowed_modes.ipc",
       "docker.allowed_modes.uts", "docker.allowed_modes.userns", "docker.allowed_modes.cgroupns",
       "docker.allowed_modes.network", "docker.pids_limit", "docker.extra_labels", "docker.volumes.selinuxlabel",
       "docker.logging.*")
def what_the_operator_allows_is_given_and_nothing_else(site):
    site.engine.ask("/containers/create?name=shared", {"Image": "busybox:1", "Cmd": ["sleep", "900"]})
    site.engine.ask("/containers/shared/start", method="POST")
    shared = os.readlink(f"/proc/{site.engine.ask('/containers/shared/json')['State']['Pid']}/ns/net")
    probes = [
        ({"pid_mode": "host"}, "readlink /proc/self/ns/pid", namespace("pid")),
        ({"ipc_mode": "host"}, "readlink /proc/self/ns/ipc", namespace("ipc")),
        ({"uts_mode": "host"}, "readlink /proc/self/ns/uts", namespace("uts")),
        ({"userns_mode": "host"}, "readlink /proc/self/ns/user", namespace("user")),
        ({"cgroupns": "host"}, "readlink /proc/self/ns/cgroup", namespace("cgroup")),
        ({"network_mode": "container:shared"}, "readlink /proc/self/ns/net", shared),
        ({"cap_add": ["net_admin"]}, "grep CapBnd /proc/self/status", "CapBnd: 0000000000001001"),
        ({"devices": [{"host_path": "/dev/kmsg"}]}, "ls /dev/kmsg", "/dev/kmsg"),
        ({"security_opt": ["seccomp=unconfined"]}, "grep Seccomp: /proc/self/status", "Seccomp: 0"),
    ]
    description = probe(site, [*probes, ({}, group_file("pids/pids.max", "pids.max"), "50")], "particular",
                        ignored="cgroupns" if site.engine.version.startswith("4.") else "")
    site.engine.ask("/containers/shared/kill", method="POST")
    expect_in(description["Config"]["Labels"]["com.hashicorp.nomad.job_name"], "job")
    if not site.engine.is_podman:
        expect(description["HostConfig"]["LogConfig"]["Config"]["max-size"], "3m")
        mounts = [each for each in description["Mounts"] if not each["Destination"].startswith("/dev/.nomadd")]
        expect({each["Mode"].split(",")[-1] for each in mounts}, {"z"})
    for job, key in [(site.start("true", **config), *config) for config, _, _ in probes]:
        expect_in(job.end("failed").events(), f"in {key}, ", "in the client's plugin")


@STEPS.add
def by_default_a_container_is_confined(site):
    # Docker's 14 capabilities without net_raw.
    probes = [({}, "echo $((0x$(grep CapBnd /proc/self/status | cut -f 2) & ~0xa80405fb))", "0"),
              ({}, "grep Seccomp: /proc/self/status", "Seccomp: 2"),
              ({}, group_file("memory/memory.limit_in_bytes", "memory.max"), str(64 * MEGABYTE))]
    if not site.engine.version.startswith("4."):
        probes.append(({"cgroupns": "private"}, f"readlink /proc/self/ns/cgroup | grep -cF {namespace('cgroup')}", "0"))
    probe(site, probes, group=BRIDGE)


@STEPS.add
@shows("privileged", "docker.allow_privileged")
def privileges_need_consent(site):
    expect_in(site.refusal(privileged=True), "allow_privileged")
    job = site.start("mount -t tmpfs x /tmp", "open", privileged=True)
    try:
        job.end()
    except Failure:
        # Docker asks for all capabilities, even if this test runs without some of them.
        expect_in(job.events(), "unable to apply caps")


def expect_own_images(site, folder):
    """The tasks of a group load archives at the same time, whose images all have one name."""
    tasks = []
    for name in "xyz":
        site.engine.add_image("same:latest", f"ENV WHO={name}")
        (folder / name).write_bytes(site.engine.request("/images/same:latest/get")[1])
        site.engine.ask("/images/same:latest", method="DELETE")
        artifact = {"GetterSource": f"http://127.0.0.1:8000/{name}", "RelativeDest": "local/"}
        tasks.append(container_task("echo $WHO", name, image="same:latest", load=name) | {"Artifacts": [artifact]})
    job = site.start("true", beside=tasks).finish()
    eventually(lambda: expect([job.output(task=name) for name in "xyz"], ["x\n", "y\n", "z\n"]))


def expect_no_collision_with_a_removal(site, artifact):
    """A task needs an image whose removal the engine has been asked for, and carries out at the worst moment."""
    asked, due, removed = threading.Event(), threading.Event(), threading.Event()
    worst_moment = None

    def answer(request):
        route = relay.route(request.line)
        if route.startswith("DELETE /images/") and not asked.is_set():
            asked.set()
            due.wait(300)
            site.engine.request("/images/packed:1", method="DELETE")
            removed.set()
            return 200, "[]"
        if route == worst_moment and asked.is_set() and not due.is_set():
            method, path = request.line.split()
            status, body = site.engine.request(path, request.body or None, method)
            due.set()
            removed.wait(300)
            return status, body.decode()
        return None

    engine = relay.Engine(f"{site.home}/late.sock")
    engine.answer = answer
    agent = site.start_agent("late", f"""plugin "docker" {{
        config {{
          endpoint = "unix://{engine.path}"
          gc {{ image_delay = "2s" }}
        }}
    }}""")
    config = {"task": artifact, "image": "packed:1", "load": "image.bin"}
    for worst_moment, is_forced in (("POST /images/load", True), ("GET /images/packed:1/json", False)):
        for event in (asked, due, removed):
            event.clear()
        site.run("true", agent, **config)
        image = site.engine.ask("/images/packed:1/json")["Id"]
        wait("the first removal", asked.is_set)
        job = site.start("true", agent, force_pull=is_forced, **config)
        wait("the download", (job.directory / "t/local/image.bin").exists)
        # An agent that waits for the removal sends nothing, so only time can show that it waits.
        has_collided = due.wait(2)
        due.set()
        job.end()
        expect(has_collided, False)
        # The name goes first. An agent that still saw the image would take it for the operator's, and keep it.
        wait("the second removal", lambda: image not in [each["Id"] for each in site.engine.ask("/images/json")])
    agent.kill()


@STEPS.add
@shows("load")
def an_image_is_loaded_from_an_archive(site):
    site.engine.add_image("packed:1", "ENV PACKED=yes")
    folder = site.home / "www"
    folder.mkdir()
    (folder / "image.bin").write_bytes(site.engine.request("/images/packed:1/get")[1])
    site.engine.ask("/images/packed:1", method="DELETE")
    with subprocess.Popen(["busybox", "httpd", "-f", "-p", "127.0.0.1:8000", "-h", folder]) as server:
        try:
            artifact = {"Artifacts": [{"GetterSource": "http://127.0.0.1:8000/image.bin", "RelativeDest": "local/"}]}
            forms = [{"image": "packed:1", "load": "image.bin"}]
            forms += [{"driver": "podman", "image": "docker-archive:local/image.bin"}] * site.engine.is_podman
            site.engine.add_image("packed:1", "ENV PACKED=before")
            job = site.start("echo $PACKED", task=artifact, **forms[0]).finish()
            expect([job.output(), "Ignored in config: load" in job.events()], ["before\n", True])
            for config in [forms[0] | {"force_pull": True}, *forms]:
                expect(site.run("echo $PACKED", task=artifact, **config), "yes")
                wait("the image's removal", lambda: site.engine.request("/images/packed:1/json")[0] == 404)
            expect_no_collision_with_a_removal(site, artifact)
            # The node has busybox:1, which must not stand in for what the archive lacks.
            expect_in(site.refusal(task=artifact, load="image.bin", force_pull=True), "does not contain the image")
            wait("the removal of the other image", lambda: site.engine.request("/images/packed:1/json")[0] == 404)
            (folder / "image.bin").write_text("no archive")
            expect_in(site.refusal(task=artifact, load="image.bin", force_pull=True), "cannot load the image archive")
            expect_own_images(site, folder)
        finally:
            server.kill()


@STEPS.add
@shows("working_dir", "tmpfs", "memory_reservation", "memory_swap", "memory_swappiness", "userns", "selinux_opts",
       "apparmor_profile", "logging.driver", "logging.options", "auth.tls_verify")
def keys_of_the_podman_driver(site):
    if not site.engine.is_podman:
        expect("podman" in site.agent().ask("nodes")[0]["Drivers"], False)
        return
    expect_in(site.refusal(driver="podman", tmpfs=["/scratch:size=1m"]), "tmpfs takes paths without options")
    is_unified = os.path.exists("/sys/fs/cgroup/cgroup.controllers")
    description = probe(site, [
        ({"working_dir": "/tmp"}, "pwd", "/tmp"),
        ({"tmpfs": ["/scratch"]}, "stat -c %a /scratch", "1777"),
        ({"mounts": [{"type": "tmpfs", "target": "/other"}]}, "stat -c %a /other", "1777"),
        ({"userns": "host"}, "readlink /proc/self/ns/user", namespace("user")),
        ({"logging": [{"driver": "k8s-file", "options": [{"max-size": "20m"}]}]}, "true", ""),
        *[({"memory_swappiness": 30}, "cat /sys/fs/cgroup/memory/memory.swappiness", "30")] * (not is_unified),
    ], "open", driver="podman", memory_reservation="32m", memory_swap="128m", selinux_opts=["disable"],
        apparmor_profile="unconfined")
    host = description["HostConfig"]
    expect([host["MemoryReservation"], host["MemorySwap"]], [32 * MEGABYTE, 128 * MEGABYTE])
    expect_in(" ".join(host["SecurityOpt"]), "label=disable", "apparmor=unconfined")
    job = site.start("true", driver="podman", auth=[{"tls_verify": False}])
    expect_in(job.finish().events(), "Ignored in config: auth.tls_verify")


@STEPS.add
@shows("docker.endpoint", "nomad-driver-podman.socket_path", "nomad-driver-podman.socket.socket_path")
def settings_that_name_the_engine_count(site):
    absent = f'"unix://{site.home}/absent.sock"'
    for name, plugin, line in (("first", "docker", f"endpoint = {absent}"),
                               ("second", "nomad-driver-podman", f"socket_path = {absent}"),
                               ("third", "nomad-driver-podman", f"socket {{ socket_path = {absent} }}")):
        setting = f'plugin "{plugin}" {{ config {{ {line} }} }}'
        agent = site.start_agent(name, setting, is_healthy=False)
        expect_in(agent.ask("nodes")[0]["Drivers"]["docker"]["HealthDescription"], "absent.sock")
        agent.kill()


@STEPS.add
def keys_that_the_network_of_a_group_overrules_are_named(site):
    job = site.start("true", group=BRIDGE, ipv4_address="172.26.1.99", network_aliases=["a"], ports=["absent"])
    expect_in(job.finish().events(), "ipv4_address, network_aliases (the container is in the network of its group)",
              "ports (its labels that no network block defines)")


@STEPS.add
def an_empty_entrypoint_clears_that_of_the_image(site):
    site.engine.add_image("entered:1", 'ENTRYPOINT ["/bin/echo", "entered"]')
    expect(site.run("echo plain", image="entered:1", entrypoint=[]), "plain")


@STEPS.add
def the_hosts_gateway_is_an_address_or_refused(site):
    hosts = ["host.example:host-gateway"]
    if site.engine.is_podman and site.engine.version.startswith("4."):
        expect_in(site.refusal(extra_hosts=hosts), "host-gateway", "needs Podman 5")
    else:
        expect(site.run("grep -c '^[0-9.]*.host.example' /etc/hosts", extra_hosts=hosts), "1")


@STEPS.add
@shows("mac_address")
def a_hardware_address_needs_consent(site):
    address = "02:00:00:00:00:42"
    expect_in(site.refusal(mac_address=address), "in mac_address, ", "allow_caps")
    expect(site.run("cat /sys/class/net/eth0/address", "particular", mac_address=address), address)


@STEPS.add
@shows("command", "args")
def a_command_gets_its_arguments(site):
    expect(site.run("", command="/bin/printf", args=["<%s>", "a b", ""]), "<a b><>")


@STEPS.add
def name_servers_without_a_network_are_written_or_named(site):
    job = site.start("cat /etc/resolv.conf; true", network_mode="none", dns_servers=["192.0.2.1"]).finish()
    expect(["192.0.2.1" in job.output(), "Ignored in config: dns_servers" in job.events()],
           [not site.engine.is_podman, site.engine.is_podman])


@STEPS.add
def a_task_may_have_a_name_that_no_container_can_have(site):
    names = ["my task", "my+task", "_\u00e9"]
    job = site.start("true", beside=[container_task("echo $NOMAD_TASK_NAME", name) for name in names]).end()
    expect([job.output(task=name).strip() for name in names], names)


@STEPS.add
def a_seccomp_profile_counts(site):
    profile = site.home / "profile.json"
    profile.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW",
                                   "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]}))
    expect_in(site.run("mkdir /tmp/x; true", "open", security_opt=[f"seccomp={profile}"]), "not permitted")


@STEPS.add
@shows("nomad-driver-podman.volumes.enabled", "nomad-driver-podman.volumes.selinuxlabel",
       "nomad-driver-podman.allow_privileged", "nomad-driver-podman.allow_caps", "nomad-driver-podman.allow_runtimes",
       "nomad-driver-podman.allow_devices", "nomad-driver-podman.allow_security_opts",
       "nomad-driver-podman.allowed_modes.pid", "nomad-driver-podman.allowed_modes.ipc",
       "nomad-driver-podman.allowed_modes.uts", "nomad-driver-podman.allowed_modes.userns",
       "nomad-driver-podman.allowed_modes.cgroupns", "nomad-driver-podman.allowed_modes.network",
       "nomad-driver-podman.auth.config", "nomad-driver-podman.auth.helper", "nomad-driver-podman.extra_labels",
       "nomad-driver-podman.gc.container", "nomad-driver-podman.logging.driver",
       "nomad-driver-podman.logging.options.*")
def the_block_of_podman_counts_for_its_tasks_alone(site):
    site.needs_podman()
    (site.home / "note").write_text("of the host")
    logins = site.home / "podman-logins.json"
    logins.write_text("{}")
    mount = {"volumes": [f"{site.home}/note:/note"]}
    modes = {key: "host" for key in ("pid_mode", "ipc_mode", "uts_mode", "userns", "cgroupns")}
    job = site.start("cat /note", "own", driver="podman", image=f"{PRIVATE}/private/own:1", cap_add=["sys_time"],
                     devices=["/dev/kmsg"], security_opt=["seccomp=unconfined"], **mount, **modes).finish()
    expect(job.output(), "of the host")
    kept = site.engine.ask(f"/v4.0.0/libpod/containers/{job.container}/json")
    expect(kept["Config"]["Labels"]["com.hashicorp.nomad.job_name"], job.name)
    expect_in(json.dumps(kept["HostConfig"]["LogConfig"]), "33MB")
    expect_in(site.refusal("own", **mount), 'volumes.enabled in the client\'s plugin "docker"')
    for config in ({"privileged": True}, {"runtime": "runc"}, {"network_mode": "container:other"}):
        expect_in(site.refusal("own", driver="podman", **config), 'plugin "nomad-driver-podman"')
    logins.write_text("damaged")
    expect_in(site.refusal("own", driver="podman", image=f"{PRIVATE}/private/next:1"), logins.name)
