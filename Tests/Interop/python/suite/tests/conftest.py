import time

import nomad
import pytest

from tests import common


@pytest.fixture
def nomad_setup():
    return nomad.Nomad(host=common.IP, port=common.NOMAD_PORT, verify=False, token=common.NOMAD_TOKEN)


@pytest.fixture
def nomad_setup_with_namespace():
    return nomad.Nomad(
        host=common.IP, port=common.NOMAD_PORT, verify=False, token=common.NOMAD_TOKEN, namespace=common.NOMAD_NAMESPACE
    )


@pytest.fixture(autouse=True)
def settled(request):
    """The tests use what earlier ones have submitted, without waiting for it to be placed and started."""
    # With ACLs, this test comes first and makes the token of all others.
    if request.node.name == "test_create_bootstrap":
        return
    api = nomad.Nomad(address=f"http://{common.IP}:{common.NOMAD_PORT}", token=common.NOMAD_TOKEN)
    for _ in range(50):
        statuses = [one["Status"] for one in api.evaluations] + [one["ClientStatus"] for one in api.allocations]
        if "pending" not in statuses and any(one["Status"] == "ready" for one in api.nodes):
            return
        time.sleep(0.05)
