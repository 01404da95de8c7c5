"""What Nomad and nomadd do alike."""
import itertools
import json
import pathlib
import urllib.request

from harness import Agent, Steps, eventually, expect, expect_in, sandbox, wait
from .region import capabilities, job, refused

SPECIFICATION = """type = "host"
name = "data"
plugin_id = "mkdir"
constraint {
  attribute = "${meta.rack}"
  value = "r1"
}
parameters { mode = "0777" }
"""

STEPS = Steps()


@STEPS.add
def a_volume_is_created_used_and_deleted(region):
    expect_in(region.nomad("volume create -", SPECIFICATION), "Created host volume data")
    listed, = region.ask("volumes?type=host&prefix=dat")
    volume, client = region.volume(region.ready(listed)), region.clients[0]
    folder = client.data / "host_volumes" / volume["ID"]
    expect(" ".join(sorted(listed)), "CapacityBytes CreateIndex CreateTime ID ModifyIndex ModifyTime Name Namespace "
           "NodeID NodePool PluginID State")
    expect(set(volume) - set(listed), {"Constraints", "HostPath", "Parameters", "RequestedCapabilities",
                                       "RequestedCapacityMaxBytes", "RequestedCapacityMinBytes"})
    expect((volume["HostPath"], volume["NodeID"], folder.stat().st_mode & 0o777), (str(folder), client.id, 0o777))
    expect(region.node(client)["HostVolumes"]["data"]["ID"], volume["ID"])
    found = region.ask("search", {"Prefix": volume["ID"][:8], "Context": "host_volumes"})
    expect(found["Matches"]["host_volumes"], [volume["ID"]])
    events = urllib.request.Request(f"{region.agent.url}/v1/event/stream?topic=HostVolume:data&index=1",
                                    headers={"X-Nomad-Token": region.agent.token})
    with urllib.request.urlopen(events, timeout=20) as stream:
        event = next(line["Events"][0] for line in map(json.loads, itertools.islice(stream, 3)) if line)
    expect((event["Type"], event["Payload"]["Volume"]["ID"]), ("HostVolumeRegistered", volume["ID"]))

    allocation, = region.run(job("writer", "data", script="echo kept >/data/file"))
    wait("the task's file", (folder / "file").exists)
    expect_in(region.nomad(f"volume status -type host {volume['ID'][:8]}"), str(folder), allocation["ID"][:8])
    for query in ("", "&force=true"):
        refused(lambda: region.delete(volume, query), f"volume {volume['ID']} in use by allocations")
    refused(lambda: region.create("data", ID=volume["ID"]), "cannot update a volume in use")
    region.stop("writer")
    expect_in(region.nomad(f"volume delete -type host {volume['ID'][:8]}"), "Successfully deleted")
    expect(folder.exists(), False)
    refused(lambda: region.volume(volume), "404 volume not found")


@STEPS.add
def a_plugin_makes_restores_and_deletes(region):
    for client in region.clients:
        def environment(operation):
            file = client.data / f"{operation}.env"
            return dict(line.split("=", 1) for line in file.read_text().splitlines() if line.startswith("DHV_"))

        volume = region.create("own", client, PluginID="logged", Parameters={"a": "b"},
                               RequestedCapacityMinBytes=1, RequestedCapacityMaxBytes=3000000)
        expect(volume["CapacityBytes"], 2000000)
        shared = {"DHV_NAMESPACE": "default", "DHV_NODE_ID": client.id, "DHV_NODE_POOL": volume["NodePool"],
                  "DHV_PARAMETERS": '{"a":"b"}', "DHV_PLUGIN_DIR": f"{client.data}/host_volume_plugins",
                  "DHV_VOLUMES_DIR": f"{client.data}/host_volumes", "DHV_VOLUME_ID": volume["ID"],
                  "DHV_VOLUME_NAME": "own"}
        creation = {"DHV_OPERATION": "create", "DHV_CAPACITY_MIN_BYTES": "1", "DHV_CAPACITY_MAX_BYTES": "3000000"}
        expect(environment("create"), shared | creation)
        client.kill()
        pathlib.Path(volume["HostPath"]).rmdir()
        client.start()
        wait("the restored folder", pathlib.Path(volume["HostPath"]).exists)
        wait("the deletion", lambda: region.delete(volume) is None)
        expect(environment("delete"), shared | {"DHV_OPERATION": "delete", "DHV_CREATED_PATH": volume["HostPath"]})
        refused(lambda: region.create("x", client, PluginID="failing"), '"failing": exit status 3: no space')
        refused(lambda: region.create("x", client, PluginID="absent"), "no such plugin")


