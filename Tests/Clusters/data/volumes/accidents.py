"""What nomadd promises beyond Nomad, while one of its servers leads."""
import concurrent.futures
import pathlib

from harness import Refusal, Steps, eventually, expect, expect_in, processes, sandbox, wait
from .region import capabilities, job, refused

STEPS = Steps()


def own_client(region):
    return next(client for client in region.clients if not client.is_nomad)


def at_once(*attempts):
    """Whether each was accepted."""
    def outcome(attempt):
        try:
            attempt()
            return True
        except Refusal:
            return False

    with concurrent.futures.ThreadPoolExecutor(len(attempts)) as pool:
        return list(pool.map(outcome, attempts))


@STEPS.add
def a_deletion_and_a_placement_never_both_win(region):
    names = [f"race{number}" for number in range(40)]
    volumes = [region.create(name, region.clients[0]) for name in names]
    region.ready(*volumes)
    for name, volume in zip(names, volumes):
        _, is_deleted = at_once(lambda: region.ask("jobs", job(name, name)), lambda: region.delete(volume))
        wait("a decision", lambda: region.is_blocked(name) or region.ask(f"job/{name}/allocations"))
        is_placed = bool(region.ask(f"job/{name}/allocations"))
        expect((is_placed, pathlib.Path(volume["HostPath"]).exists()), (not is_deleted, not is_deleted))
    region.stop(*names)


@STEPS.add
def requests_at_one_moment_take_turns(region):
    client, names = region.clients[0], [f"rival{number}" for number in range(6)]
    modes = capabilities("single-writer")
    expect(sum(at_once(*[lambda: region.create("one", RequestedCapabilities=modes)] * 6)), 6)
    expect(len(region.ask("volumes?type=host&prefix=one")), 1)
    for name in names:
        region.ask("jobs", job(name, "later", AccessMode=modes[0]["AccessMode"]))
    wait("all to be blocked", lambda: all(map(region.is_blocked, names)))
    # All are woken together.
    region.create("later", client, RequestedCapabilities=modes)
    wait("one to run", lambda: any(map(region.allocations, names)))
    expect(sum(len(region.ask(f"job/{name}/allocations")) for name in names), 1)
    region.stop(*names)


@STEPS.add
def hostile_input_is_refused(region):
    client = own_client(region)
    for name in ("../up", "a\nb", "..", "x" * 300):
        refused(lambda: region.create(name, client), "invalid name")
    refused(lambda: region.create("x", client, ID="../../client"), "invalid ID")
    refused(lambda: region.create("static", region.clients[0]), "volume name already exists")
    refused(lambda: region.create("x", client, Parameters={"a": "b" * 20000}), "the limit is")
    refused(lambda: region.create("x", client, "register", HostPath="."), "not an absolute path")
    refused(lambda: region.create("x", client, PluginID="/bin/true"), "no such plugin")
    refused(lambda: region.create("x", client, PluginID="lying"), "/no/such")
    refused(lambda: region.create("x", client, PluginID="flooding"), "it must print JSON")
    expect("plugins.host_volume.mute.version" in region.node(client)["Attributes"], False)
    outside = pathlib.Path(sandbox.HOME, "outside")
    (outside / "precious").mkdir(parents=True)
    linked = region.create("linked", client)
    pathlib.Path(linked["HostPath"], "link").symlink_to(outside)
    region.delete(linked)
    region.delete(region.create("disguised", client, "register", HostPath=str(outside), PluginID="mkdir"))
    expect((outside / "precious").exists(), True)


def a_plugin_that_hangs_is_killed(region):
    refused(lambda: region.create("x", own_client(region), PluginID="hanging"), "it was killed after 1m0s")
    wait("its end", lambda: not any("sleep 600" in line for line in processes().values()))


@STEPS.add
def a_namespace_with_volumes_stays(region):
    region.ask("namespace/full", {"Name": "full"})
    volume = region.create("inside", region.clients[0], Namespace="full")
    refused(lambda: region.ask("namespace/full", method="DELETE"), "has host volumes")
    region.delete(volume)
    region.ask("namespace/full", method="DELETE")


