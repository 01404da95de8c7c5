"""What an `exec` task finds in its tree: volumes, programs, name servers and the agent's socket."""
import json
import os
import pathlib

from harness import Steps, expect, expect_in, sandbox, shell
from jobs.workloads.desk import FOREVER, becomes, task

from .site import QUICK, block, failure, output, shows

BRIDGE = 'network { mode = "bridge" }\n'
STUB = "nameserver 127.0.0.53\noptions edns0\nsearch lan.example\n"

SIDE_BY_SIDE = Steps()
ALONE = Steps()


def home(path):
    return pathlib.Path(sandbox.HOME, path)


def volumes(*names, more=""):
    return "".join(block(f'volume "{name}"', 'type = "host"', f'source = "{name}"', more) for name in names)


def mount(name, destination, *lines):
    return block("volume_mount", f'volume = "{name}"', f'destination = "{destination}"', *lines)


def program(command, more):
    return block('task "main"', 'driver = "exec"', f'config {{ command = "{command}" }}', more)


def replace(path, text):
    """As resolvers and DHCP clients do."""
    pathlib.Path(f"{path}.new").write_text(text)
    os.replace(f"{path}.new", path)


@SIDE_BY_SIDE.add
@shows("group.volume", "volume.type", "volume.source", "task.volume_mount", "volume_mount.volume",
       "volume_mount.destination")
def volumes_go_below_directories_of_the_host(desk):
    places = ["/etc/app", "/etc/other/conf.d", "/usr/local/share/app", "/usr/app", "/lib/app", "/etc/linked/app",
              "/etc/default", "/opt/app", "/local/app", "/alloc/app"]
    script = "".join(f"cat {place}/word; echo x >>{place}/log; " for place in places)
    script += "cat /etc/single.conf /etc/issue /etc/real/beside; id -un"
    mounts = "".join(mount("data", place) for place in places) + mount("file", "/etc/single.conf")
    printed = output(desk, volumes("data", "file") + task(
        script, driver="exec", more=mounts + mount("file", "/etc/issue")))
    expect(printed.split(), ["data"] * len(places) + ["file", "file", "beside", "nobody"])
    expect(home("data/log").read_text(), "x\n" * len(places))
    expect([place for place in places[:6] + ["/etc/single.conf"] if os.path.lexists(place)], [])


def template(destination):
    return block("template", 'data = "found "', f'destination = "{destination}"')


@SIDE_BY_SIDE.add
def a_mount_point_opens_nothing_else(desk):
    """The directories that get a mount point stay read-only and closed, and the agent's files stay covered."""
    script = "ls /etc/agent; for file in /etc/new /etc/passwd /etc/deep/new; do touch $file || echo refused; done"
    mounts = mount("data", "/etc/deep/app") + mount("data", "/etc/closed/app")
    expect(output(desk, volumes("data") + task(script, driver="exec", more=mounts + 'user = "root"')).split(),
           ["refused"] * 3)
    expect(output(desk, volumes("data") + task("cat /etc/closed/key || echo closed", driver="exec", more=mounts)),
           "closed\n")


@SIDE_BY_SIDE.add
@shows("volume.read_only", "volume_mount.read_only")
def volumes_go_into_read_only_volumes_in_any_order(desk):
    mounts = mount("data", "/srv/tools/inner", "read_only = true") + mount("tools", "/srv/tools")
    script = "cat /srv/tools/inner/word; /srv/tools/hello; "
    script += "for at in . inner; do touch /srv/tools/$at/a || echo ro; done"
    group = volumes("data") + volumes("tools", more="read_only = true") + task(script, driver="exec", more=mounts)
    expect(output(desk, group).split(), ["data", "hello", "ro", "ro"])
    expect(home("tools/inner").exists(), False)


@SIDE_BY_SIDE.add
def impossible_destinations_are_named(desk):
    for destination, reason in (("/", "own directory"), ("/etc/passwd", "cannot replace a file")):
        group = volumes("data") + task("true", driver="exec", more=mount("data", destination))
        expect_in(failure(desk, group), destination, reason)


@SIDE_BY_SIDE.add
def templates_are_where_the_task_looks(desk):
    more = 'env { AT = "${NOMAD_SECRETS_DIR}/y" }\n' + template("${AT}") + template("alloc/x")
    for driver in ("exec", "raw_exec"):
        expect(output(desk, task("cat $AT alloc/x", driver=driver, more=more)), "found found ")


@SIDE_BY_SIDE.add
def a_template_below_a_link_is_refused_for_that(desk):
    link = task("ln -s data ../alloc/link", "link", more='lifecycle { hook = "prestart" }')
    expect_in(failure(desk, link + task("true", more=template("../alloc/link/x"))), "below a symbolic link")


