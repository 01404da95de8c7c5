"""Plays a round on one program's cluster, and records what can be seen of each job after each step."""
import concurrent.futures
import re
import signal
import time

from harness import Cluster, Failure, eventually, expect
from peers.beside.hosts import Host, client_role

from .drawing import CLIENTS, SECOND, SHUTDOWN_DELAY

# Seconds without a change after which a step is over: more than any delay that the jobs ask for.
QUIET = 9
LONGEST_STEP = 120


def number(node_name):
    return int(node_name.rpartition("-")[2])


class ComparedCluster(Cluster):
    def __init__(self, site, is_nomad):
        self.journal = site.home / "journal"
        self.journal.touch()
        self.server = site.server(1, is_nomad, [1], count=1, more='min_heartbeat_ttl = "3s"\nheartbeat_grace = "9s"')
        super().__init__([self.server])
        eventually(lambda: self.ask("jobs"))
        # On nodes this large, how full they are does not decide a placement.
        size = "cpu_total_compute = 10000000\nmemory_total_mb = 100000000\ngc_max_allocs = 1000"
        self.clients = [
            Host(site, each, is_nomad, client_role(each, [self.server], f'{size}\nmeta {{ number = "{each}" }}'))
            for each in CLIENTS]
        eventually(self.check_clients)
        self.nodes = {number(node["Name"]): node["ID"] for node in self.ask("nodes")}
        self.frozen = None

    def play(self, drawn):
        record = []
        for job in drawn.jobs:
            eventually(lambda: self.act(job, 0, "variable", None))
        for step, event in enumerate(drawn.events):
            answers = {}
            if event:
                self.change_client(*event)
            else:
                with concurrent.futures.ThreadPoolExecutor(len(drawn.jobs)) as pool:
                    answers = dict(zip(drawn.jobs, pool.map(lambda job: self.answer(job, step), drawn.jobs)))
            seen = self.rest(drawn.jobs)
            record.append({job.name: {"answer": answers.get(job), **seen[job.name]} for job in drawn.jobs})
        return record

    def change_client(self, verb, client):
        path = f"node/{self.nodes[client]}"
        if verb == "drain":
            self.ask(f"{path}/drain", {"DrainSpec": {"Deadline": 25 * SECOND}})
            eventually(lambda: expect(self.ask(path)["DrainStrategy"], None))
        elif verb == "enable":
            self.ask(f"{path}/eligibility", {"Eligibility": "eligible"})
        else:
            self.frozen = client if verb == "freeze" else None
            host = next(each for each in self.clients if each.number == client)
            host.process.send_signal(signal.SIGSTOP if self.frozen else signal.SIGCONT)
            eventually(lambda: expect(self.ask(path)["Status"] == "ready", not self.frozen))

    def answer(self, job, step):
        """Whether the job's action is accepted, and for a restart whether the answer waits for `shutdown_delay`."""
        verb, began = job.actions[step][0], time.monotonic()
        try:
            self.act(job, step, *job.actions[step])
        except LookupError:
            return "nothing to act on"
        except Failure as failure:
            return "refused:" + str(failure).split(":", 2)[2]
        is_timed = verb == "restart" and "shutdown_delay" in job.features
        return "accepted after the delay" if is_timed and time.monotonic() - began >= SHUTDOWN_DELAY else "accepted"

    def act(self, job, step, verb, argument):
        path = f"job/{job.name}"
        if verb in ("run", "touch"):
            self.ask("jobs", {"Job": job.specification(step, self.journal)})
        elif verb == "scale":
            # Only Nomad would make a version of it, and nothing after that could be compared.
            if self.ask(path)["TaskGroups"][0]["Count"] == argument:
                raise LookupError
            self.ask(f"{path}/scale", {"Count": argument, "Target": {"Group": "g"}})
        elif verb == "stop":
            self.ask(path, method="DELETE")
        elif verb == "evaluate":
            self.ask(f"{path}/evaluate", {"JobID": job.name, "EvalOptions": {"ForceReschedule": True}})
        elif verb == "revert":
            self.ask(f"{path}/revert", {"JobID": job.name, "JobVersion": max(0, self.ask(path)["Version"] - 1)})
        elif verb == "variable":
            self.ask(f"var/nomad/jobs/{job.name}", {"Items": {"value": str(step)}}, "PUT")
        elif verb == "launch":
            if job.features["parent"] != "periodic":
                path = "job/" + self.ask(f"{path}/dispatch", {"JobID": job.name})["DispatchedJobID"]
            if job.features["parent"] != "parameterized":
                self.ask(f"{path}/periodic/force", method="POST")
        elif verb in ("promote", "fail"):
            newest = sorted(self.ask(f"{path}/deployments"), key=lambda one: one["CreateIndex"])[-1]["ID"]
            self.ask(f"deployment/{verb}/{newest}", {"DeploymentID": newest, "All": True})
        elif verb != "wait":
            self.act_on_allocation(job, verb)

    def act_on_allocation(self, job, verb):
        running = [one for one in self.ask("allocations") if one["JobID"].split("/")[0] == job.name
                   and (one["DesiredStatus"], one["ClientStatus"]) == ("run", "running")
                   and number(one["NodeName"]) != self.frozen]
        chosen = sorted(running, key=lambda one: (one["NodeName"], one["JobID"], one["JobVersion"]))[0]["ID"]
        if verb == "restart":
            self.ask(f"client/allocation/{chosen}/restart", {"TaskName": ""})
        elif verb == "signal":
            self.ask(f"client/allocation/{chosen}/signal", {"Task": "main", "Signal": "SIGHUP"})
        else:
            self.ask(f"allocation/{chosen}/stop" + "?reschedule=true" * (verb == "reschedule-alloc"), method="POST")

    def rest(self, jobs):
        """Waits until nothing changes. A job that still does at the end is recorded as restless."""
        began = time.monotonic()
        seen, changed = eventually(lambda: self.look(jobs)), {job.name: began for job in jobs}
        while (now := time.monotonic()) < min(max(changed.values()) + QUIET, began + LONGEST_STEP):
            time.sleep(1.5)
            before, seen = seen, eventually(lambda: self.look(jobs))
            changed.update({name: time.monotonic() for name in seen if seen[name] != before[name]})
        return {name: {"is restless": now < changed[name] + QUIET, **seen[name]} for name in seen}

    def look(self, jobs):
        """By job, children included. Rows that begin with `on N` are about that client."""
        aspects = ("jobs", "deployments", "allocations", "names", "tasks", "runs", "services")
        seen = {job.name: {aspect: [] for aspect in aspects} for job in jobs}

        def note(job, aspect, *words):
            seen[job.split("/")[0]][aspect].append(" ".join(str(word) for word in words if word not in ("", None)))

        for one in self.ask("jobs"):
            note(one["ID"], "jobs", re.sub(r"-[-0-9a-f]+", "", one["ID"]), one["Status"], "stopped" * one["Stop"])
        for one in self.ask("deployments"):
            note(one["JobID"], "deployments", f"v{one['JobVersion']}", one["Status"], one["StatusDescription"])
        for one in self.ask("allocations"):
            # Nomad's children begin with their parent's version number.
            version = 0 if "/" in one["JobID"] else one["JobVersion"]
            place, health = f"on {number(one['NodeName'])} v{version}", one.get("DeploymentStatus") or {}
            is_live = one["DesiredStatus"] == "run" and one["ClientStatus"] in ("pending", "running", "unknown")
            note(one["JobID"], "allocations", place, one["DesiredStatus"] if is_live or "running" == one["ClientStatus"]
                 else "", one["ClientStatus"], "canary" * (is_live and health.get("Canary", False)))
            if is_live:
                note(one["JobID"], "names", one["Name"].rpartition(".")[2])
            for name, task in (one.get("TaskStates") or {}).items():
                note(one["JobID"], "tasks", place, name, task["State"], "failed" * task["Failed"],
                     f"restarts={task['Restarts']}")
        for line in self.journal.read_text().splitlines():
            job, task, version, node, what = line.split()
            note(job, "runs", f"on {node}", task, f"of step {version}", what)
        numbers = {node: each for each, node in self.nodes.items()}
        for namespace in self.ask("services"):
            for service in namespace["Services"]:
                for one in self.ask(f"service/{service['ServiceName']}") or []:
                    note(one["JobID"], "services", f"on {numbers[one['NodeID']]} registered")
        return {name: {aspect: sorted(rows) for aspect, rows in each.items()} for name, each in seen.items()}
