#!/usr/bin/env python3
"""Counts the metrics of public dashboards (metrics.tsv) that a working cluster exports, with Nomad's types and labels.

Two servers and a client run in a private network namespace. The cgroup metrics need root.
"""
import argparse
import collections
import contextlib
import csv
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request

NOT_IN_NOMAD = "Nomad does not print it either (1.1.2, and 2.0.5 as far as the corpus records it)"
# The first pattern that matches a missing name, without `nomad_`, explains why it is missing.
KNOWN = {
    r"client_(allocations_start|allocated_iops|allocs_(cpu_usage|start_latency|terminal))": NOT_IN_NOMAD,
    r"nomad_(job_summary(_pending)?|leader_leadership_lost_total)|raft_boltdb_writeDuration": NOT_IN_NOMAD,
    r"raft_boltdb_(free|num|openRead|totalRead|txstats_(?!writeTime)).*": "internals of BoltDB; the log is in LMDB",
    r"nomad_vault_.*|agent_tls_.*": "there is no Vault or TLS",
    r"runtime_(heap_objects|free_count|.*gc_.*)": "there is no garbage collector, and malloc does not count objects",
    r"nomad_(eval_(ack|create|dequeue)|rpc_plan_write|worker_(dequeue_eval|send_ack)|(plan|worker)_wait_for_index)":
        "the leader plans by itself: there are no workers that call it or wait for its state",
    r"raft_fsm_enqueue": "committed entries are applied immediately, without a queue",
    r"raft_leader_oldestLogAge": "log entries carry no timestamp",
}
NODE = "node_id datacenter node_class node_pool node_status node_scheduling_eligibility"
# Nomad's labels besides `host`, by the first pattern that matches.
LABELS = {
    r"client_allocations_restart|nomad_job_summary_get_job_summary|client_consul_.*": "",
    r"client_allocs_.*": "job namespace task_group task alloc_id",
    r"client_host_cpu_.*": NODE + " cpu",
    r"client_host_disk_.*": NODE + " disk",
    r"client_.*_network": NODE + " device",
    r"client_.*": NODE,
    r"nomad_job_summary_.*": "job namespace task_group",
    r"nomad_blocked_evals_job_.*": "job namespace",
    r"nomad_blocked_evals_(cpu|memory)": "datacenter node_class node_pool",
    r"nomad_broker_.*_time": "job namespace eval_type triggered_by",
    r"raft_replication_.*": "peer_id",
    r"scheduler_allocs_.*": "job namespace task_group alloc_id followup_eval_id",
}
FIRST, SECOND, CLIENT = HOSTS = "127.0.0.1", "127.0.0.2", "127.0.0.3"
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def look_up(table, name):
    return next((value for key, value in table.items() if re.fullmatch("nomad_(%s)" % key, name)), "")


def fetch(path, body=None, method=None, host=FIRST):
    data = None if body is None else json.dumps(body).encode()
    with OPENER.open(urllib.request.Request(f"http://{host}:4646/v1/{path}", data, method=method), timeout=30) as reply:
        return reply.read().decode()


def wait(path, condition):
    for _ in range(400):
        try:
            last = json.loads(fetch(path))
            if last and condition(last):
                return last
        except OSError as error:
            last = error
        time.sleep(0.3)
    sys.exit(f"gave up waiting for {path}: {last}")


