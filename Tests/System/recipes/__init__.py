"""The recipes of recover.md, secure.md and upgrade.md, taken from the pages and run beside running tasks.

The machines have other addresses than those of the pages. The suite fails if a page has a block that no part runs and
that is not listed as mere output.
"""
from harness.parts import run_parts

from . import pages, recover, secure, upgrade


def main():
    if left := pages.unclaimed():
        return "\n".join(f"FAILED: no recipe runs {each.place}: {each.text.splitlines()[0]}" for each in left)
    return run_parts(__doc__, secure.PARTS + recover.PARTS + upgrade.PARTS)
