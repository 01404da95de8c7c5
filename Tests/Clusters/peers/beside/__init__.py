"""Runs jobs on nomadd and HashiCorp's Nomad together.

It prints one line per check. Each agent has a virtual host of its own, so that it is not trusted for being local.
`--peer nomad=PATH` tries another version, from 1.1 on.
"""
from harness import Authority, expect, marks

from . import access, access_answers, change_over, clients, connect, forming, mixed
from .hosts import Site

PARTS = {
    "mixed": mixed.run, "their-clients": clients.theirs, "our-clients": clients.ours,
    "change-over": change_over.run, "change-over-snapshots": change_over.with_snapshots,
    "acl-answers": access_answers.run, "acl-regions": access.regions,
    "acl-change-over": access.run, "acl-change-over-snapshots": access.with_snapshots,
}
AUTOMATIC = ["mixed", "their-clients", "our-clients", "change-over"]

pytestmark = [marks.root, marks.peers("nomad"), marks.lasts(2)]


def play(site):
    PARTS[site.part](site)
    print(f"{site.part}: {sum(site.results)} of {len(site.results)} checks pass with {site.version_text}")
    expect(all(site.results), True)


@marks.each("part", AUTOMATIC, [(marks.manual, sorted(PARTS.keys() - {*AUTOMATIC}))])
def test_beside(options, part):
    play(Site(part, options.nomad, options.nomadd))


def test_forming(options):
    site = Site("forming", options.nomad, options.nomadd)
    forming.run(site)
    expect(all(site.results), True)


@marks.peers("consul")
def test_connect_change_over(options):
    site = Site("connect", options.nomad, options.nomadd)
    connect.run(site, options.consul)
    expect(all(site.results), True)


@marks.manual
@marks.each("part", PARTS)
def test_secure(options, part):
    """With ACLs, and TLS on RPC. This needs Nomad 1.11."""
    site = Site(part, options.nomad, options.nomadd)
    site.authority = Authority([options.nomad], "authority")
    if not part.startswith(("acl-", "mixed")):
        access.enable(site)
        site.prepare = access.bootstrap
    play(site)
