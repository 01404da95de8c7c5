"""Repeats the actions of the recorded event stream. The recording names them but not their requests.

An action agrees if it causes the same pairs of topic and type. Their number and order depend on timing, and payloads
are not compared.
"""
import contextlib
import http.client
import json
import threading
import time

from .api_cluster import HOSTS

SECOND = 10**9


def job(name, script="exec sleep 600", canaries=0, memory=16, count=1, healthy=0.5, **more):
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": memory}}
    group = {"Name": "g", "Count": count, "Tasks": [task]}
    if more.get("Type") == "batch":
        group.update(RestartPolicy={"Attempts": 0}, ReschedulePolicy={"Attempts": 0})
    else:
        group["Update"] = {"MinHealthyTime": int(healthy * SECOND), "Canary": canaries}
    if name == "ev":
        task["Services"] = [{"Name": "ev", "Provider": "nomad"}]
    return {"Job": {"ID": name, "TaskGroups": [group], **more}}


def pairs(events):
    return {event["Topic"] + "/" + event["Type"] for event in events}


class Replay:
    def __init__(self, lines, cluster):
        self.cluster, self.recorded, self.seen, self.results = cluster, {}, [], []
        for line in lines:
            self.recorded.setdefault(line["action"], set()).update(pairs(line["events"]))
        threading.Thread(target=self.follow, daemon=True).start()
        self.settle()

    def follow(self):
        connection = http.client.HTTPConnection(HOSTS["s1"], 4646)
        connection.request("GET", "/v1/event/stream?topic=*&namespace=*")
        for text in connection.getresponse():
            self.seen.extend(json.loads(text).get("Events", []))

    def settle(self):
        count = None
        while count != len(self.seen):
            count = len(self.seen)
            time.sleep(1.5)

    def ask(self, path, body=None, method="GET"):
        status, _, answer = self.cluster.ask("/v1/" + path, method, None if body is None else json.dumps(body))
        if status not in (200, 204):
            raise SystemExit(f"{method} {path}: {status} {answer}")
        return answer

    @contextlib.contextmanager
    def action(self, name):
        self.seen.clear()
        yield
        self.settle()
        title = next(action for action in self.recorded if action.startswith(name))
        got = pairs(self.seen)
        found = [f"{pair} is {'extra' if pair in got else 'missing'}" for pair in sorted(got ^ self.recorded[title])]
        self.results.append((name, title, found))

    def act(self, name, path, body=None, method="PUT"):
        with self.action(name):
            self.ask(path, body, method)

    def register(self, name, *arguments, **options):
        self.act(name, "jobs", job(*arguments, **options))

    def running(self, name):
        return next(one for one in self.ask(f"job/{name}/allocations") if one["ClientStatus"] == "running")

    def deployment(self, name, verb, **body):
        latest = self.ask("job/canary/deployment")["ID"]
        self.act(name, f"deployment/{verb}/{latest}", {"DeploymentID": latest, **body})