@SIDE_BY_SIDE.add
def a_command_ends_with_its_raw_exec_task(desk):
    desk.run(task(FOREVER), options=["-detach"])
    words = ["alloc", "exec", desk.find("running")[0], "sh", "-c", "echo begun; sleep 60"]
    with desk.servers[0].begin(desk.command, words) as command:
        expect(command.stdout.readline(), "begun\n")
        desk.nomad("job", "stop", "-detach", desk.job)
        expect(command.wait(), 137)


@SIDE_BY_SIDE.add
def programs_come_from_volumes(desk):
    for command, more in (
            ("/opt/tools/hello", mount("tools", "/opt/tools")),
            ("/opt/tools/absolute", mount("tools", "/opt/tools")),
            ("hello", mount("tools", "/usr/local/bin")),
            ("hello", mount("tools", "/opt/tools") + 'env { PATH = "/opt/tools" }'),
            ("tools/hello", mount("tools", "/local/tools"))):
        expect(output(desk, volumes("tools") + program(command, more)), "hello\n")
    expect_in(failure(desk, volumes("tools") + program("/opt/tools/none", mount("tools", "/opt/tools"))), "not found")


@SIDE_BY_SIDE.add
@shows("volume_mount.propagation_mode")
def later_mounts_of_the_host_arrive_if_asked_for(desk):
    mounts = mount("shared", "/follows", 'propagation_mode = "host-to-task"') + mount("shared", "/private")
    desk.run(QUICK + volumes("shared") + task(FOREVER, driver="exec", more=mounts))
    [one] = desk.find("running")
    shell(f"mount -t tmpfs later {home('shared/later')} && touch {home('shared/later/file')}")
    expect(desk.nomad("alloc", "exec", "-t=false", one, "/bin/sh", "-c", "echo /*/later/*"), "/follows/later/file\n")


@SIDE_BY_SIDE.add
@shows("network.dns", "dns.servers", "dns.searches", "dns.options", "network.cni", "cni.args")
def the_name_servers_of_a_cni_network_count(desk):
    def network(*lines):
        return block("network", 'mode = "cni/lab"', *lines) + task("cat /etc/resolv.conf", driver="exec")

    expect(output(desk, network('cni { args = { TEAM = "blue" } }')),
           "nameserver 10.53.0.1\nsearch lab.example\noptions edns0\n")
    expect_in(home("cni/arguments").read_text(), "TEAM=blue")
    # Nomad 1.11.3 shows the same.
    status = desk.ask(f"allocation/{desk.allocations()[0]['ID']}")["NetworkStatus"]
    expect((status["DNS"]["Servers"], status["DNS"]["Searches"]), (["10.53.0.1"], ["lab.example"]))
    own = block("dns", 'servers = ["192.0.2.9"]', 'searches = ["own.example"]', 'options = ["ndots:3"]')
    expect(output(desk, network(own)), "nameserver 192.0.2.9\nsearch own.example\noptions ndots:3\n")


@SIDE_BY_SIDE.add
def the_stub_of_systemd_resolved_is_replaced_in_a_bridge(desk):
    expect(output(desk, task("cat /etc/resolv.conf", driver="exec")), STUB)
    searching = block("network", 'mode = "bridge"', 'dns { searches = ["own.example"] }')
    expect(output(desk, searching + task("cat /etc/resolv.conf", driver="exec")),
           "nameserver 192.0.2.53\nsearch own.example\noptions edns0\n")
    desk.job += "-service"
    desk.run(QUICK + BRIDGE + task(FOREVER, driver="exec"))
    [one] = desk.find("running")
    replace("/run/systemd/resolve/stub-resolv.conf", STUB)
    expect(desk.nomad("alloc", "exec", "-t=false", one, "/bin/cat", "/etc/resolv.conf"),
           "nameserver 192.0.2.53\nsearch lan.example\noptions edns0\n")


@SIDE_BY_SIDE.add
def the_command_reaches_the_agent_by_the_socket_of_a_task(desk):
    desk.nomad("var", "put", f"nomad/jobs/{desk.job}", "word=secret")
    script = "NOMAD_ADDR=$NOMAD_UNIX_ADDR %s node status -quiet | wc -l"
    identity = "identity { env = true }\n"
    expect(output(desk, BRIDGE + volumes("programs") + task(
        script % "LD_LIBRARY_PATH=/programs /programs/nomad", driver="exec",
        more=identity + mount("programs", "/programs"), memory=256)), "1\n")
    # This path is longer than the address of a socket can be.
    long_name = task(script % desk.command + " >$NOMAD_ALLOC_DIR/count", "t" * 60, more=identity + block(
        "lifecycle", 'hook = "prestart"'), memory=256)
    expect(output(desk, long_name + task("cat $NOMAD_ALLOC_DIR/count")), "1\n")
    for address in ("unix:///run/none.sock", "unix:/run/none.sock"):
        expect_in(desk.nomad("status", f"-address={address}", status=1), "socket /run/none.sock")


@SIDE_BY_SIDE.add
def a_volume_may_be_the_resolver(desk):
    reader = task("head -n 1 /etc/resolv.conf", driver="exec", more=mount("file", "/etc/resolv.conf"))
    expect(output(desk, BRIDGE + volumes("file") + reader), "file\n")


