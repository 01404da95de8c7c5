"""An agent like the one that was recorded, and ways to compare."""
import contextlib
import difflib
import itertools
import json
import os
import pathlib
import re

from harness import Failure, wait
from jobs.workloads.machine import Host

from .engine import Engine

NUMBERS = itertools.count(101)
# nomadd ends a refusal with the setting that would allow it.
REMEDY = re.compile(r"""; (in \w+, [^;]+ needs [\w.]+ in the client's plugin "\w+"|see [\w.]+ in client\.options)$""")
# An error in `config` is compared by its title, without the explanation that follows.
EXPLANATION = re.compile(r"(to parse config: \n\t\* [^:]+): .+")


def cases(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def differences(what, recorded, ours):
    """Lines with - are Nomad's, those with + are ours."""
    lines = difflib.unified_diff([str(each) for each in recorded], [str(each) for each in ours], n=0)
    return [f"{what} {line}" for line in list(lines)[2:] if line[0] != "@"]


def await_quietly(condition, seconds=30, pause=0.2):
    """A timeout shows up in the comparison."""
    with contextlib.suppress(Failure):
        return wait("", condition, seconds, pause)


class Node(Host):
    """Server and client in one, with a stand-in between it and the engine."""

    def __init__(self, machine, docker="", client="", top="", has_engine=True, wrapper=()):
        number = next(NUMBERS)
        self.engine = Engine(f"{machine.home}/{number}.sock")
        self.engine.is_up = has_engine
        self.volume = f"{machine.home}/volume"
        os.makedirs(self.volume, exist_ok=True)
        super().__init__(machine, f"node{number}", number, f"""
            server {{
              enabled = true
              bootstrap_expect = 1
            }}
            client {{
              enabled = true
              cpu_total_compute = {2596 * os.cpu_count()}
              meta {{ owner = "ops" }}
              host_volume "hv" {{ path = "{self.volume}" }}
              host_volume "hvro" {{
                path = "{self.volume}"
                read_only = true
              }}
              {client}
            }}
            plugin "raw_exec" {{
              config {{ enabled = true }}
            }}
            plugin "docker" {{
              config {{
                endpoint = "unix://{self.engine.path}"
                gc {{ image = false }}
                # The recordings have the entrypoint and the mounts that Nomad asks for.
                direct_output = false
                {docker}
              }}
            }}
            {top}""", wrapper)
        driver = "docker" if has_engine else "raw_exec"
        try:
            self.id = wait("the node", lambda: [node for node in self.ask("nodes") if node["Status"] == "ready"
                                                and driver in (node["Drivers"] or {})], 180)[0]["ID"]
        except Failure:
            self.kill()
            raise

    def oversubscribe(self):
        self.ask("operator/scheduler/configuration", {"MemoryOversubscriptionEnabled": True}, "PUT")

    def run(self, job):
        """Returns the ID of the job that gets the allocations."""
        self.ask("jobs", {"Job": job})
        if not (parameters := job.get("ParameterizedJob")):
            return job["ID"]
        body = {"Meta": dict.fromkeys(parameters["MetaRequired"] or [], "x"),
                "Payload": "eA==" if parameters["Payload"] == "required" else ""}
        return self.ask(f"job/{job['ID']}/dispatch", body, "PUT")["DispatchedJobID"]

    def allocation(self, job):
        """The first one, or an empty dictionary."""
        return min(self.ask(f"job/{job}/allocations"), key=lambda each: each["CreateIndex"], default={})

    def unplaced(self, job):
        return [metrics for evaluation in self.ask(f"job/{job}/evaluations")
                for metrics in (evaluation.get("FailedTGAllocs") or {}).values()]

    def events(self, allocation):
        return [{**event, "Task": task, "Text": self.neutral(allocation, event["DisplayMessage"])}
                for task, state in sorted((allocation.get("TaskStates") or {}).items()) for event in state["Events"]]

    def directory(self, allocation):
        return f"{self.machine.home}/{self.name}/alloc/{allocation['ID']}"

    def output(self, allocation, task="t", stream="stdout"):
        path = pathlib.Path(f"{self.directory(allocation)}/alloc/logs/{task}.{stream}.0")
        return self.neutral(allocation, path.read_text()) if path.exists() else ""

    def neutral(self, allocation, text):
        """Replaces values that vary with the corpus's placeholders."""
        for ours, word in [(self.directory(allocation), "ALLOC_DIR"), (allocation["ID"], "ALLOC"),
                           (allocation["ID"][:8], "ALLOC8"), (self.id, "NODE"), (self.address, "127.0.0.1"),
                           (self.volume, "HOST_VOLUME"), ("a" * 64, "DIGEST")]:
            text = text.replace(ours, word)
        for pattern, word in [("sha256:[0-9a-f]{64}", "IMAGE_ID"), ("[0-9a-f]{64}", "CONTAINER"),
                              (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "JWT")]:
            text = re.sub(pattern, word, text)
        return text
