"""Whose turn it is: the slice that a test belongs to, the order in which tests start, and which run side by side."""
import hashlib

SLICES = 6
# The most tests that run at once if all are heavy, or if one measures. Six heavy ones have starved Docker on two cores.
FEW = 4
# A test of this many minutes must start early, or the run would end with it alone.
LONG_MINUTES = 5
# No test starts that would, by its mark, run for longer than this after the last start.
OVERTIME_MINUTES = 15


def has(item, *marks):
    return any(item.get_closest_marker(mark) for mark in marks)


def is_heavy(item):
    return has(item, "docker", "heavy", "measures")


def minutes(item):
    return item.get_closest_marker("lasts").args[0] if has(item, "lasts") else 1


def in_slice(items, number):
    """The core, and the other tests of the slice `number`, which counts from 1.

    Heavy and light tests have lanes of their own, so each kind is dealt out by itself: the longest test that is left
    goes to the slice that has the fewest minutes.
    """
    chosen = [item for item in items if has(item, "core")]
    rotating = sorted((item for item in items if not has(item, "core")), key=lambda item: (-minutes(item), item.nodeid))
    for kind in (True, False):
        slices = [[] for _ in range(SLICES)]
        for item in rotating:
            if is_heavy(item) == kind:
                min(slices, key=lambda tests: sum(map(minutes, tests))).append(item)
        chosen += slices[number - 1]
    return chosen


def in_order(items, shuffle):
    """First the tests that measure, while lanes are still empty, then the long ones and the core.

    A late run leaves out the last tests, so the text `shuffle` decides the order of the others.
    """
    def rank(item):
        length = minutes(item) if minutes(item) >= LONG_MINUTES else 0
        chance = hashlib.sha256(f"{shuffle} {item.nodeid}".encode()).digest()
        return not has(item, "alone"), not has(item, "measures"), -length, not has(item, "core"), chance

    return sorted(items, key=rank)


def fits(item, running, lanes):
    """Whether the test may start beside those that are running."""
    together = [item, *running]
    if any(has(each, "alone") for each in together):
        return not running
    if any(has(each, "measures") for each in together):
        lanes = min(lanes, FEW)
    return len(together) <= lanes and sum(map(is_heavy, together)) <= FEW


def is_too_late(item, seconds_left):
    """Whether the test is left out, if the last start is that far away."""
    return not has(item, "core") and seconds_left < 60 * max(0, minutes(item) - OVERTIME_MINUTES)
