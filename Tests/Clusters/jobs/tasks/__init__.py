"""Plain processes and the networks of groups: volumes, name servers, repairs, a shutdown, and the keys of jobs.

Needs root, runc, iptables, systemd and Debian's packages containernetworking-plugins and busybox-static.
"""
from harness import marks

from . import files, keys, networks, roles, server_unit, shutdown
from .site import Site


@marks.root
@marks.each("part", [files, shutdown, server_unit, roles], [(marks.lasts(7), [networks]), (marks.lasts(3), [keys])])
def test_tasks(options, part):
    part.run(Site(options.bin))
