"""What every system test needs: a sandbox, agents in it, and ways to wait and to compare."""
from . import rpc, sandbox
from .agent import Agent, Refusal, fetch, request
from .certificates import Authority
from .cluster import Cluster
from .expectations import Failure, eventually, expect, expect_in, wait
from .sandbox import processes, shell

__all__ = [
    "Agent", "Authority", "Cluster", "Failure", "Refusal", "eventually", "expect", "expect_in", "fetch", "processes",
    "request", "rpc", "sandbox", "shell", "wait",
]
