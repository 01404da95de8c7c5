"""Decides from one sample a minute whether an agent grows."""
import collections
import itertools
import statistics

from harness import expect

# The growth in an hour that counts as level. Memory is in KiB. The disk has no limit, because the audit log grows.
LIMITS = {"memory": 512, "descriptors": 4, "threads": 2}
MINUTES_MIN = 60


class Sample(collections.namedtuple("Sample", "memory descriptors threads disk")):
    def __str__(self):
        return f"{self.memory} KiB anon, {self.descriptors} fds, {self.threads} threads, {self.disk} KiB disk"


def slope(series, field):
    """The growth in an hour, as the median over all pairs of samples (Theil-Sen), which ignores short peaks."""
    pairs = itertools.combinations(enumerate(getattr(sample, field) for sample in series), 2)
    return 60 * statistics.median((last - first) / (end - start) for (start, first), (end, last) in pairs)


def print_slopes(samples):
    print("growth per hour, in each half hour (memory and disk in KiB):")
    for field, (name, series) in itertools.product(Sample._fields, samples.items()):
        slopes = [slope(series[start:start + 30], field) for start in range(0, len(series) - 1, 30)]
        print(f"  {field:12} {name}", *(f"{each:+8.0f}" for each in slopes))


def objections(samples, tried, failed):
    """The reasons why the run does not show level agents. Its first half is left to the caches to fill."""
    found = [f"the step {step} failed {count} of {tried[step]} times" for step, count in failed.items()
             if count > tried[step] / 4]
    if any(len(series) < MINUTES_MIN for series in samples.values()):
        return [*found, f"a verdict needs {MINUTES_MIN} minutes"]
    for (name, series), (field, limit) in itertools.product(samples.items(), LIMITS.items()):
        if (growth := slope(series[len(series) // 2:], field)) > limit:
            found.append(f"{name}: {field} grew by {growth:.0f} an hour in the second half, and the limit is {limit}")
    return found


def check_itself():
    """A cache that fills and a peak pass. A leak of each kind, a short run and a load that failed do not."""
    def count(sample, minutes=120, failures=0):
        return len(objections({"s1": [sample(minute) for minute in range(minutes)]}, {"a": 10}, {"a": failures}))

    def level(minute):
        return Sample(min(minute, 50) * 100 + (9000 if minute == 118 else 0), 20, 5, minute)

    expect([count(level), count(level, minutes=10), count(level, failures=3)], [0, 1, 1])
    expect(count(lambda minute: Sample(minute * 10, minute // 10, minute // 15, 0)), 3)