@STEPS.add
def a_volume_that_cannot_be_restored_is_not_offered(region):
    client = own_client(region)
    volume = region.ready(region.create("fragile", client, PluginID="logged"))
    client.kill()
    (client.data / "broken").touch()
    client.start()
    wait("its state", lambda: region.volume(volume)["State"] == "unavailable")
    region.ask("jobs", job("patient", "fragile"))
    wait("the job to be blocked", lambda: region.is_blocked("patient"))
    (client.data / "broken").unlink()
    wait("the job", lambda: region.allocations("patient"))
    region.stop("patient")


@STEPS.add
def what_no_node_can_run_is_refused(region):
    cases = {
        'the driver "java"': 'task "t" { driver = "java" }',
        'did you mean "docker"?': 'task "t" { driver = "dokcer" }',
        'the device "xilinx/fpga"': 'task "t" {\n%s\nresources {\ndevice "xilinx/fpga" {}\n}\n}',
        'the secret provider "aws"': 'task "t" {\n%s\nsecret "s" {\nprovider = "aws"\npath = "p"\n}\n}',
        'the network "cni/mesh"': 'network { mode = "cni/mesh" }\ntask "t" {\n%s\n}',
        "block-device": 'volume "v" {\ntype = "csi"\nsource = "s"\naccess_mode = "single-node-writer"\n'
                        'attachment_mode = "block-device"\n}\ntask "t" {\n%s\n}',
        "Consul Connect": 'network { mode = "bridge" }\nservice {\nname = "s"\nport = 80\n'
                          'connect {\nsidecar_service {}\n}\n}\ntask "t" {\n%s\n}',
    }
    docker = 'driver = "docker"\nconfig { image = "busybox" }'
    for sentence, group in cases.items():
        text = f'job "missing" {{\ngroup "g" {{\n{group.replace("%s", docker)}\n}}\n}}'
        for line, status in (("job validate -", 1), ("job plan -", 255), ("job run -", 1)):
            expect_in(" ".join(region.nomad(line, text, status).split()), sentence)
    # No node has an engine, but one may come.
    region.nomad("job run -detach -", f'job "early" {{\ngroup "g" {{\ntask "t" {{\n{docker}\n}}\n}}\n}}')


@STEPS.add
def a_lost_node_leaves_volumes_that_can_be_freed(region):
    client = own_client(region)
    kept, forgotten = region.create("kept", client), region.create("forgotten", client)
    region.ready(kept, forgotten)
    client.kill()
    refused(lambda: region.delete(forgotten))
    region.ask(f"node/{client.id}/purge", {})
    expect(region.volume(kept)["State"], "unavailable")
    refused(lambda: region.delete(forgotten), "without force=true")
    region.nomad(f"volume delete -type host -force {forgotten['ID']}")
    client.start()
    region.ready(kept)
    refused(lambda: region.create("forgotten", client), f"nomad volume delete -type host {forgotten['ID']}")
    eventually(lambda: region.delete(forgotten))
    expect(pathlib.Path(forgotten["HostPath"]).exists(), True)
    eventually(lambda: region.create("forgotten", client))


@STEPS.add
def volumes_and_claims_outlive_a_restore_and_a_leader(region):
    def everything():
        volumes = region.ask("volumes?type=host&namespace=*")
        return sorted(each["ID"] for each in volumes), region.ask("volumes/claims")

    volume = region.ready(region.create("lasting", region.clients[0]))
    region.run(job("lasting", "lasting", Sticky=True))
    before, file = everything(), f"{sandbox.HOME}/backup"
    region.nomad(f"operator snapshot save {file}")
    region.nomad(f"operator snapshot restore {file}")
    expect(eventually(everything), before)
    wait("three voters", lambda: all(each["Voter"] for each in region.ask("operator/raft/configuration")["Servers"]))
    region.servers[0].kill()
    expect(eventually(everything), before)
    refused(lambda: region.delete(volume), "in use by allocations")
    region.stop("lasting")
    eventually(lambda: region.delete(volume))
