import time

import nomad
import pytest

from tests import common


@pytest.fixture
def nomad_setup():
    return nomad.Nomad(host=common.IP, port=common.NOMAD_PORT, verify=False)


@pytest.fixture
def nomad_setup_with_namespace():
    return nomad.Nomad(host=common.IP, port=common.NOMAD_PORT, verify=False, namespace=common.NOMAD_NAMESPACE)


@pytest.fixture(autouse=True)
def settled():
    """The tests use what earlier ones have submitted, without waiting for it to be placed and started."""
    api = nomad.Nomad(address=f"http://{common.IP}:{common.NOMAD_PORT}")
    for _ in range(50):
        statuses = [one["Status"] for one in api.evaluations] + [one["ClientStatus"] for one in api.allocations]
        if "pending" not in statuses:
            return
        time.sleep(0.05)
