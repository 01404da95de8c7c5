"""The web page in Chromium, against real agents: each flow, with and without ACLs, without a leader, and at size.

--only selects among `PARTS`. With --output, every page is saved there in both themes and at 390 px.
"""
import os

from harness import Failure, marks, reported, sandbox
from harness.steps import is_chosen

from . import access, exposure, flows, size, steps
from .browser import Browser
from .cluster import PageCluster

PARTS = {"flows": flows.CHECKS, "access": access.CHECKS, "exposure": exposure.CHECKS, "size": size.CHECKS,
         "steps": steps.CHECKS}


def perform(check, browser, cluster, folder, provoked_before):
    """Returns the pattern of the failed requests that the check provokes. Their answers may arrive in the next one."""
    try:
        provoked = check(browser, cluster, folder) or r"$^"
        browser.expect_quiet(f"{provoked}|{provoked_before}")
    except Failure as failure:
        browser.picture(f"{sandbox.HOME}/failure.png")
        raise Failure(f"{check.__doc__}: {failure}") from failure
    return provoked


def start(options):
    os.environ["TMPDIR"] = sandbox.HOME
    # As root, Chromium raises its own priority. In a session of its own that does not starve the tests beside it.
    os.setsid()
    exposure.add_public_address()
    return Browser(), PageCluster(options.nomadd)


@marks.heavy
@marks.lasts(6)
def test_page(options):
    if options.output:
        os.makedirs(options.output, exist_ok=True)
    browser, cluster = start(options)
    provoked = r"$^"
    for part in filter(is_chosen, PARTS):
        for check in PARTS[part]:
            with reported(f"{part} {check.__name__}"):
                provoked = perform(check, browser, cluster, options.output, provoked)
        browser.driver.get("about:blank")
        cluster.kill()


@marks.manual
@marks.peers("nomad")
def test_beside_nomad(options):
    """Measures beside Nomad's page, and uses that on nomadd."""
    size.beside_nomad(*start(options), options.nomad)
