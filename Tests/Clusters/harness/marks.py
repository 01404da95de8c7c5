"""The markers of pytest.ini, and parameters that have them."""
import pytest

from .peers import ENGINES

core, heavy, measures = pytest.mark.core, pytest.mark.heavy, pytest.mark.measures
alone, docker, lasts, manual = pytest.mark.alone, pytest.mark.docker, pytest.mark.lasts, pytest.mark.manual
peers, root, rounds = pytest.mark.peers, pytest.mark.root, pytest.mark.rounds


def each(name, plain, marked=()):
    """Runs a test for each value of its parameter `name`. `marked` is pairs of marks and further values."""
    further = [pytest.param(value, marks=marks) for marks, values in marked for value in values]
    return pytest.mark.parametrize(name, [*plain, *further])


def engines(*names):
    """Runs a test on these container engines, by default on all."""
    return each("engine", [], [([docker, peers(name)], [name]) for name in names or ENGINES])
