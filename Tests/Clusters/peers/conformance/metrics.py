"""Counts the metrics of public dashboards (metrics.tsv) that a working cluster exports, with Nomad's types and labels.

Two servers and a client run in a private network namespace. The cgroup metrics need root. With
`--peer nomad=PATH` it also counts what that program exports in the same run.
"""
import collections
import contextlib
import csv
import json
import os
import re
import time

from harness import Agent, expect, fetch, marks, sandbox, wait

NOT_IN_NOMAD = "Nomad does not print it either (1.1.2, and 2.0.5 as far as the corpus records it)"
# The first pattern that matches a missing name, without `nomad_`, explains why it is missing.
KNOWN = {
    r"client_(allocations_start|allocated_iops|allocs_(cpu_usage|start_latency|terminal))": NOT_IN_NOMAD,
    r"nomad_(job_summary(_pending)?|leader_leadership_lost_total)|raft_boltdb_writeDuration": NOT_IN_NOMAD,
    r"raft_boltdb_(free|num|openRead|totalRead|txstats_(?!writeTime)).*": "internals of BoltDB; the log is in LMDB",
    r"nomad_vault_.*|agent_tls_.*": "there is no Vault, and the expiry of certificates is not a metric",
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


def look_up(table, name):
    return next((value for key, value in table.items() if re.fullmatch("nomad_(%s)" % key, name)), "")


def ask(path, body=None, method=None):
    return json.loads(fetch(f"http://{FIRST}:4646/v1/{path}", body, method) or "null")


def answer(path, condition):
    """Waits for an answer that meets the condition, and returns it."""
    return wait(path, lambda: (found := ask(path)) and condition(found) and found, 120, 0.3)


def agent(program, host):
    join = f'enabled = true\nserver_join {{\nretry_join = ["{FIRST}"]\nretry_interval = "1s"\n}}'
    if host == CLIENT:
        role = f'client {{\n{join}\nnetwork_interface = "lo"\n}}\nplugin "raw_exec" {{\nconfig {{ enabled = true }}\n}}'
    else:
        role = "server {\n%s\n}" % ("enabled = true\nbootstrap_expect = 1" if host == FIRST else join)
    return Agent(program, f"{os.path.basename(program[0])}-{host[-1]}", host, f"""
        advertise {{ http = "{host}" rpc = "{host}" serf = "{host}" }}
        telemetry {{ prometheus_metrics = true publish_node_metrics = true publish_allocation_metrics = true }}
        {role}""").start({"PATH": os.environ["PATH"]})


def submit(name, script, memory=32):
    task = {
        "Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
        "Resources": {"CPU": 20, "MemoryMB": memory},
    }
    group = {
        "Name": "app", "Tasks": [task], "RestartPolicy": {"Attempts": 0}, "ReschedulePolicy": {"Delay": 600 * 10**9},
    }
    ask("jobs", {"Job": {"ID": name, "TaskGroups": [group]}})


def exercise():
    answer("operator/raft/configuration", lambda raft: sum(server["Voter"] for server in raft["Servers"]) == 2)
    answer("nodes", lambda nodes: nodes[0]["Status"] == "ready" and "raw_exec" in (nodes[0]["Drivers"] or {}))
    submit("web", "exec sleep 600")
    submit("failing", "exit 1")
    submit("large", "true", memory=10**8)
    running = answer("job/web/allocations", lambda rows: rows[0]["ClientStatus"] == "running")[0]["ID"]
    answer("job/failing/allocations", lambda rows: rows[0]["FollowupEvalID"])
    ask(f"client/allocation/{running}/restart", {})
    answer("allocation/" + running, lambda one: [one["TaskStates"]["main"][key] for key in ("Restarts", "State")]
           == [1, "running"])
    deployment = answer("job/web/deployment", bool)["ID"]
    for path in "job/web", "job/web/summary", "evaluations", "namespaces", "status/leader", "deployment/" + deployment:
        ask(path)
    ask("operator/scheduler/configuration", {"PauseEvalBroker": True})
    ask("evaluations", {"Filter": 'JobID == "none"'}, "DELETE")
    ask("operator/scheduler/configuration", {"PauseEvalBroker": False})
    submit("large", "false", memory=10**8)
    answer("job/large/evaluations", lambda rows: all(row["Status"] != "pending" for row in rows))


def scrape(found):
    """Adds the type and the labels of each name. A summary counts only once it has measured something."""
    for host in HOSTS:
        text = fetch(f"http://{host}:4646/v1/metrics?format=prometheus")
        for name, kind in re.findall(r"^# TYPE (\S+) (\S+)", text, re.M):
            pattern = rf"^{name}_count(\{{.*\}})? [1-9]" if kind == "summary" else rf"^{name}(\{{.*\}})? "
            if match := re.search(pattern, text, re.M):
                found[name] = kind, set(re.findall(r'(\w+)="', match[1] or ""))


def measure(program):
    found = {}
    with contextlib.ExitStack() as stack:
        for host in HOSTS:
            stack.callback(agent(program, host).kill)
        exercise()
        for _ in range(3):
            time.sleep(2)
            scrape(found)
        ask("job/web", method="DELETE")
        answer("job/web/allocations", lambda rows: rows[0]["ClientStatus"] == "complete")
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


def write_page(found):
    rows = [f"| `{name}` | {kind} | {', '.join(sorted(labels - {'host'}))} |\n"
            for name, (kind, labels) in sorted(found.items())]
    (sandbox.ROOT / "docs/reference/metrics.md").write_text("""# Metrics

<!-- Made by `pytest Tests/Clusters/peers/conformance/metrics.py --write-docs`. -->

What two servers and a client export at `/v1/metrics?format=prometheus` after a few jobs. Names and units are Nomad's:
timers are in milliseconds, and those that begin with `nomad_` also have the label `host`. More appear with use, such as
a timer for each RPC method. [Monitoring](monitoring.md#metrics) has the settings, and the differences from Nomad.

| name | type | labels |
|---|---|---|
""" + "".join(rows))


@marks.manual
def test_metrics(options, corpus):
    with open(corpus / "metrics.tsv") as file:
        rows = [row for row in csv.DictReader(file, delimiter="\t") if int(row["sources"])]
    found = measure([options.nomadd])
    if options.write_docs:
        write_page(found)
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
    expect([reason for reason in groups if reason.startswith("UNEXPECTED")], [])
