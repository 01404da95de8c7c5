"""Where nomadd answers otherwise than Nomad 2.0.5, and why."""
import re

# Calls, the columns concerned, and the reason.
DIFFERENCES = [
    (r"\w+ /v1/volumes/(external|snapshot)", "", "no external lists and no snapshots: 501 for everybody"),
    ("DELETE /v1/volume/csi/v/detach", "node|peer|stranger", "a node may release only its own claims"),
    ("(PUT /v1/acl/token/onetime|GET /v1/acl/role)", "none|node-jwt|workload", "refused with 403, not with 500"),
    (r"\w+ /v1/(agent/|client/(stats|metadata|identity)|nodes|node/.*/allocations|search|event/)",
     "node|peer|stranger", "a node may not list the others, or read agents"),
    ("GET /v1/job/<job>/allocations", "node(-jwt)?$", "a node staggers the restarts of the jobs that it runs"),
    ("PUT /v1/node/<node>/drain", "node(-jwt)?$", "a node may start its drain, but not make itself eligible"),
]


def reason(call, column):
    return next((why for calls, columns, why in DIFFERENCES if re.match(calls, call) and re.match(columns, column)), "")


def intended(row, column, answer):
    """Nomad has several ways to refuse, some with status 200. nomadd always says 403."""
    route = row["route"]
    if route.startswith("/v1/agent/join"):
        return answer if column in ("management", "agent-write") else "403"
    if column in ("garbled", "expired") and row["unknown"] == "403" or answer.endswith("Permission denied"):
        return "403"
    return "403" if answer == "200" and route.startswith(("/v1/event/stream", "/v1/agent/monitor")) else answer