@ALONE.add
def a_link_out_of_the_tree_still_gives_name_servers(desk):
    shell("""mkdir /run/NetworkManager && echo nameserver 192.0.2.7 >/run/NetworkManager/resolv.conf
        ln -sf /run/NetworkManager/resolv.conf /etc/resolv.conf""")
    desk.run(QUICK + task(f"cat /etc/resolv.conf; {FOREVER}", driver="exec"))
    [one] = desk.find("running")
    becomes(lambda: desk.logs(one), "nameserver 192.0.2.7\n")
    desk.nomad("alloc", "restart", one)
    becomes(lambda: desk.logs(one), "nameserver 192.0.2.7\n" * 2)


@ALONE.add
def a_task_is_told_when_it_can_reach_no_name_server(desk):
    shell("rm /etc/resolv.conf /run/systemd/resolve/resolv.conf && echo nameserver 127.0.0.1 >/etc/resolv.conf")
    output(desk, BRIDGE + task("true", driver="exec"))
    events = desk.events(desk.allocations()[0]["ID"], "Driver")
    expect_in("".join(event["DisplayMessage"] for event in events), "no name server", "127.0.0.1", "dns { servers }")


def run(site):
    shell(f"""cd {site.home} && mkdir -m 777 data tools && mkdir -p cni shared/later programs
        echo data >data/word && echo file >file && ln -s /opt/tools/hello tools/absolute
        printf '#!/bin/sh\\necho hello\\n' >tools/hello && chmod 755 tools/hello
        mount --bind shared shared && mount --make-shared shared && cp {site.command} programs
        mkdir -p /etc/real /etc/agent /etc/default /run/systemd/resolve && mkdir -m 700 /etc/closed
        echo beside >/etc/real/beside && ln -s /etc/real /etc/linked && echo key >/etc/closed/key && touch /etc/issue
        echo nameserver 192.0.2.53 >/run/systemd/resolve/resolv.conf
        ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
        printf '#!/bin/sh\\necho "$CNI_ARGS" >>{site.home}/cni/arguments\\nexec /usr/lib/cni/bridge\\n' >cni/noting
        chmod 755 cni/noting""")
    # A development build of the command needs the libraries of its toolchain.
    shell(f"ldd {site.command} | awk '/swift/ {{ print $3 }}' | xargs -r cp -t {home('programs')}")
    replace("/run/systemd/resolve/stub-resolv.conf", STUB)
    home("cni/lab.conflist").write_text(json.dumps({"cniVersion": "0.4.0", "name": "lab", "plugins": [{
        "type": "noting", "bridge": "lab", "isGateway": True,
        "ipam": {"type": "host-local", "subnet": "10.53.0.0/24", "dataDir": "/run/lab"},
        "dns": {"nameservers": ["10.53.0.1"], "search": ["lab.example"]}}]}))
    offered = [f'host_volume "{name}" {{ path = "{home(name)}" }}'
               for name in ("data", "file", "tools", "shared", "programs")]
    site.add_agent(f'cni_config_dir = "{home("cni")}"', f'cni_path = "{home("cni")}:/usr/lib/cni"', *offered,
                   'state_dir = "/etc/agent"', 'options { "user.denylist" = "" }')
    site.play(SIDE_BY_SIDE, workers=4)
    site.play(ALONE)

    with_new_agents = Steps()

    @with_new_agents.add
    def the_data_directory_may_be_a_link(desk):
        shell(f"mkdir {site.home}/larger && ln -s larger {site.home}/agent2")
        agent = site.add_agent()
        there = block("constraint", 'attribute = "${node.unique.name}"', f'value = "{agent.name}"')
        expect(output(desk, there + task("echo ran >/local/f; cat /local/f", driver="exec")), "ran\n")

    @with_new_agents.add
    def a_strict_umask_closes_nothing_to_a_task(desk):
        former = os.umask(0o077)
        try:
            agent = site.add_agent(block('host_volume "data"', f'path = "{home("data")}"'))
        finally:
            os.umask(former)
        there = block("constraint", 'attribute = "${node.unique.name}"', f'value = "{agent.name}"')
        script = "cat $NOMAD_TASK_DIR/c/d $NOMAD_ALLOC_DIR/logs/main.stderr.0 && test -w $NOMAD_SECRETS_DIR/api.sock"
        more = 'user = "nobody"\n' + template("local/c/d")
        expect(output(desk, there + task(script, driver="raw_exec", more=more)), "found ")
        places = ["/opt/tools", "/var/lib/db", "/local/a/b", "/etc/x/y"]
        script += " && cat /etc/resolv.conf /etc/hosts >/dev/null" + "".join(f" {place}/word" for place in places)
        more += "".join(mount("data", place) for place in places)
        expect(output(desk, there + BRIDGE + volumes("data") + task(script, driver="exec", more=more)), "found ")

    return site.play(with_new_agents)
