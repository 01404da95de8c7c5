"""The recipes of recover.md, secure.md, incidents.md and upgrade.md, taken from the pages and run beside running tasks.

The machines have other addresses than those of the pages. The suite fails if a page has a block that no part runs and
that is not listed as mere output.
"""
from harness import expect, marks

from . import pages, recover, secure, upgrade


@marks.core
def test_every_block_is_claimed():
    expect([f"{each.place}: {each.text.splitlines()[0]}" for each in pages.unclaimed()], [])


@marks.root
@marks.lasts(1)
@marks.each("recipe", secure.PARTS + recover.PARTS + upgrade.PARTS)
def test_recipe(package, recipe):
    recipe()
