"""What a seed draws: jobs as combinations of features, and what is done to them and to the clients."""
import json
import pathlib
import random

SECOND = 10**9
HOUR = 3600 * SECOND
CLIENTS = (2, 3, 4)
# Seconds. A request that waits for it can be told from one that does not.
SHUTDOWN_DELAY = 4
ENDINGS = {"stays": "while :; do sleep 3600 & wait $!; done", "ends": "sleep 1", "crashes": "exit 1"}


class Job:
    """`features` last for the job's life; each new version draws what its main task does."""

    def __init__(self, name, dice):
        self.name = name
        self.type = dice.choice(["service"] * 4 + ["system"] * 3 + ["batch"] * 2 + ["sysbatch"])
        self.ends, self.is_everywhere = self.type.endswith("batch"), self.type.startswith("sys")
        choices = {
            "disconnect": [None, None, "long", "long", "short", "no-replace", "keep-original", "keep-replacement"],
            "lifecycle": [None] * 5 + ["prestart", "sidecar", "poststart", "poststop", "leader"],
            "restarts": [0, 0, 1], "shutdown_delay": [None] * 4 + ["group", "task"],
            "service": [None, "group", "task"], "template": [None] * 4 + ["restart", "signal", "noop"],
        }
        if not self.is_everywhere:
            choices.update(count=[1, 2, 3], reschedules=[0, 1])
        if self.ends:
            choices.update(parent=[None] * 3 + ["periodic", "parameterized", "both"])
        else:
            choices.update(max_parallel=[0, 1, 1, 2, 3], canary=[None, None, "manual", "manual", "auto"],
                           auto_revert=[False, False, True])
        drawn = {feature: dice.choice(values) for feature, values in choices.items()}
        if not drawn.get("max_parallel"):
            drawn.update(canary=None, auto_revert=None)
        self.features = {feature: value for feature, value in drawn.items() if value}
        self.actions = [("run", self.draw_ending(dice))]

    def draw_ending(self, dice):
        return dice.choice(["ends", "ends", "stays", "stays", "crashes"] if self.ends else ["stays"] * 5 + ["crashes"])

    def draw_action(self, dice):
        verbs = ["run"] * 3 + ["touch", "scale", "stop", "restart", "signal", "stop-alloc", "reschedule-alloc"]
        verbs += ["revert", "evaluate", "wait"]
        if self.features.get("canary") == "manual":
            verbs += ["run"] * 3 + ["promote", "fail"] * (8 if self.actions[-1][0] == "run" and self.actions[1:] else 1)
        verbs += ["launch"] * 8 * ("parent" in self.features) + ["variable"] * 3 * ("template" in self.features)
        verb = dice.choice(verbs)
        arguments = {"run": self.draw_ending(dice), "scale": dice.randrange(2 if self.is_everywhere else 4)}
        self.actions.append((verb, arguments.get(verb)))

    def specification(self, step, journal):
        """The job as posted in `step`. `run` changes its tasks; `touch` changes only what is updated in place."""
        has = self.features.get
        version = max(number for number in range(step + 1) if self.actions[number][0] == "run")

        def task(name, ending, **more):
            note = f"note() {{ echo {self.name} {name} {version} $NODE $1 >> {journal}; }}"
            # Nomad waits for every process that holds the task's output open.
            script = f"exec >/dev/null 2>&1; {note}; trap 'note hup' HUP; trap 'exit 0' TERM; note start; "
            script += ENDINGS[ending]
            return {"Name": name, "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
                    "Env": {"NODE": "${meta.number}"}, "Resources": {"CPU": 10, "MemoryMB": 64},
                    "KillSignal": "SIGTERM", "KillTimeout": (20 + step) * SECOND, "LogConfig": {"Disabled": True},
                    **more}

        main = task("main", self.actions[version][1], Leader=has("lifecycle") == "leader")
        group = {"Name": "g", "Count": has("count", 1), "Tasks": [main], "EphemeralDisk": {"SizeMB": 200},
                 "RestartPolicy": {"Attempts": has("restarts", 0), "Delay": SECOND, "Interval": HOUR, "Mode": "fail"}}
        job = {"ID": self.name, "Type": self.type, "TaskGroups": [group]}
        if has("lifecycle") == "leader":
            group["Tasks"].append(task("other", "stays"))
        elif has("lifecycle") == "sidecar":
            group["Tasks"].append(task("other", "stays", Lifecycle={"Hook": "prestart", "Sidecar": True}))
        elif has("lifecycle"):
            group["Tasks"].append(task("other", "ends", Lifecycle={"Hook": has("lifecycle")}))
        if has("shutdown_delay"):
            (group if has("shutdown_delay") == "group" else main)["ShutdownDelay"] = SHUTDOWN_DELAY * SECOND
        if has("service"):
            (group if has("service") == "group" else main)["Services"] = [{"Name": self.name, "Provider": "nomad"}]
        if has("template"):
            main["Templates"] = [{
                "EmbeddedTmpl": '{{ with nomadVar "nomad/jobs/%s" }}{{ .value }}{{ end }}' % self.name, "Splay": 0,
                "DestPath": "local/value", "ChangeMode": has("template"),
                "ChangeSignal": "SIGHUP" if has("template") == "signal" else ""}]
        if has("disconnect"):
            group["Disconnect"] = {
                "LostAfter": 3 * SECOND if has("disconnect") == "short" else HOUR,
                "Replace": has("disconnect") != "no-replace",
                "Reconcile": has("disconnect").replace("-", "_") if "keep" in has("disconnect") else "longest_running"}
        if not self.is_everywhere:
            # Without ties between nodes, both schedulers choose the same ones.
            job["Affinities"] = [{"LTarget": "${meta.number}", "Operand": "=", "RTarget": str(number), "Weight": weight}
                                 for number, weight in zip(CLIENTS, (97, 59, 23))]
            group["ReschedulePolicy"] = {"Attempts": has("reschedules", 0), "Interval": HOUR, "Delay": 5 * SECOND,
                                         "DelayFunction": "constant", "Unlimited": False}
        if self.type == "service":
            group["Migrate"] = {"MinHealthyTime": 2 * SECOND}
        if not self.ends:
            group["Update"] = {
                "MaxParallel": has("max_parallel", 0), "MinHealthyTime": 3 * SECOND, "HealthyDeadline": HOUR,
                "ProgressDeadline": 2 * HOUR, "Canary": (30 if self.is_everywhere else 1) if has("canary") else 0,
                "AutoPromote": has("canary") == "auto", "AutoRevert": has("auto_revert", False)}
        if has("parent") in ("periodic", "both"):
            job["Periodic"] = {"Specs": ["0 0 29 2 *"], "SpecType": "cron", "Enabled": True}
        if has("parent") in ("parameterized", "both"):
            job["ParameterizedJob"] = {"Payload": "optional"}
        return job


