"""Tries every row of the route table, as docs/reference/api.md shows it, at a server and at a client agent.

Each is asked with no token, with an unknown one, with all capabilities but those that the row needs, and with each
smallest set that it names.
"""
import collections
import contextlib
import re

from harness import Failure, sandbox
from harness.websocket import Closed, WebSocket

from .world import rules

IN_NAMESPACE = """list-jobs parse-job read-job submit-job dispatch-job read-logs read-fs alloc-exec alloc-node-exec
    alloc-lifecycle sentinel-override csi-register-plugin csi-write-volume csi-read-volume csi-list-volume
    csi-mount-volume list-scaling-policies read-scaling-policy read-job-scaling scale-job submit-recommendation
    host-volume-create host-volume-register host-volume-read host-volume-write host-volume-delete register-job
    revert-job deregister-job purge-job evaluate-job plan-job tag-job-version stable-job fail-deployment
    pause-deployment promote-deployment unblock-deployment cancel-deployment set-alloc-health-deployment gc-allocation
    pause-allocation force-periodic-job delete-service-registration""".split()
VARIABLES = ["var:list", "var:read", "var:write", "var:destroy"]
OPERATIONS = ["operator:snapshot-save", "operator:keyring-read", "operator:keyring-rotate", "operator:keyring-delete"]
# What a level includes.
INCLUDED = {
    "node:write": ["node:read"], "agent:write": ["agent:read"], "plugin:read": ["plugin:list"],
    "operator:read": ["operator:keyring-read"], "operator:write": ["operator:read", *OPERATIONS],
    "host-volume-create": ["host-volume-read"], "host-volume-register": ["host-volume-create", "host-volume-read"],
    "host-volume-write": ["host-volume-" + each for each in ("register", "create", "delete", "read")],
}
ALL = {*IN_NAMESPACE, *VARIABLES, *INCLUDED, *sum(INCLUDED.values(), []), "pool:read", "pool:write", "pool:delete"}
# The thing that a path is about, by how it begins.
THINGS = {
    "usage/job": "<+job>", "usage/node": "<node>",
    "job": "<+job>", "allocation": "<+alloc>", "client": "<alloc>", "evaluation": "<eval>", "node/pool": "<+pool>",
    "deployment": "<+deployment>", "scaling": "<scaling>", "service": "<+service>", "var": "<+var>", "node": "<+node>",
    "namespace": "default", "acl/token": "<+token>", "acl/policy": "<+policy>", "acl/role": "<+role>",
    "acl/auth-method": "<+method>", "acl/binding-rule": "<+rule>", "logs": "<+job>", "": "<eval>",
}
# Rows that refuse more, or less, than their permission says.
EXCEPTIONS = {
    # The task has no isolation.
    **dict.fromkeys(("/v1/job/*id/action", "/v1/client/allocation/:id/exec"), "alloc-exec and alloc-node-exec"),
    # That opens the socket. The right to each log is checked by its client, which the suite `overview` tries.
    "/v1/logs/*id": "read-job",
    # The list is filtered; only the client that has the disk answers; the body has no valid secret.
    **dict.fromkeys(("/v1/vars", "/v1/client/allocation/:id/snapshot", "/v1/acl/token/onetime/exchange"), "none;"),
}
# The keys to send to the routes that refuse unknown ones, which they do before the token is checked.
STRICT_BODIES = {
    "acl/token": ["AccessorID"], "acl/policy": ["Name"], "acl/role": ["ID"], "acl/auth-method": ["Name"],
    "acl/binding-rule": ["ID"], "acl/identity": [], "volume": [], "operator/reboot": [],
}
PAGE_SOCKETS = ("/v1/overview/live", "/v1/logs/*id")
Row = collections.namedtuple("Row", "verb path needs answerer")


def rows():
    text = (sandbox.ROOT / "docs/reference/api.md").read_text()
    found = re.findall(r"^\| (.*) `(/.*?)` \|.*\| (.*?)(?: †)? \| (.*) \|$", text, re.MULTILINE)
    found = [Row("GET" if verbs == "any verb" else verbs.split(",")[0], *rest) for verbs, *rest in found]
    return sorted(found, key=lambda row: row.path == "/v1/agent/leave")


