"""Compares the two records of a round. Deliberate differences are named here and in docs/reference/compatibility.md."""
import collections
import re


class Case:
    """One job after one step. `theirs` and `ours` count rows such as `allocations: on 2 v1 failed`."""

    def __init__(self, job, step, theirs, ours):
        self.job, self.has, self.actions = job, job.features.get, job.actions[:step + 1]
        self.verbs = [verb for verb, _ in self.actions]
        self.theirs, self.ours = both(theirs, ours, job.name, step)
        self.only_theirs, self.only_ours = self.theirs - self.ours, self.ours - self.theirs
        self.is_equal = anywhere(self.theirs) == anywhere(self.ours)
        self.is_frozen = self.verbs.count("freeze") > self.verbs.count("thaw")
        self.has_crashed = ("run", "crashes") in self.actions
        before = [both(theirs, ours, job.name, each) for each in range(step)]
        self.chose_other_nodes = any(one != other for one, other in before)

    def differs_only_in(self, pattern):
        return all(re.search(pattern, row) for row in self.only_theirs + self.only_ours)


def both(theirs, ours, name, step):
    # Nomad collects finished deployments early, which says nothing about the job.
    versions = [{row.split()[0] for row in each[name]["deployments"]} for each in theirs[:step + 1]]
    collected = set().union(*versions) - versions[-1]
    return rows(theirs[step][name], collected), rows(ours[step][name], collected)


def rows(seen, collected):
    seen = dict(seen)
    seen["deployments"] = [
        re.sub("(is running) .*", r"\1", row) for row in seen["deployments"] if row.split()[0] not in collected]
    seen["answer"] = str(seen["answer"]).split(":")[0]
    return collections.Counter(f"{aspect}: {row}" for aspect, value in seen.items()
                               for row in (value if isinstance(value, list) else [value]))


def anywhere(found):
    return collections.Counter(re.sub(r": on \d", ":", row) for row in found.elements())


def having(found, pattern):
    return collections.Counter(row for row in found.elements() if re.search(pattern, row))


def is_scaled_to_its_count(case):
    count, is_same = case.has("count", 1), False
    for verb, argument in case.actions:
        if verb == "scale":
            count, is_same = argument, is_same or argument == count
        elif verb in ("run", "touch", "revert"):
            count = case.has("count", 1)
    return is_same


