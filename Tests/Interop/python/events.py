"""Repeats the actions of a recording of Nomad's event stream on an empty cluster, and says which events differ.

usage: events.py RECORDING SERVER

The cluster needs two clients with raw_exec. An action agrees if it causes the same pairs of topic and type. Their number
and order depend on timing, and payloads are not compared.
"""
import json
import sys
import threading
import time
import urllib.request

BASE = f"http://{sys.argv[2]}:4646/v1/"
SECOND = 10**9
recorded, seen, results = {}, [], []


def ask(path, body=None, method=None):
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(BASE + path, data, method=method)) as answer:
        return json.loads(answer.read() or "null")


def follow():
    for text in urllib.request.urlopen(BASE + "event/stream?topic=*&namespace=*"):
        seen.extend(json.loads(text).get("Events", []))


def act(name, path, body=None, method="PUT"):
    seen.clear()
    ask(path, body, method)
    count = None
    while count != len(seen):
        count = len(seen)
        time.sleep(1.5)
    wanted = next(pairs for action, pairs in recorded.items() if action.startswith(name))
    got = {(event["Topic"], event["Type"]) for event in seen}
    results.append(got == wanted)
    if got != wanted:
        print(name, "missing", sorted(wanted - got), "extra", sorted(got - wanted), sep="\t", flush=True)


def run(name, job, script="exec sleep 600", canaries=0, memory=16, count=1, **more):
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": memory}}
    group = {"Name": "g", "Count": count, "Tasks": [task]}
    if more.get("Type") == "batch":
        group.update(RestartPolicy={"Attempts": 0}, ReschedulePolicy={"Attempts": 0})
    else:
        group["Update"] = {"MinHealthyTime": SECOND // 2, "Canary": canaries}
    if job == "ev":
        task["Services"] = [{"Name": "ev", "Provider": "nomad"}]
    act(name, "jobs", {"Job": {"ID": job, "TaskGroups": [group], **more}})


def running(job):
    return next(one for one in ask(f"job/{job}/allocations") if one["ClientStatus"] == "running")


def deployment(name, verb, **body):
    latest = ask("job/canary/deployment")["ID"]
    act(name, f"deployment/{verb}/{latest}", {"DeploymentID": latest, **body})


with open(sys.argv[1]) as recording:
    for line in map(json.loads, recording):
        recorded.setdefault(line["action"], set()).update((event["Topic"], event["Type"]) for event in line["events"])
threading.Thread(target=follow, daemon=True).start()
time.sleep(3)

run("service job", "ev", "exec sleep 601")
run("same job", "ev", "exec sleep 601")
run("job changed", "ev")
act("job scaled", "job/ev/scale", {"Count": 2, "Target": {"Group": "g"}})
act("scaling note", "job/ev/scale", {"Message": "note", "Target": {"Group": "g"}})
act("evaluation forced", "job/ev/evaluate", {"JobID": "ev"})
act("task restarted", f"client/allocation/{running('ev')['ID']}/restart", {})
act("allocation stopped", f"allocation/{running('ev')['ID']}/stop")
act("version marked", "job/ev/stable", {"JobID": "ev", "JobVersion": 0, "Stable": True})
act("version tagged", "job/ev/versions/first/tag", {"Version": 0})
run("priority changed", "ev", count=2, Priority=70)
act("job stopped", "job/ev", method="DELETE")
run("stopped job", "ev")
act("running job purged", "job/ev?purge=true", method="DELETE")
run("job with canaries", "canary", canaries=1)
run("second version", "canary", "exec sleep 602", canaries=1)
deployment("deployment paused", "pause", Pause=True)
deployment("deployment resumed", "pause", Pause=False)
deployment("deployment promoted", "promote", All=True)
run("third version", "canary", "exec sleep 603", canaries=1)
deployment("deployment marked", "fail")
act("job purged", "job/canary?purge=true", method="DELETE")
run("batch job runs", "good", "true", Type="batch")
run("batch job fails", "bad", "false", Type="batch")
run("job that cannot", "big", memory=10**7)
act("blocked job", "job/big", method="DELETE")
run("parameterized job registered", "call", "true", Type="batch", ParameterizedJob={})
act("dispatched", "job/call/dispatch", {})
run("periodic job registered", "cron", "true", Type="batch", Periodic={"Spec": "0 0 29 2 *"})
act("periodic job forced", "job/cron/periodic/force")
act("parameterized job stopped", "job/call", method="DELETE")
run("system job", "all", Type="system")
act("variable created", "var/v", {"Items": {"a": "1"}})
act("variable changed", "var/v", {"Items": {"a": "2"}})
act("variable deleted", "var/v", method="DELETE")
act("namespace created", "namespace/n", {"Name": "n"})
act("namespace deleted", "namespace/n", method="DELETE")
act("node pool created", "node/pools", {"Name": "p"})
act("node pool changed", "node/pools", {"Name": "p", "Description": "changed"})
act("node pool deleted", "node/pool/p", method="DELETE")
act("scheduler configuration", "operator/scheduler/configuration", {"SchedulerAlgorithm": "spread"})
node = running("all")["NodeID"]
act("node made ineligible", f"node/{node}/eligibility", {"Eligibility": "ineligible"})
act("node made eligible", f"node/{node}/eligibility", {"Eligibility": "eligible"})
act("node metadata", f"client/metadata?node_id={node}", {"Meta": {"a": "b"}}, "POST")
act("node evaluated", f"node/{node}/evaluate")
act("node drained", f"node/{node}/drain", {"DrainSpec": {"Deadline": 60 * SECOND}})
act("node made eligible after", f"node/{node}/eligibility", {"Eligibility": "eligible"})
act("garbage collected", "system/gc")
act("summaries", "system/reconcile/summaries")
act("gossip/root key", "operator/keyring/rotate")
print(f"{sum(results)} of {len(results)} agree")
