"""Access that people can use: the audit log on every way in, refusals that name the right, and invitations."""
from harness import marks

from . import audit, beside, invitations, rights


@marks.each("check", rights.CHECKS + audit.CHECKS + invitations.CHECKS)
def test_access(options, check):
    check(options.bin)


@marks.manual
@marks.peers("nomad")
def test_requests_that_nomad_passes_on(options):
    beside.check(options.bin, options.nomad)
