"""What every system test needs: a sandbox, agents in it, and ways to wait and to compare."""
from . import rpc, sandbox
from .agent import Agent, Refusal, fetch, request
from .certificates import Authority
from .cluster import Cluster
from .expectations import Failure, eventually, expect, expect_in, wait
from .sandbox import processes, shell
from .steps import Steps, applies_if, in_turn, passed, reported, side_by_side, skip_unless

__all__ = [
    "Agent", "Authority", "Cluster", "Failure", "Refusal", "Steps", "applies_if", "eventually", "expect", "expect_in",
    "fetch", "in_turn", "passed", "processes", "reported", "request", "rpc", "sandbox", "shell", "side_by_side",
    "skip_unless", "wait",
]
