"""An operator who changes jobs and variables during the faults, and remembers what was acknowledged."""
import collections
import copy
import threading

from harness import Failure, Refusal

# The writers' fake nodes are in another one, and so get no allocations.
DATACENTER = "tasks"
COMMAND = ["/bin/sleep", "999999"]
JOBS_AT_ONCE, CHANGES_MAX = 3, 40
MILLISECOND = 1_000_000

# A version of a job. A new `mark` needs new processes.
Version = collections.namedtuple("Version", "mark count is_stopped")


class Record:
    """A job or a variable. The value None means that it does not exist."""

    def __init__(self):
        self.acknowledged = [None]
        # A write without an answer can take effect at any later time, so it is the last one to its record.
        self.unanswered = []

    @property
    def allowed(self):
        return self.acknowledged[-1:] + self.unanswered


class Job(Record):
    def __init__(self, name, draw):
        super().__init__()
        self.name, self.path, self.variable = name, f"nomad/jobs/{name}", Record()
        self.is_system = draw.random() < 0.2
        self.change_mode = draw.choice(["noop", "restart"])

    def specification(self, version):
        template = {
            "EmbeddedTmpl": '{{ with nomadVar "%s" }}{{ .mark }}{{ end }}' % self.path, "DestPath": "local/mark",
            "ChangeMode": self.change_mode, "Splay": 10 * MILLISECOND,
        }
        task = {
            "Name": "main", "Driver": "raw_exec", "Config": {"command": COMMAND[0], "args": COMMAND[1:]},
            "Env": {"MARK": version.mark}, "Templates": [template], "KillSignal": "SIGTERM",
            "Resources": {"CPU": 10, "MemoryMB": 16}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
        }
        group = {
            "Name": "main", "Count": version.count, "Tasks": [task], "EphemeralDisk": {"SizeMB": 10},
            "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
            "Services": [{"Name": self.name, "PortLabel": "http", "Provider": "nomad",
                          "Tags": ["nomadd.register=early"]}],
            "RestartPolicy": {"Attempts": 10, "Delay": 100 * MILLISECOND},
            "Update": {"MaxParallel": 2, "MinHealthyTime": 100 * MILLISECOND, "Stagger": 100 * MILLISECOND},
        }
        return {"ID": self.name, "Name": self.name, "Type": "system" if self.is_system else "service",
                "Datacenters": [DATACENTER], "TaskGroups": [group]}


class Operator:
    def __init__(self, cluster, draw):
        self.cluster, self.draw = cluster, draw
        self.jobs = [Job(f"job-{letter}", draw) for letter in "abcdefgh"]
        self.attempts, self.changes = 0, 0
        # Whoever holds this keeps the operator from changing anything.
        self.lock = threading.Lock()
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)

    def prepare(self):
        """Gives the first jobs their variable and their first version."""
        for job in self.jobs[:JOBS_AT_ONCE] * 2:
            self.change(job)

    def records(self):
        return self.jobs + [job.variable for job in self.jobs]

    def remember(self):
        """Returns what has been acknowledged so far, for `go_back`."""
        return [copy.copy(record.acknowledged) for record in self.records()]

    def go_back(self, remembered):
        """A backup has been restored, which was saved when `remember` returned this."""
        for record, acknowledged in zip(self.records(), remembered):
            record.acknowledged = acknowledged

    def work(self):
        try:
            while self.changes < CHANGES_MAX and not self.is_over.wait(self.draw.uniform(0, 0.5)):
                with self.lock:
                    if jobs := [job for job in self.jobs if not job.unanswered and not job.variable.unanswered]:
                        self.change(self.draw.choice(jobs[:JOBS_AT_ONCE]))
        except Exception as error:  # Nothing else would notice if this thread died.
            self.cluster.find(f"the operator failed: {error!r}")

    def change(self, job):
        self.attempts += 1
        mark, last, path = str(self.attempts), job.acknowledged[-1], f"job/{job.name}"
        count = 1 if job.is_system else self.draw.randint(1, 3)
        action = self.draw.choice(["run", "run", "run", "variable", "variable", "scale", "scale", "stop", "purge"])
        if job.variable.acknowledged[-1] is None or (last and action == "variable"):
            self.write(job.variable, mark, "PUT", f"var/{job.path}", {"Items": {"mark": mark}})
        elif last and action == "purge":
            self.write(job, None, "DELETE", f"{path}?purge=true")
        elif last and not last.is_stopped and action == "stop":
            self.write(job, last._replace(is_stopped=True), "DELETE", path)
        elif last and not last.is_stopped and action == "scale" and count != last.count:
            body = {"Count": count, "Target": {"Group": "main"}}
            self.write(job, last._replace(count=count), "PUT", f"{path}/scale", body)
        else:
            version = Version(mark, count, False)
            self.write(job, version, "PUT", path, {"Job": job.specification(version)})

    def write(self, record, value, method, path, body=None):
        if record.unanswered:
            return
        server = self.draw.choice(self.cluster.servers)
        try:
            # Before the faults an answer is worth waiting for.
            server.ask(path, body, method, timeout=3 if self.thread.is_alive() else 30)
            record.acknowledged.append(value)
            self.changes += 1
            outcome = "acknowledged"
        except Refusal as error:
            outcome = f"{error.status} {error.text}"
            if error.status >= 500:
                record.unanswered.append(value)
            elif not (error.status == 400 and path.endswith("/scale")):  # A deployment blocks scaling.
                self.cluster.find(f"{method} {path} is refused: {outcome}")
        except Failure as error:
            if isinstance(error.__cause__, ConnectionRefusedError):
                return
            record.unanswered.append(value)
            outcome = error
        self.cluster.say(f"{method} {path} = {value} at {server.name}: {outcome}")