# A job's later steps are not compared once one of these explains a difference.
DELIBERATE = {
    "either may choose among equal nodes": lambda case: case.chose_other_nodes or (
        case.job.type == "system" and len({row.split()[3] for row in having(case.ours, "^alloc.* run ")}) > 1
        and anywhere(having(case.theirs, "^alloc")) == anywhere(having(case.ours, "^alloc"))),
    "a failed system allocation is replaced once for each evaluation, and Nomad makes more of them": lambda case:
        case.job.type == "system" and case.has_crashed and having(case.only_theirs + case.only_ours, "^alloc.* failed"),
    "an unproven or rejected version of a system job does not spread": lambda case:
        case.job.type == "system" and (case.has("canary") or having(case.ours, "^deployments: v[1-9].* failed "))
        and {"enable", "thaw", "stop-alloc", "reschedule-alloc"} & set(case.verbs),
    "a version that crashes is not healthy": lambda case:
        case.has_crashed and having(case.only_theirs, "^deploy.* successful")
        and having(case.only_ours, "^deploy.* failed"),
    "a poststart task races with a main task that exits at once": lambda case:
        case.has_crashed and case.has("lifecycle") == "poststart" and case.differs_only_in("^(runs|tasks): .* other "),
    "an allocation that was lost or has failed still runs its poststop task": lambda case:
        (case.verbs[-1] == "thaw" or case.has_crashed) and case.has("lifecycle") == "poststop"
        and not case.only_theirs and case.differs_only_in("^runs: .* other "),
    "a disconnected allocation may return while canaries wait": lambda case:
        case.has("canary") and case.differs_only_in("^alloc.* unknown|^names") if case.is_frozen
        else case.verbs[-1] == "thaw" and case.has("disconnect") and having(case.ours, "canary$")
        and (case.has("disconnect") == "keep-replacement" or having(case.only_ours, "^alloc.* run running")),
    "a system job whose allocations have all failed gets a deployment": lambda case:
        case.job.type == "system" and case.has_crashed and not case.only_theirs and case.differs_only_in("^deploy"),
    "a forced reschedule applies after a failed deployment": lambda case:
        case.verbs[-1] == "evaluate" and not case.only_theirs and having(case.ours, "^deploy.* failed"),
    "an update of a system job reaches every node": lambda case:
        case.job.type == "system" and case.verbs[-1] in ("run", "revert")
        and (not case.has("max_parallel") or {"stop-alloc", "reschedule-alloc"} & set(case.verbs[-2:]))
        and len({row.split()[3] for row in having(case.ours, "^alloc.* run running")}) == 1
        and len({row.split()[3] for row in having(case.theirs, "^alloc.* run running")}) > 1,
    "a version that is scaled to zero is not stable": lambda case:
        ("scale", 0) in case.actions and having(case.only_theirs, "rolling back") and having(case.only_ours, "rolling"),
    "a replacement that has failed does not displace the original": lambda case:
        case.verbs[-1] == "thaw" and case.has("disconnect") == "keep-replacement" and case.has_crashed
        and having(case.only_ours, "^alloc.* run running"),
    "a restart keeps `shutdown_delay`": lambda case:
        case.differs_only_in("^answer: accepted") and having(case.only_ours, "after the delay"),
    "a deployment does not wait for a disconnected node": lambda case:
        case.is_frozen and having(case.only_theirs, "^deploy.* running") and having(case.ours, "^alloc.* unknown"),
    "an allocation without `disconnect` is lost, whatever else runs on its node": lambda case:
        not case.has("disconnect") and having(case.only_theirs, "^alloc.* unknown"),
    "an allocation is lost when `lost_after` passes": lambda case:
        case.has("disconnect") == "short" and having(case.only_theirs, "^alloc.* unknown"),
    "a stopped batch allocation without attempts does not run again": lambda case:
        case.job.type == "batch" and {"reschedule-alloc", "drain"} & set(case.verbs[:-1])
        and not case.only_ours - having(case.only_ours, "^jobs"),
    "a disconnected allocation is updated when its node returns": lambda case:
        case.is_frozen and case.verbs[-1] in ("run", "touch", "revert") and having(case.only_ours, "^alloc.* unknown")
        and (case.has("disconnect") == "no-replace" or case.differs_only_in("^alloc.* unknown|^tasks")),
    "any new version replaces allocations that have failed for good": lambda case:
        case.has_crashed and case.verbs[-1] in ("touch", "scale", "revert") and not case.only_theirs
        and having(case.only_ours, "^alloc.* failed"),
    "a version whose deployment fails does not replace what still runs": lambda case:
        case.has_crashed and case.job.type == "service" and having(case.ours, "^deploy.* failed")
        and having(case.only_ours, "^alloc.* run running") and not having(case.only_theirs, "^alloc.* run running"),
    "the timer of a disconnection that is over, or of a stopped job, does not keep it pending": lambda case:
        case.has("disconnect") and ("thaw" in case.verbs or having(case.only_ours, "^jobs: .* dead stopped"))
        and having(case.only_theirs, "^jobs: .* pending")
        and all(row.startswith("jobs") for row in anywhere(case.theirs) - anywhere(case.ours)),
    "no two allocations of a service share an index": lambda case:
        case.job.type == "service" and not having(case.theirs, "canary$|^alloc.* unknown")
        and max(having(case.theirs, "^names").values(), default=0) > 1
        and max(having(case.ours, "^names").values(), default=0) == 1,
    "a canary whose node disconnects is lost": lambda case:
        case.verbs[-1] == "freeze" and case.has("canary") and having(case.only_ours, "^alloc.* lost")
        and (case.differs_only_in("^alloc.* (unknown|lost)|^services") or having(case.only_theirs, "unknown canary$")),
    "how many allocations are rescheduled before their deployment fails is a race": lambda case:
        case.job.type == "service" and case.has("reschedules") and case.actions[-1] == ("run", "crashes")
        and case.differs_only_in("^(allocations|tasks): .* failed|^tasks: .* other dead|^runs"),
    "a promoted canary keeps running": lambda case:
        (case.verbs[-1] == "promote" or case.has("canary") == "auto") and (case.has_crashed or case.is_frozen)
        and having(case.only_theirs, "^alloc.* complete")
        and all(re.search("^names|^alloc.* unknown|^deploy.* successful", row)
                for row in anywhere(case.ours) - anywhere(case.theirs)),
    "scaling down counts disconnected allocations and their replacements": lambda case:
        case.is_frozen and case.has("disconnect") and "scale" in case.verbs and having(case.ours, "^alloc.* v. unknown")
        and sum(having(case.ours, "^alloc.* run running").values())
        == (case.actions[-1][1] if case.verbs[-1] == "scale" else case.has("count"))
        and (case.verbs[-1] == "scale" or having(case.only_theirs, "^names")),
    "scaling to the present count makes no version": is_scaled_to_its_count,
}


def report(drawn, theirs, ours):
    """Prints each job's first difference, and returns how many are not deliberate."""
    tally, steps = collections.Counter(), 0
    for job in drawn.jobs:
        cases = (Case(job, step, theirs, ours) for step in range(len(drawn.events)))
        case = next((case for case in cases if not case.is_equal), None)
        steps += len(case.actions) - 1 if case else len(drawn.events)
        name = next((name for name, applies in DELIBERATE.items() if applies(case)), "DIFFERENT") if case else "equal"
        tally[name] += 1
        if name == "DIFFERENT":
            print(f"seed {drawn.seed}, {job.name}: {job.type} {job.features}")
            print("  after:", ", ".join(verb if what is None else f"{verb} {what}" for verb, what in case.actions))
            print("  only Nomad:", "; ".join(case.only_theirs.elements()))
            print("  only nomadd:", "; ".join(case.only_ours.elements()))
    print(f"seed {drawn.seed}: {steps} steps agree;", "; ".join(f"{name}: {count}" for name, count in tally.items()))
    return tally["DIFFERENT"]
