"""`nomad ingress` on two hosts, with the real Traefik, lego and Pebble."""
from harness import expect, marks, reported

from . import field, steps, traffic
from .site import Site

pytestmark = [marks.docker, marks.peers("traefik", "lego"), marks.lasts(4)]


def play(options, *chosen):
    """Runs the steps in a new cluster, and compares after each how many orders the CA has received."""
    site = Site(options.traefik)
    orders = 0
    for step in chosen:
        with reported(step.__name__):
            orders += step(site)
            expect(site.pebble.orders, orders)


@marks.lasts(7)
def test_faults(package, options):
    """A renewal, a server outage and the loss of the issuer's host cost no request and no second order."""
    play(options, steps.setup, steps.first_names, traffic.errors, steps.renewal, steps.outage,
         traffic.recovery, steps.lost_host, traffic.missing_proxy)


def test_tenants(package, options):
    """Bad names, tags and certificates are explained and disturb no other name; requests follow health."""
    play(options, steps.setup, steps.first_names, steps.bad_input, steps.health, steps.refused_run, steps.copied_job,
         field.copies)


def test_traffic_page(package, options):
    """The web UI shows names, requests and errors. With --output, its pages are saved there."""
    play(options, steps.setup, steps.first_names, traffic.errors, traffic.pages(options.output))


def test_field(package, options):
    """Behind another proxy, with a slow visitor, with a firewall between the hosts, and through an update."""
    play(options, field.behind_proxy, field.copies, field.firewall_and_upload, field.update)


def test_changes(package, options):
    """init can be repeated: after an interruption, with a taken port, for DNS challenges and with a changed job."""
    play(options, steps.troubled_setup, steps.dns_challenge, steps.moved_issuer, steps.changed_job,
         steps.stalled_issuer, steps.stopped_job)