class Round:
    """In step N, `events[N]` happens to a client, or else each job's `actions[N]` is carried out."""

    def __init__(self, seed, jobs, steps):
        dice = random.Random(seed)
        self.seed, self.jobs, self.events = seed, [Job(f"j{number}", dice) for number in range(jobs)], [None]
        undo = None
        for _ in range(1, steps):
            event = None
            if dice.random() < (0.5 if undo else 0.35):
                event = undo or (dice.choice(["freeze", "freeze", "drain"]), dice.choice(CLIENTS[:2]))
                undo = None if undo else ({"freeze": "thaw", "drain": "enable"}[event[0]], event[1])
            self.events.append(event)
            for job in self.jobs:
                if event:
                    job.actions.append(event)
                else:
                    job.draw_action(dice)


class Script:
    """A round that is written down, to reduce a difference: `[[type, features, ["run stays", "freeze 3"]], ...]`.

    All jobs have the same number of actions, and what happens to a client is in each of them.
    """

    def __init__(self, path):
        self.seed, self.jobs = pathlib.Path(path).stem, []
        for number, (kind, features, actions) in enumerate(json.loads(pathlib.Path(path).read_text())):
            job = Job(f"j{number}", random.Random(0))
            job.type, job.features = kind, features
            job.ends, job.is_everywhere = kind.endswith("batch"), kind.startswith("sys")
            job.actions = [(verb, int(what) if what.isdigit() else what or None)
                           for verb, _, what in (action.partition(" ") for action in actions)]
            self.jobs.append(job)
        self.events = [one if one[0] in ("freeze", "thaw", "drain", "enable") else None for one in self.jobs[0].actions]