@STEPS.add
def a_registered_folder_stays(region):
    for client in region.clients:
        folder = pathlib.Path(sandbox.HOME, f"registered-{client.name}")
        refused(lambda: region.create("there", client, "register", HostPath=str(folder)), "could not verify host path")
        folder.mkdir()
        text = f'type = "host"\nname = "there"\nnode_id = "{client.id}"\nhost_path = "{folder}"\ncapacity = "1M"'
        volume = region.volume({"ID": region.nomad("volume register -", text).split()[-1], "Namespace": "default"})
        expect((volume["PluginID"], volume["CapacityBytes"]), ("", 1000000))
        region.delete(volume)
        expect(folder.exists(), True)


@STEPS.add
def a_node_is_chosen(region):
    first, second = region.clients
    expect(region.ready(region.create("twin", NodePool="edge"))["NodeID"], second.id)
    # Only nomadd recognizes a repetition.
    if region.is_led_by_us:
        expect(region.create("twin")["ID"], region.create("twin", second)["ID"])
    else:
        refused(lambda: region.create("twin", second), "volume name already exists on this node")
    rack = [{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "r1"}]
    expect(region.create("twin", Constraints=rack)["NodeID"], first.id)
    refused(lambda: region.create("y", PluginID="absent"), 'could not place volume "y"', "2 nodes were infeasible")
    refused(lambda: region.create("x", first, NodePool="edge"), 'is not in pool "edge"')
    refused(lambda: region.create("x", Namespace="absent"), 'no such namespace "absent"')
    refused(lambda: region.create("x", RequestedCapacityMinBytes=5), "capacity_max (0) must be larger")
    refused(lambda: region.create("x", first, Parameters={"size": "1"}), 'unknown mkdir parameter: "size"')
    expect([each["NodeID"] for each in region.ask("volumes?type=host&prefix=twin&node_pool=edge")], [second.id])


@STEPS.add
def access_modes_decide_what_fits(region):
    client, single = region.clients[0], "single-node-single-writer"
    region.ask("namespace/other", {"Name": "other"})
    region.ready(region.create("plain", client), region.create("foreign", client, Namespace="other"),
                 region.create("modes", client, RequestedCapabilities=capabilities("single-writer", "reader-only")))
    cases = [("plain", {}, 2), ("plain", {"ReadOnly": True}, 0), ("plain", {"AttachmentMode": "block-device"}, 0),
             ("foreign", {}, 0), ("modes", {}, 0), ("modes", {"ReadOnly": True}, 2),
             ("modes", {"AccessMode": single}, 1), ("static", {"AccessMode": single}, 2)]
    expect([region.fitting(job("dry", name, 2, **request)) for name, request, _ in cases], [case[2] for case in cases])
    first, = region.run(job("first", "modes", AccessMode=single))
    region.ask("jobs", job("second", "modes", AccessMode=single))
    wait("the second to be blocked", lambda: region.is_blocked("second"))
    changed = job("first", "modes", AccessMode=single)
    changed["Job"]["TaskGroups"][0]["Tasks"][0]["Env"] = {"NEW": "1"}
    region.ask("jobs", changed)
    wait("the replacement", lambda: [each["ID"] != first["ID"] for each in region.allocations("first")] == [True])
    expect(region.ask("job/second/allocations"), [])
    region.stop("first")
    wait("the second", lambda: region.allocations("second"))
    region.stop("second")


@STEPS.add
def each_allocation_gets_its_own(region):
    region.ready(region.create("part[0]", region.clients[1]))
    region.run(job("parts", "part", 2, PerAlloc=True), count=1)
    region.create("part[1]", region.clients[0])
    wait("the blocked one", lambda: len(region.allocations("parts")) == 2)
    expect({each["Name"]: each["NodeName"] for each in region.allocations("parts")},
           {"parts.g[0]": "c2", "parts.g[1]": "c1"})
    region.stop("parts")


