"""Replays what Nomad did with Docker and exec tasks on nomadd, and starts the public job files.

Each module of task_replay says what it compares. --only selects files or cases by name.
"""
import os
import shutil
from concurrent.futures import ThreadPoolExecutor

from harness import expect, marks, steps
from jobs.workloads.machine import Machine

from .task_replay import containers, job_files, known, lives, processes

PARTS = {"docker.jsonl": containers, "docker-life.jsonl": lives, "exec.jsonl": processes, "jobs": job_files}


def replay(machine, path, part, cases):
    """Returns the number of unknown differences."""
    player = part.Player(machine, path)

    def play(case):
        try:
            return player.play(case)
        except Exception as error:
            return [f"the replay failed: {error!r}"]

    # Podman starts several programs for each request, and gets through fewer at a time.
    with ThreadPoolExecutor(min(part.AT_ONCE, 4) if machine.engine.is_podman else part.AT_ONCE) as pool:
        results = {case["name"]: lines for case, lines in zip(cases, pool.map(play, cases)) if lines}
    player.close()
    print(f"{path.name}: {len(cases) - len(results)} of {len(cases)} agree")
    reasons = {name: known.reason(path.name, name, lines, machine.engine.is_podman)
               for name, lines in sorted(results.items())}
    for name, reason in reasons.items():
        print(f"  {name}:", reason or "\n      ".join(["NOT KNOWN", *results[name]]))
    return sum(not reason for reason in reasons.values())


@marks.measures
@marks.lasts(8)
@marks.engines()
def test_replay(options, corpus):
    # Tasks inherit the agent's environment.
    vault = shutil.which("vault")
    os.environ.clear()
    os.environ["PATH"] = "/usr/sbin:/usr/bin:/sbin:/bin" + (f":{os.path.dirname(vault)}" if vault else "")
    machine = Machine([options.nomadd], engine=options.engine)
    unknown = []
    for name, part in PARTS.items():
        if cases := [case for case in part.cases(corpus / name) if steps.is_chosen(f"{name} {case['name']}")]:
            unknown.append(replay(machine, corpus / name, part, cases))
    expect(set(unknown), {0})