def sufficient(needs):
    """The smallest sets of capabilities that a row names."""
    if needs == "by the variable's path":
        return [VARIABLES]
    if needs == "any capability in the namespace":
        return [[each] for each in IN_NAMESPACE]
    choices = [choice.split(" and ") for choice in re.split(",? or ", needs.replace("node_pool", "pool"))]
    return [choice for choice in choices if ALL.issuperset(choice)]


def token_for(place, capabilities):
    name = " ".join(sorted(capabilities))
    if name not in place.tokens:
        policies = [place.policy(rules(each), "only-" + re.sub(r"\W", "-", each)) for each in capabilities]
        place.tokens[name] = place.put("acl/token", Type="client", Policies=policies)["SecretID"]
    return place.tokens[name]


def cases(place, row):
    """The name and secret of each token, and whether it must be refused."""
    yield "an unknown token", place.tokens["unknown"], row.needs != "none"
    if row.needs.startswith("none"):
        return
    choices = sufficient(row.needs)
    if not choices and row.needs != "management":
        raise Failure(f"{row.path}: cannot read {row.needs!r}")
    yield "no token", "", True
    needed = set(sum(choices, []))
    others = {each for each in ALL - needed if needed.isdisjoint(INCLUDED.get(each, []))}
    yield "all others", token_for(place, others), True
    for choice in choices:
        for part in choice if " and " in row.needs and len(choice) > 1 else []:
            yield f"only {part}", token_for(place, [part]), True
    for choice in choices:
        yield " and ".join(choice), token_for(place, choice), False
    if not choices:
        yield "management", place.tokens["management"], False


def refuses_page(agent, target, token):
    """The page's sockets take the token in their first message, and refuse by their close code."""
    with contextlib.closing(WebSocket(agent.address, target)) as socket:
        socket.send({"version": 1, "auth_token": token})
        try:
            while socket.receive()["Type"] in ("hello", "alive"):
                pass
        except Closed as end:
            return end.code == 1008
    return False


def is_refused(place, agent, row, token):
    thing = place.fill(next(thing for start, thing in THINGS.items() if row.path[4:].startswith(start)))
    path, _, query = row.path.partition("?")
    query += "=erase" if query == "removal" else ""
    query += "&task=t&path=/a&offset=0&version=0&allocID=<alloc>&action=a" + ("&type=stdout" if "/fs/" in path else "")
    query += "&node=<node>" if path.startswith("/v1/volume/csi/") else ""
    query += "&name=<alloc>.former-1" if path.endswith("/former-copy") else ""
    query += "&id=none" if "/raft/" in path and not query.startswith("address") else ""
    query += "&node_id=<node>" if path.startswith("/v1/client/") and agent is place.agent else ""
    body = dict.fromkeys(("JobID", "DeploymentID", "Name", "ID", "AccessorID"), thing)
    body |= {"Job": place.specification(thing), "Items": {"a": "b"}, "EvalIDs": [thing], "Meta": {"a": "b"}}
    for start, keys in STRICT_BODIES.items():
        if path.startswith(f"/v1/{start}"):
            body = dict.fromkeys(keys, thing)
    headers = {"X-Nomad-Token": token}
    target = re.sub(r"[:*]\w+", thing, path) + "?" + place.fill(query)
    if row.path in PAGE_SOCKETS:
        return refuses_page(agent, target, token)
    if "WebSocket" in row.answerer:
        return "Permission denied" in agent.converse(target, [], headers)
    status, _, data = agent.request(target, None if row.verb == "GET" else body, row.verb, headers, is_stream=True)
    if status < 300 and row.verb != "GET":
        place.use_up()
    return status == 403 or data.startswith((b"Unknown allocation", b"rpc error: Unknown allocation"))


def check(place, client):
    """Returns the number of wrong answers."""
    count, wrong = 0, 0
    for row in rows():
        row = row._replace(needs=EXCEPTIONS.get(row.path, row.needs))
        for agent, other in ((client, "this server"), (place.agent, "this client")):
            if row.answerer == other or row.path.endswith(":id/snapshot") and agent is place.agent:
                continue
            for name, token, must_refuse in cases(place, row):
                count += 1
                if is_refused(place, agent, row, token) != must_refuse:
                    wrong += 1
                    print(f"{agent.name}: {row.verb} {row.path} {'admits' if must_refuse else 'refuses'} {name}")
            place.use_up()
    print(f"{len(rows())} rows of the route table: {count} requests, {wrong} wrong")
    return wrong
