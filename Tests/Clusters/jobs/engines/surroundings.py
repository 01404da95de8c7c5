"""What a container finds around it: name servers, host names, files and mounts."""
import re

from harness import Steps, eventually, expect, expect_in, shell

from .site import BRIDGE, HOLD, container_task, shows

RESOLVER = "grep -v -e '^#' -e '^$' /etc/resolv.conf | sort"
PRESTART = {"Lifecycle": {"Hook": "prestart"}}

ALONE = Steps()
STEPS = Steps()


@STEPS.add
def containers_of_a_group_have_a_name_server_and_one_host_name(site):
    group = {"Networks": [{"Mode": "bridge", "Hostname": "together"}]}
    output = site.run(f"{RESOLVER}; hostname; grep -c ' together$' /etc/hosts", group=group)
    expect(output.splitlines(), ["nameserver 192.0.2.53", "search lan.example", "together", "1"])


@STEPS.add
@shows("dns_servers", "dns_search_domains", "dns_options")
def the_tasks_name_servers_count_in_any_network(site):
    keys = {"dns_servers": ["192.0.2.1"], "dns_search_domains": ["svc.example"], "dns_options": ["ndots:2"]}
    for group in ({}, BRIDGE):
        expect(site.run(RESOLVER, group=group, **keys), "nameserver 192.0.2.1\noptions ndots:2\nsearch svc.example")
    expect(site.run(RESOLVER, group=BRIDGE, dns_search_domains=["svc.example"]),
           "nameserver 192.0.2.53\nsearch svc.example")
    job = site.start(RESOLVER, group={"Networks": [{"Mode": "bridge", "DNS": {"Servers": ["192.0.2.2"]}}]}, **keys)
    expect_in(job.finish().output(), "nameserver 192.0.2.2\n")
    expect_in(job.events(), "Ignored in config: dns_servers, dns_search_domains, dns_options")


@STEPS.add
@shows("extra_hosts")
def containers_of_a_group_share_their_hosts_file(site):
    first = container_task("echo 192.0.2.6 added.example >>/etc/hosts", "first", extra_hosts=["db.example:192.0.2.5"])
    output = site.run("grep example /etc/hosts", group=BRIDGE, beside=[first | PRESTART],
                      extra_hosts=["db.example:192.0.2.5", "own.example:192.0.2.7"])
    expect(output.splitlines(), ["192.0.2.5 db.example", "192.0.2.6 added.example", "192.0.2.7 own.example"])


@STEPS.add
def a_file_that_is_mounted_by_itself_follows_its_template(site):
    agent = site.agent()

    def put(word):
        agent.ask("var/mounted", {"Items": {"word": word}}, "PUT")

    agent.await_root_key()
    put("the first")
    text = '{{ with nomadVar "mounted" }}{{ .word }}{{ end }}\n'
    templates = [{"DestPath": path, "EmbeddedTmpl": text, "ChangeMode": "signal", "ChangeSignal": "SIGHUP", "Splay": 0}
                 for path in ("local/a", "secrets/b")]
    job = site.start(f"trap 'cat /a /b >/local/seen' HUP; {HOLD}", task={"Templates": templates},
                     volumes=["local/a:/a"], mount=[{"type": "bind", "source": "secrets/b", "target": "/b"}]).reach()
    for word in ("two", "a longer third"):
        put(word)
        eventually(lambda: expect((job.directory / "t/local/seen").read_text(), f"{word}\n" * 2))
    job.finish()


@STEPS.add
def a_tmpfs_is_open_to_any_user(site):
    script = "touch /scratch/f && stat -c %a /scratch"
    for options in ({}, {"tmpfs_options": [{"size": 1 << 20}]}):
        mount = {"type": "tmpfs", "target": "/scratch"} | options
        expect(site.run(script, task={"User": "1234"}, mount=[mount]), "1777")


@STEPS.add
def a_sibling_cannot_turn_a_mount_into_a_path_of_the_host(site):
    link = container_task("ln -s /etc /alloc/data/link; mkdir /alloc/data/real; echo here >/alloc/data/real/f", "link")
    expect_in(site.refusal(beside=[link | PRESTART], volumes=["../alloc/data/link:/x"]), "escapes")
    # Beside a running sibling, the engine gets the checked directory as a mount.
    sidecar = container_task("trap exit TERM; while :; do sleep 0.2; done", "sidecar")
    beside = [link | PRESTART, sidecar | {"Lifecycle": {"Hook": "prestart", "Sidecar": True}}]
    output = site.run("cat /x/f; touch /alloc/logs/f; true", beside=beside, volumes=["../alloc/data/real:/x"])
    expect(output.splitlines(), ["here", "touch: /alloc/logs/f: Read-only file system"])


@STEPS.add
def a_tmpfs_may_end_with_a_slash(site):
    for agent in ("plain", "open"):
        mount = {"type": "tmpfs", "target": "/tmp/"}
        expect(site.run("touch /tmp/f; grep -c ' /tmp ' /proc/mounts", agent, readonly_rootfs=True, mount=[mount]), "1")


@STEPS.add
def any_user_can_ping_and_bind_a_low_port_in_a_network_of_its_own(site):
    for group in ({}, BRIDGE):
        output = site.run("httpd -p 80 && cat /proc/sys/net/ipv4/ping_group_range", task={"User": "1234"}, group=group)
        expect(output, "0\t2147483647")
    site.run("true", "open", network_mode="host")


