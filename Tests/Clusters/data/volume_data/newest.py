"""The volumes' tests with the programs of Debian testing: restic, rsync, xfsprogs, coreutils and util-linux.

They change daily, so this is no part of CI: pytest-3 Tests/Clusters/data/volume_data/newest.py
"""
from harness import marks
from network.private.site import install

from .. import volume_data
from . import capacities


@marks.root
@marks.manual
@marks.peers("testing")
@marks.each("name", ["data", "capacity"])
def test_on_debian_testing(options, name):
    install(options.testing)
    {"data": volume_data.test_volume_data, "capacity": capacities.test_capacity}[name](options)