@contextlib.contextmanager
def agent(program, folder, host):
    settings = {
        "name": "n" + host[-1], "data_dir": f"{folder}/{host}", "bind_addr": host, "disable_update_check": True,
        "advertise": dict.fromkeys(["http", "rpc", "serf"], host),
        "telemetry": dict.fromkeys(["prometheus_metrics", "publish_node_metrics", "publish_allocation_metrics"], True),
    }
    join = {"enabled": True, "server_join": {"retry_join": [FIRST], "retry_interval": "1s"}}
    if host == CLIENT:
        settings["client"] = {**join, "network_interface": "lo"}
        with open(f"{folder}/driver.hcl", "w") as file:
            file.write('plugin "raw_exec" {\n  config {\n    enabled = true\n  }\n}\n')
        program = program + ["-config", file.name]
    else:
        settings["server"] = {"enabled": True, "bootstrap_expect": 1} if host == FIRST else join
    with open(f"{folder}/{host}.json", "w") as file:
        json.dump(settings, file)
    environment = {"PATH": os.environ["PATH"]}
    with subprocess.Popen(program + ["-config", file.name], env=environment, stdout=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def submit(name, script, memory=32):
    task = {
        "Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
        "Resources": {"CPU": 20, "MemoryMB": memory},
    }
    group = {
        "Name": "app", "Tasks": [task], "RestartPolicy": {"Attempts": 0}, "ReschedulePolicy": {"Delay": 600 * 10**9},
    }
    fetch("jobs", {"Job": {"ID": name, "TaskGroups": [group]}})


def exercise():
    wait("operator/raft/configuration", lambda raft: sum(server["Voter"] for server in raft["Servers"]) == 2)
    wait("nodes", lambda nodes: nodes[0]["Status"] == "ready" and "raw_exec" in (nodes[0]["Drivers"] or {}))
    submit("web", "exec sleep 600")
    submit("failing", "exit 1")
    submit("large", "true", memory=10**8)
    running = wait("job/web/allocations", lambda rows: rows[0]["ClientStatus"] == "running")[0]["ID"]
    wait("job/failing/allocations", lambda rows: rows[0]["FollowupEvalID"])
    fetch(f"client/allocation/{running}/restart", {})
    wait("allocation/" + running, lambda one: [one["TaskStates"]["main"][key] for key in ("Restarts", "State")]
         == [1, "running"])
    deployment = wait("job/web/deployment", bool)["ID"]
    for path in "job/web", "job/web/summary", "evaluations", "namespaces", "status/leader", "deployment/" + deployment:
        fetch(path)
    fetch("operator/scheduler/configuration", {"PauseEvalBroker": True})
    fetch("evaluations", {"Filter": 'JobID == "none"'}, "DELETE")
    fetch("operator/scheduler/configuration", {"PauseEvalBroker": False})
    submit("large", "false", memory=10**8)
    wait("job/large/evaluations", lambda rows: all(row["Status"] != "pending" for row in rows))


def scrape(found):
    """Adds the type and the labels of each name. A summary counts only once it has measured something."""
    for host in HOSTS:
        text = fetch("metrics?format=prometheus", host=host)
        for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M):
            pattern = rf"^{name}_count(\{{.*\}})? [1-9]" if kind == "summary" else rf"^{name}(\{{.*\}})? "
            if match := re.search(pattern, text, re.M):
                found[name] = kind, set(re.findall(r'(\w+)="', match[1] or ""))


def measure(program):
    found = {}
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
        # Tasks have mounts of their own, which all go away with this one.
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", folder], check=True)
        stack.callback(subprocess.run, ["umount", "-l", folder])
        for host in HOSTS:
            stack.enter_context(agent(program, folder, host))
        exercise()
        for _ in range(3):
            time.sleep(2)
            scrape(found)
        fetch("job/web", method="DELETE")
        wait("job/web/allocations", lambda rows: rows[0]["ClientStatus"] == "complete")
    return found


def difference(row, found):
    name = row["name"]
    if name not in found:
        return look_up(KNOWN, name) or "UNEXPECTED: missing"
    kind, labels = found[name]
    wanted = set(look_up(LABELS, name).split()) | ({"host"} if name.startswith("nomad_") else set())
    if labels != wanted:
        return f"UNEXPECTED: labels {sorted(labels)} instead of {sorted(wanted)}"
    return None if row["type"] in ("", kind) else f"UNEXPECTED: a {kind} instead of a {row['type']}"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corpus")
    parser.add_argument("--bin", default=".build/dist", help="the directory of nomadd")
    parser.add_argument("--nomad", help="HashiCorp's program, to count what it prints in the same run")
    options = parser.parse_args()
    if os.getpid() != 1:
        user = ["--map-root-user"] if os.geteuid() else []
        spaces = ["--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", ["unshare", *user, *spaces, sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with open(os.path.join(options.corpus, "metrics.tsv")) as file:
        rows = [row for row in csv.DictReader(file, delimiter="\t") if int(row["sources"])]
    found = measure([os.path.join(options.bin, "nomadd")])
    groups = collections.defaultdict(list)
    for row in rows:
        groups[difference(row, found)].append(row["name"])
    agreeing = groups.pop(None, [])
    uses = {row["name"]: int(row["sources"]) for row in rows}
    print(f"metrics.tsv: {len(agreeing)} of {len(rows)} agree")
    print(f"  {sum(row['name'] in agreeing for row in rows[:40])} of the 40 most used, "
          f"{sum(uses[name] for name in agreeing) / sum(uses.values()):.0%} of all uses")
    for reason, names in sorted(groups.items(), key=lambda group: -len(group[1])):
        print(f"  {len(names)}: {reason}", *names, sep="\n    ")
    if options.nomad:
        theirs, missing = uses.keys() & measure([options.nomad, "agent"]).keys(), uses.keys() - set(agreeing)
        print(f"  Nomad prints {len(theirs)} in the same run, and lacks {len(missing - theirs)} of our {len(missing)}")
    sys.exit(any(reason.startswith("UNEXPECTED") for reason in groups))


if __name__ == "__main__":
    main()
