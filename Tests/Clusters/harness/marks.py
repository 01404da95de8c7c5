"""The markers of pytest.ini, and parameters that have them."""
import pytest

from .peers import ENGINES
from .sandbox import FULL

docker, lasts, manual, nightly = pytest.mark.docker, pytest.mark.lasts, pytest.mark.manual, pytest.mark.nightly
peers, root, rounds = pytest.mark.peers, pytest.mark.root, pytest.mark.rounds
# For a test that also compares with Nomad if `options.nomad` is there.
nomad_at_night = peers(*["nomad"] * FULL)


def each(name, plain, marked=()):
    """Runs a test for each value of its parameter `name`. `marked` is pairs of marks and further values."""
    further = [pytest.param(value, marks=marks) for marks, values in marked for value in values]
    return pytest.mark.parametrize(name, [*plain, *further])


def engines(*plain, at_night=ENGINES):
    """Runs a test on these container engines, and with FULL=1 on those `at_night` too."""
    return pytest.mark.parametrize("engine", [
        pytest.param(name, marks=[docker, peers(name), *[nightly] * (name not in plain)])
        for name in ENGINES if name in (*plain, *at_night)])
