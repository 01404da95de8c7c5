"""What must hold for the operator's jobs after the faults."""
import pathlib

from .jobs import COMMAND, Version

# Servers keep six versions of a job. One may be an old stable one, and one may not have been acknowledged.
VERSIONS_KEPT = 4


class Defect(Exception):
    pass


def defect(cluster):
    """Returns what is lost, or does not run as it should."""
    try:
        for server in cluster.servers:
            check_records(cluster, server)
        check_work(cluster, cluster.servers[0])
    except Defect as found:
        return str(found)
    return None


def read(server, path):
    if (answer := server.look(f"/v1/{path}?stale")) is None:
        raise Defect(f"{server.name} does not answer {path}")
    return answer


def expect(what, found, wanted):
    if found != wanted:
        raise Defect(f"{what}: {found}, not {wanted}")


def version(job):
    group = job["TaskGroups"][0]
    return Version(group["Tasks"][0]["Env"]["MARK"], group["Count"], job["Stop"])


def check_records(cluster, server):
    names, paths = [one["ID"] for one in read(server, "jobs")], [one["Path"] for one in read(server, "vars")]
    for job in cluster.operator.jobs:
        mark = read(server, f"var/{job.path}")["Items"]["mark"] if job.path in paths else None
        if mark not in job.variable.allowed:
            raise Defect(f"{server.name} has {job.path} = {mark}, not one of {job.variable.allowed}")
        if job.name not in names:
            # When the clock jumps ahead, a stopped job is old enough to be garbage collected.
            if not any(one is None or (one.is_stopped and cluster.has_false_clocks) for one in job.allowed):
                raise Defect(f"{server.name} has lost {job.name}")
            continue
        stored = [version(one) for one in read(server, f"job/{job.name}/versions")["Versions"]]
        if stored[0] not in job.allowed:
            raise Defect(f"{server.name} has {job.name} = {stored[0]}, not one of {job.allowed}")
        for one in reversed(job.acknowledged[-VERSIONS_KEPT:]):
            if one is None or (one.is_stopped and cluster.has_false_clocks):
                break
            if one not in stored:
                raise Defect(f"{server.name} has lost {one} of {job.name}")


def tasks(host):
    """Returns the environment of each task's process on a machine."""
    found = []
    for number in host.processes():
        try:
            if pathlib.Path(f"/proc/{number}/cmdline").read_text().split("\0")[:-1] == COMMAND:
                lines = pathlib.Path(f"/proc/{number}/environ").read_text(errors="replace").split("\0")
                found += [dict(line.partition("=")[::2] for line in lines)] if lines[0] else []
        except OSError:
            pass  # The process has just exited.
    return found


def check_work(cluster, server):
    live = [one for one in read(server, "allocations") if one["ClientStatus"] not in ("complete", "failed", "lost")]
    for one in live:
        expect(f"{one['Name']} ({one['ID']})", (one["DesiredStatus"], one["ClientStatus"]), ("run", "running"))
        if one["NodeName"] not in [client.name for client in cluster.clients]:
            raise Defect(f"{one['Name']} is on {one['NodeName']}, which is not a known machine")
    processes = {}
    for client in cluster.clients:
        processes[client] = tasks(client)
        expect(f"the processes on {client.name}", sorted(one["NOMAD_ALLOC_ID"][:8] for one in processes[client]),
               sorted(one["ID"][:8] for one in live if one["NodeName"] == client.name))
    wanted = [one["ID"] for one in read(server, "jobs") if not one["Stop"]]
    for job in cluster.operator.jobs:
        own = [one for one in live if one["JobID"] == job.name]
        expect(f"the service {job.name}", sorted(one["AllocID"] for one in read(server, f"service/{job.name}")),
               sorted(one["ID"] for one in own))
        names = sorted(one["NodeName" if job.is_system else "Name"] for one in own)
        expect(f"the allocations of {job.name}", names, sorted(set(names)) if job.name in wanted else [])
        if job.name in wanted:
            check_job(cluster, server, job,
                      [one for some in processes.values() for one in some if one["NOMAD_JOB_NAME"] == job.name])


def check_job(cluster, server, job, processes):
    mark = read(server, f"var/{job.path}")["Items"]["mark"]
    for process in processes:
        file = pathlib.Path(process["NOMAD_TASK_DIR"], "mark")
        expect(file, file.exists() and file.read_text(), mark)
    status = (server.look(f"/v1/job/{job.name}/deployment?stale") or {}).get("Status", "successful")
    # When the clock jumps ahead, a deployment misses its deadline and correctly stays where it is.
    if status == "failed" and cluster.has_false_clocks:
        return
    current = version(read(server, f"job/{job.name}"))
    count = len(cluster.clients) if job.is_system else current.count
    expect(f"the marks of {job.name}", [one["MARK"] for one in processes], [current.mark] * count)
    if status not in ("successful", "cancelled"):
        raise Defect(f"the deployment of {job.name} is {status}")