@STEPS.add
def a_sticky_group_keeps_its_volume(region):
    volumes = {client.id: region.create("home", client) for client in region.clients}
    region.ready(*volumes.values())
    first, = region.run(job("sticky", "home", Sticky=True))
    claim, = region.ask("volumes/claims?job_id=sticky&task_group=g&volume_name=home")
    expect((claim["AllocID"], claim["VolumeID"]), (first["ID"], volumes[first["NodeID"]]["ID"]))
    expect(region.ask("volumes/claims?job_id=another"), [])
    region.stop("sticky")
    region.ask(f"node/{first['NodeID']}/eligibility", {"Eligibility": "ineligible"})
    region.ask("jobs", job("sticky", "home", Sticky=True))
    wait("it to be blocked", lambda: region.is_blocked("sticky"))
    expect_in(region.nomad("volume claim list"), claim["ID"][:8], "home")
    expect_in(region.nomad(f"volume claim delete -y {claim['ID'][:8]}"), "successfully deleted")
    region.nomad("job eval -detach sticky")
    second, = wait("the other node", lambda: region.allocations("sticky"))
    region.ask(f"node/{first['NodeID']}/eligibility", {"Eligibility": "eligible"})
    expect([each["VolumeID"] for each in region.ask("volumes/claims")], [volumes[second["NodeID"]]["ID"]])
    region.stop("sticky")
    region.ask("job/sticky?purge=true", method="DELETE")
    expect(region.ask("volumes/claims"), [])


@STEPS.add
def capabilities_are_checked(region):
    def token(capability):
        rules = f'namespace "default" {{ capabilities = ["{capability}"] }}'
        region.ask(f"acl/policy/{capability}", {"Name": capability, "Rules": rules})
        secret = region.ask("acl/token", {"Type": "client", "Policies": [capability]})["SecretID"]
        return lambda *words, **more: region.servers[0].ask(*words, headers={"X-Nomad-Token": secret}, **more)

    region.ask("namespace/closed", {"Name": "closed"})
    stranger = token("read-job")
    reader, creator, deleter = (token(f"host-volume-{verb}") for verb in ("read", "create", "delete"))
    wanted = {"Name": "guarded", "PluginID": "mkdir", "NodeID": region.clients[0].id}
    refused(lambda: reader("volume/host/create", {"Volume": wanted}), "403")
    refused(lambda: creator("volume/host/create", {"Volume": wanted | {"Namespace": "closed"}}), "403")
    refused(lambda: creator("volume/host/register", {"Volume": wanted | {"HostPath": "/etc"}}), "403")
    # Only nomadd reserves the names that begin with a namespace.
    if region.is_led_by_us:
        refused(lambda: creator("volume/host/create", {"Volume": wanted | {"Name": "closed--db"}}), "403")
    own = creator("volume/host/create", {"Volume": wanted | {"Name": "default--db"}})["Volume"]["ID"]
    deleter(f"volume/host/{own}", method="DELETE")
    path = "volume/host/" + creator("volume/host/create", {"Volume": wanted})["Volume"]["ID"]
    expect((reader(path)["Name"], stranger("volumes?type=host&namespace=*")), ("guarded", []))
    refused(lambda: stranger(path), "403")
    refused(lambda: stranger("volumes/claims"), "403")
    refused(lambda: creator(path, method="DELETE"), "403")
    deleter(path, method="DELETE")


def the_other_program_takes_over(region):
    """A Nomad server that joins gets the lead, with a snapshot and entries of ours. If it dies, one of ours leads."""
    def volumes(agent):
        return [agent.ask(f"volume/host/{each['ID']}?namespace={each['Namespace']}") | {"ModifyIndex": 0}
                for each in agent.ask("volumes?type=host&namespace=*")]

    volume = region.ready(region.create("handed", region.clients[0], PluginID="logged", Parameters={"a": "b"}))
    region.delete(region.create("passing", region.clients[0]))
    before, leader = volumes(region.agent), region.ask("status/leader")
    if region.is_led_by_us:
        role = {"enabled": True, "server_join": {"retry_join": [region.agent.address]}}
        Agent(region.program(True), "s4", "127.0.0.14", region.settings("127.0.0.14", server=role)).start()
    else:
        wait("voters", lambda: all(each["Voter"] for each in region.ask("operator/raft/configuration")["Servers"]))
        region.servers[0].kill()
    wait("another leader", lambda: region.ask("status/leader") not in ("", leader))
    expect(eventually(lambda: volumes(region.agent)), before)
    region.run(job("handed", "handed"))
    region.stop("handed")
    eventually(lambda: region.delete(volume))
    expect(pathlib.Path(volume["HostPath"]).exists(), False)
