"""What the author of a job and the holder of a node can reach. Each check is named after a security promise.

Needs root, runc, and Debian's packages docker.io and busybox-static.
"""
from harness import in_turn, marks, steps

from . import callers, detours, jobs, locks, neighbours, open_cluster, ports, theft, tokens, unprivileged


@marks.lasts(5)
@marks.engines()
def test_promises(options):
    # Once Docker runs, its firewall drops what one machine sends to another, so the cluster of two comes first.
    for make, checks in ((theft.Joined, theft.STEPS + locks.STEPS), (open_cluster.Open, open_cluster.STEPS),
                         (jobs.Secured, jobs.BY_DEFAULT + neighbours.STEPS + detours.BY_DEFAULT + callers.STEPS),
                         (jobs.Hardened, jobs.HARDENED + ports.HARDENED + detours.HARDENED),
                         (ports.Multihomed, ports.STEPS),
                         (unprivileged.Unprivileged, unprivileged.STEPS), (tokens.Tapped, tokens.STEPS)):
        if chosen := [check for check in checks if steps.is_chosen(check.__name__)]:
            cluster = make(options)
            in_turn(chosen, cluster)
            cluster.stop()


@marks.manual
@marks.root
@marks.peers("nomad")
def test_tokens_at_nomads_clients(options):
    in_turn(tokens.STEPS, tokens.Tapped(options, f"{options.nomad} agent"))
