"""docs/guide/upgrade.md"""
import functools

from harness import Steps, expect
from harness.host import form

from . import pages
from .pages import recipe

block = functools.partial(pages.block, "upgrade.md")

PARTS = Steps()


def upgrade(host, line):
    """Runs the line as a user who needs sudo. A failed check ends it with an error, and installs nothing."""
    starts = host.journal.read_text().count("Log data will stream")
    line.run(host, user="nobody", then="test -e /run/installed")
    expect(host.journal.read_text().count("Log data will stream"), starts + 1)


@PARTS.add
@recipe(checked=block("sudo nomad operator restart-check"), plain=block("sudo apt install"))
def upgrading(checked, plain):
    """A user with sudo upgrades three servers, a client and a single server"""
    cluster = form()
    for server in cluster.servers:
        upgrade(server, checked)
    upgrade(cluster.clients[0], plain)
    cluster.check()

    single = form(1)
    for host in single.clients + single.servers:
        upgrade(host, plain)
    single.check()
    single.clients[0].join(single.servers[0].token("client"))
    single.check()