@STEPS.add
def a_tag_for_the_log_does_not_keep_a_container_from_starting(site):
    job = site.start("echo ran", logging=[{"type": "json-file", "config": [{"tag": "web"}]}]).finish()
    expect([job.output(), "Ignored in config: logging.tag" in job.events()], ["ran\n", site.engine.is_podman])


@STEPS.add
def the_jobs_own_resolver_and_hosts_files_count_in_a_group(site):
    templates = [{"DestPath": "local/resolver", "EmbeddedTmpl": "nameserver 192.0.2.9\n"},
                 {"DestPath": "local/hosts", "EmbeddedTmpl": "192.0.2.8 own.example\n"}]
    job = site.start("cat /etc/resolv.conf /etc/hosts", group=BRIDGE, task={"Templates": templates},
                     volumes=["local/resolver:/etc/resolv.conf"], dns_options=["ndots:2"], extra_hosts=["a:192.0.2.5"],
                     mount=[{"type": "bind", "source": "local/hosts", "target": "/etc/hosts"}]).finish()
    expect(job.output(), "nameserver 192.0.2.9\n192.0.2.8 own.example\n")
    expect_in(job.events(), "dns_options (the task mounts its own", "extra_hosts (the task mounts its own")


@STEPS.add
def a_tasks_own_host_name_in_a_group_resolves_or_is_refused(site):
    if site.engine.is_podman:
        expect_in(site.run("hostname; hostname -i", group=BRIDGE, hostname="own"), "own\n172.26.")
    else:
        expect_in(site.refusal(group=BRIDGE, hostname="own"), "hostname and the network mode")


@STEPS.add
def a_colon_in_the_name_of_a_container_task_is_refused(site):
    for driver, config in (("docker", {}), ("podman", {}), ("exec", {"image": None})):
        job = {"ID": "colon", "TaskGroups": [{"Name": "g", "Tasks": [container_task("true", "a:b", driver, **config)]}]}
        expect("a colon" in site.agent().ask("validate/job", {"Job": job})["Error"], driver != "exec")


@STEPS.add
def the_command_of_an_exec_task_may_lead_through_a_parent(site):
    script = {"DestPath": "../alloc/hello", "EmbeddedTmpl": "#!/bin/sh\necho hello", "Perms": "755"}
    expect(site.run("", driver="exec", image=None, command="../alloc/hello", task={"Templates": [script]}), "hello")


@ALONE.add
def containers_of_a_group_find_the_servers_behind_dnsmasq(site):
    shell("""mv /run/systemd/resolve/resolv.conf /run/systemd/resolve/away
        mkdir -p /run/dnsmasq && echo nameserver 192.0.2.54 >/run/dnsmasq/resolv.conf""")
    try:
        expect(site.run(RESOLVER, group=BRIDGE, dns_options=["ndots:2"]),
               "nameserver 192.0.2.54\noptions ndots:2\nsearch lan.example")
        shell("rm /run/dnsmasq/resolv.conf")
        expect_in(site.start("true", group=BRIDGE, dns_options=["ndots:2"]).finish().events(), "has no name server")
    finally:
        shell("mv /run/systemd/resolve/away /run/systemd/resolve/resolv.conf")


@ALONE.add
def a_group_has_the_mtu_of_the_hosts_default_route(site):
    shell("""ip link add narrow mtu 1380 up type bridge; ip route add default dev narrow metric 5
        ip link add narrower mtu 1300 up type bridge; ip route add default dev narrower metric 6""")
    try:
        expect(site.run("cat /sys/class/net/eth0/mtu", group=BRIDGE), "1380")
    finally:
        shell("ip link delete narrow; ip link delete narrower")
    expect(site.run("cat /sys/class/net/eth0/mtu", group=BRIDGE), "1500")


@STEPS.add
def an_http_check_names_its_sender_and_encodes_its_path(site):
    checks = [{"Name": "plain", "Path": "/caf\u00e9 au%2Flait/100%?a=b|c&d[]=1#top"},
              {"Name": "own", "Path": "/own", "Header": {"user-agent": ["mine"]}}]
    checks = [check | {"Type": "http", "Interval": 10**9, "Timeout": 10**9} for check in checks]
    service = {"Name": "asked", "Provider": "nomad", "PortLabel": "http", "Checks": checks}
    group = {"Networks": [{"Mode": "bridge", "DynamicPorts": [{"Label": "http", "To": 80}]}], "Services": [service]}
    record = """sh -c 'head=$(sed "/^\\r$/q"); echo $head >>/alloc/data/requests'"""
    job = site.start(f"nc -ll -p 80 -e {record} & {HOLD}", group=group).reach()

    def senders(target):
        lines = (job.directory / "alloc/data/requests").read_bytes().decode().split("\n")
        return {tuple(re.findall(r"(?i)user-agent: (\w+)", line)) for line in lines if f"GET {target} " in line}

    eventually(lambda: expect([senders("/caf%C3%A9%20au%2Flait/100%25?a=b%7Cc&d[]=1"), senders("/own")],
                              [{("nomadd",)}, {("mine",)}]))
    job.finish()
