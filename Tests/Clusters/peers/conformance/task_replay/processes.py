"""exec.jsonl, with busybox as /bin/sh like the recording.

Compared: both streams of output, the event that ends the task, and the user, capabilities, namespaces and limits of its
process. Ignored: sizes, dates and link counts of files, the host's name, disk and resource limits, and PIDs.
"""
import os
import pathlib
import re
import socket

from harness import wait

from . import known
from .node import EXPLANATION, REMEDY, Node, await_quietly, cases, differences

AT_ONCE = 3
# What Nomad allows without being asked, and nomadd only with the operator's consent.
CONSENT = """
    plugin "exec" {
      config {
        allowed_modes {
          pid = ["host"]
          ipc = ["host"]
        }
      }
    }"""
FREE = [
    (r"^([-a-z]{10}) +\d+", r"\1"), (r"(?<![, ]) +\d+ (DATE|\w{3} +\d+ +[\d:]+)| (DATE|\w{3} +\d+ +[\d:]+)(?= )", ""),
    (r"^total \d+", "total"), (r"^/dev/\S+ (\S+) \S+ (r[ow])\S* 0 0", r"DISK \1 \2"), (r"(\(-[cilnsu]\)) \w+", r"\1"),
    (r"^ +\d+( +1 )", r"PID\1"), (f"^{re.escape(socket.gethostname())}$", "vm"),
    (r"^(PATH=|\(and the agent's own).*\n", ""),
]


def lines(text):
    for pattern, replacement in FREE:
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return text.splitlines()


class Player:
    def __init__(self, machine, path):
        script = 'mount --bind /bin/busybox /bin/sh && exec env -i PATH=$PATH "$@"'
        shell = ["unshare", "--mount", "bash", "-c", script, "bash"]
        self.node, self.usual = Node(machine, top=CONSENT, wrapper=shell), cases(path)[0]["process"]
        self.node.oversubscribe()
        self.close = self.node.kill

    def play(self, case):
        node = self.node
        job = node.run(node.parse(case["job"])["Job"])
        try:
            # A recorded process was running, and exited only because the job was stopped.
            runs = "process" in case or "process_differs" in case
            states = ["failed", "complete"] + ["running"] * runs
            wait("the task", lambda: node.allocation(job).get("ClientStatus") in states)
            allocation = node.allocation(job)
            await_quietly(lambda: self.is_written(case, allocation), 120)
            found = self.output(case, allocation) + (self.process(case, allocation) if runs else [])
        finally:
            node.stop(job)
        if event := case.get("event"):
            ours = [(each["Type"], EXPLANATION.sub(r"\1", REMEDY.sub("", each["Text"])),
                     {key: each["Details"].get(key) for key in event.get("details", {})})
                    for each in node.events(node.allocation(job)) if re.search("(?i)fail|Terminated", each["Type"])]
            recorded = event["type"], EXPLANATION.sub(r"\1", event["text"]), event.get("details", {})
            found += differences("event", [recorded], ours[:1])
        return found

    def is_written(self, case, allocation):
        lines = self.output(case, allocation)
        return not lines or known.reason("exec.jsonl", case["name"], lines, is_podman=False)

    def output(self, case, allocation):
        return [line for stream in ("stdout", "stderr") for line in differences(
            stream, lines(case.get(stream, "")), lines(self.node.output(allocation, stream=stream)))]

    def process(self, case, allocation):
        root = pathlib.Path("/sys/fs/cgroup")
        group = f"nomad/{allocation['ID']}.t"
        is_unified = (root / "cgroup.controllers").exists()
        place = root / (f"nomad.slice/{allocation['ID']}.t" if is_unified else f"memory/{group}")
        process = pathlib.Path("/proc", min((place / "cgroup.procs").read_text().split(), key=int))
        changes = case.get("process_differs", {})
        wanted = {**self.usual["status"], **changes.get("status", {})}
        status = re.findall(r"(\w+):(.*)", (process / "status").read_text())
        ours = {name: " ".join(text.split()) for name, text in status}
        wanted["shared"] = {**self.usual, **changes}["namespaces_shared_with_host"]
        ours["shared"] = sorted(link.name for link in (process / "ns").iterdir()
                                if os.readlink(link) == os.readlink(f"/proc/{self.node.process.pid}/ns/{link.name}"))
        # The recording has the files of cgroups v1.
        for controller in [] if is_unified else ["memory", "cpu", "pids"]:
            for name, value in {**self.usual["cgroup"], **changes.get("cgroup", {})}[controller].items():
                if name != "path":
                    wanted[name], ours[name] = value, (root / controller / group / name).read_text().strip()
        return differences("process", wanted.items(), [(name, ours[name]) for name in wanted])
