"""Access that people can use: the audit log on every way in, refusals that name the right, and invitations.

With `--nomad`, a Nomad server and a Nomad client also pass requests on to nomadd.
"""
import argparse
import os

from harness import sandbox

from . import audit, beside, invitations, rights


def main():
    parser = argparse.ArgumentParser(prog="access", description=__doc__)
    parser.add_argument("--bin", default=".build/dist", help="directory of nomadd and nomad")
    parser.add_argument("--nomad", help="HashiCorp's program")
    parser.add_argument("--only", choices=["rights", "audit", "invitations", "beside"])
    options = parser.parse_args()
    programs = os.path.abspath(options.bin)
    sandbox.enter()
    for name, checks in (("rights", rights.CHECKS), ("audit", audit.CHECKS), ("invitations", invitations.CHECKS)):
        for check in checks if options.only in (None, name) else []:
            check(programs)
    if options.nomad and options.only in (None, "beside"):
        beside.check(programs, options.nomad)
    return 0