def run(lines, cluster):
    replay = Replay(lines, cluster)
    replay.register("service job", "ev", "exec sleep 601")
    replay.register("same job", "ev", "exec sleep 601")
    replay.register("job changed", "ev")
    replay.act("job scaled", "job/ev/scale", {"Count": 2, "Target": {"Group": "g"}})
    replay.act("scaling note", "job/ev/scale", {"Message": "note", "Target": {"Group": "g"}})
    replay.act("evaluation forced", "job/ev/evaluate", {"JobID": "ev"})
    replay.act("task restarted", f"client/allocation/{replay.running('ev')['ID']}/restart", {})
    replay.act("allocation stopped", f"allocation/{replay.running('ev')['ID']}/stop")
    replay.act("version marked", "job/ev/stable", {"JobID": "ev", "JobVersion": 0, "Stable": True})
    replay.act("version tagged", "job/ev/versions/first/tag", {"Version": 0})
    replay.register("priority changed", "ev", count=2, Priority=70)
    replay.act("job stopped", "job/ev", method="DELETE")
    replay.register("stopped job", "ev")
    replay.act("running job purged", "job/ev?purge=true", method="DELETE")
    replay.register("job with canaries", "canary", canaries=1)
    replay.register("second version", "canary", "exec sleep 602", canaries=1)
    replay.deployment("deployment paused", "pause", Pause=True)
    replay.deployment("deployment resumed", "pause", Pause=False)
    replay.deployment("deployment promoted", "promote", All=True)
    replay.register("third version", "canary", "exec sleep 603", canaries=1)
    replay.deployment("deployment marked", "fail")
    replay.act("job purged", "job/canary?purge=true", method="DELETE")
    replay.register("batch job runs", "good", "true", Type="batch")
    replay.register("batch job fails", "bad", "false", Type="batch")
    replay.register("job that cannot", "big", memory=10**7)
    replay.act("blocked job", "job/big", method="DELETE")
    replay.register("parameterized job registered", "call", "true", Type="batch", ParameterizedJob={})
    replay.act("dispatched", "job/call/dispatch", {})
    replay.register("periodic job registered", "cron", "true", Type="batch", Periodic={"Spec": "0 0 29 2 *"})
    replay.act("periodic job forced", "job/cron/periodic/force")
    replay.act("parameterized job stopped", "job/call", method="DELETE")
    replay.register("system job", "all", healthy=10, Type="system")
    cluster.wait("/v1/job/all/deployments", "Status", "successful", 1)
    replay.settle()
    replay.act("variable created", "var/v", {"Items": {"a": "1"}})
    replay.act("variable changed", "var/v", {"Items": {"a": "2"}})
    replay.act("variable deleted", "var/v", method="DELETE")
    replay.act("namespace created", "namespace/n", {"Name": "n"})
    replay.act("namespace deleted", "namespace/n", method="DELETE")
    replay.act("node pool created", "node/pools", {"Name": "p"})
    replay.act("node pool changed", "node/pools", {"Name": "p", "Description": "changed"})
    replay.act("node pool deleted", "node/pool/p", method="DELETE")
    replay.act("scheduler configuration", "operator/scheduler/configuration", {"SchedulerAlgorithm": "spread"})
    node = replay.running("all")["NodeID"]
    replay.act("node made ineligible", f"node/{node}/eligibility", {"Eligibility": "ineligible"})
    replay.act("node made eligible", f"node/{node}/eligibility", {"Eligibility": "eligible"})
    replay.act("node metadata", f"client/metadata?node_id={node}", {"Meta": {"a": "b"}}, "POST")
    replay.act("node evaluated", f"node/{node}/evaluate")
    replay.act("node drained", f"node/{node}/drain", {"DrainSpec": {"Deadline": 60 * SECOND}})
    replay.act("node made eligible after", f"node/{node}/drain", {"MarkEligible": True})
    replay.act("garbage collected", "system/gc")
    replay.act("summaries", "system/reconcile/summaries")
    name = replay.ask(f"node/{node}")["Name"]
    with replay.action("client agent killed"):
        cluster.kill(name)
        cluster.wait("/v1/nodes", "Status", "down", 1)
    with replay.action("client agent started"):
        cluster.start(name)
        cluster.wait("/v1/job/all/allocations", "ClientStatus", "running", 2)
    with replay.action("node purged"):
        replay.ask(f"node/{node}/purge", method="PUT")
        cluster.wait("/v1/nodes", "Status", "ready", 2)
        cluster.wait("/v1/job/all/allocations", "ClientStatus", "running", 2)
    with replay.action("task fails"):
        body = job("flaky", "sleep 1; false", healthy=10)
        body["Job"]["TaskGroups"][0].update(
            RestartPolicy={"Attempts": 1, "Delay": SECOND},
            ReschedulePolicy={"Delay": 5 * SECOND, "DelayFunction": "constant"},
        )
        replay.ask("jobs", body, "PUT")
        cluster.wait("/v1/job/flaky/allocations", "ClientStatus", "failed", 2)
    replay.ask("job/flaky?purge=true", method="DELETE")
    replay.settle()
    replay.act("gossip/root key", "operator/keyring/rotate")
    return replay.results
