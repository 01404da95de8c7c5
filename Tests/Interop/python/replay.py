"""Replays requests recorded from Nomad against an empty cluster, and says which answers differ.

usage: replay.py RECORDING SERVER CLIENT1 CLIENT2

The clients are c1 (class compute, meta rack=r1) and c2 (class edge, rack=r2), with raw_exec. An answer agrees if the
status is the same and an error has the same text; JSON must have the same members with the same types, and a list that
is the whole answer the same length. Values are not compared: IDs, times and placements differ from run to run.
"""
import gzip
import http.client
import json
import re
import sys
import time

# The lines after it need a second region or ACLs.
LAST = 1542
# Maps whose keys depend on the machine or on chance.
FREE = {"Attributes", "Drivers", "Pids", "Details", "ClassEligibility", "Scores", "Labels", "Links", "Meta", "HostVolumes"}
PLACEHOLDER = re.compile(r"\{(node|alloc|eval|deployment|policy|uuid):([^{}#|]*)(?:#(\d+))?(?:\|(\d+))?\}")
LISTS = {
    "node": ("nodes", lambda one: one["Name"]),
    "alloc": ("allocations", lambda one: one["Name"]),
    "eval": ("evaluations", lambda one: one["JobID"]),
    "deployment": ("deployments", lambda one: one["JobID"]),
    "policy": ("scaling/policies", lambda one: one["Target"]["Job"]),
}
hosts = dict(zip([None, "client c1", "client c2"], sys.argv[2:]))
known = {}


def ask(path, method="GET", body=None, headers=None, to=None):
    connection = http.client.HTTPConnection(hosts[to], 4646, timeout=4)
    try:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        data = response.read1() if re.search("follow=true|/stream|/monitor", path) else response.read()
    except (OSError, ValueError, http.client.HTTPException) as error:
        return 0, {}, str(error)
    finally:
        connection.close()
    if data and response.headers["Content-Encoding"] == "gzip":
        data = gzip.decompress(data)
    try:
        return response.status, response.headers, json.loads(data)
    except ValueError:
        return response.status, response.headers, data.decode(errors="replace")


def identifier(match):
    kind, name, number, length = match.groups()
    if match[0] == "{uuid:56}":  # The recording does not name this allocation.
        kind, name = "alloc", "logger.g[0]"
    key = (kind, name, number)
    if key not in known and kind in LISTS:
        path, name_of = LISTS[kind]
        found = sorted((one["CreateIndex"], one["ID"]) for one in ask("/v1/" + path)[2] if name_of(one) == name)
        if found:
            known[key] = found[min(int(number or 1), len(found)) - 1][1]
    return known.get(key, "00000000-0000-0000-0000-000000000001")[: int(length or 36)]


def child(match):
    children = sorted((job["CreateIndex"], job["ID"]) for job in ask(f"/v1/jobs?prefix={match[1]}/")[2])
    return children[min(int(match[2]), len(children)) - 1][1] if children else match[0]


def filled(text):
    return re.sub(r"(\w+)(?:/|%2F)(?:dispatch|periodic)-#(\d+)", child, PLACEHOLDER.sub(identifier, text))


def differences(wanted, got, place=""):
    if isinstance(wanted, dict) and isinstance(got, dict):
        if place.split(".")[-1] in FREE:
            return []
        found = [f"{place}.{name} is missing" for name in wanted if name not in got]
        found += [f"{place}.{name} is extra" for name in got if name not in wanted]
        for name in wanted.keys() & got.keys():
            found += differences(wanted[name], got[name], f"{place}.{name}")
        return found
    if isinstance(wanted, list) and isinstance(got, list):
        found = [f"{len(got)} entries, not {len(wanted)}"] if not place and len(got) != len(wanted) else []
        for one in wanted:
            found += min((differences(one, other, place + "[]") for other in got), key=len, default=[])
        return found
    kinds = [type(value).__name__.replace("float", "int") for value in (got, wanted)]
    return [] if kinds[0] == kinds[1] else [f"{place} is {kinds[0]}, not {kinds[1]}"]


def compare(line, status, got):
    source = lines[line["same_as"] - 1] if "same_as" in line else line
    wanted = source.get("answer", "")
    if status != line["status"]:
        return [f"status {status} {str(got)[:120]!r}, not {line['status']} {str(wanted)[:200]!r}"]
    if "ids" in source:
        return differences([None] * len(source["ids"]), [None] * len(got))
    if status == 409 and isinstance(got, dict):
        wanted = json.loads(wanted)
    if not isinstance(wanted, str):
        return differences(wanted, got)
    masked = [re.sub(r"[0-9a-f-]{36}|\d+", "N", text) for text in (filled(wanted), str(got))]
    return [] if status < 400 or masked[0] == masked[1] else [f"text {str(got)[:200]!r}, not {wanted[:250]!r}"]


def wait(path, member, value, count):
    for _ in range(100):
        if sum(one[member] == value for one in ask(path)[2]) >= count:
            return
        time.sleep(0.2)
    print("gave up waiting for", path, value, file=sys.stderr)


with open(sys.argv[1]) as recording:
    lines = [json.loads(text) for text in recording][:LAST]
# The only container becomes a plain process, so that no Docker engine is needed.
lines[18]["body"]["Job"]["TaskGroups"][0]["Tasks"][0].update(
    Driver="raw_exec", Config={"command": "busybox", "args": ["httpd", "-f", "-p", "${NOMAD_PORT_http}", "-h", "local"]}
)
asked = agreed = 0
token = ""
for line in lines:
    if "wait" in line:
        wait(**line["wait"])
        continue
    path = filled(line["path"]).replace("{next}", token).replace(" ", "%20")
    if "{index}" in path:
        path = path.replace("{index}", ask(path.split("?")[0])[1].get("X-Nomad-Index", "0"))
    body = filled(json.dumps(line["body"]) if "body" in line else line.get("body_text", "")).encode()
    status, headers, got = ask(path, line["method"], body, line.get("request_headers"), line.get("to"))
    if path == "/v1/system/gc":
        time.sleep(1)
    if "lock-acquire" in path and status == line["status"] == 200:
        for match in PLACEHOLDER.finditer(line["answer"]["Lock"]["ID"]):
            known[match.groups()[:3]] = got["Lock"]["ID"]
    token = headers.get("X-Nomad-NextToken", "")
    found = sorted(set(compare(line, status, got)))
    asked += 1
    agreed += not found
    if found:
        print(line["n"], line["method"] + " " + line["path"], *found, sep="\t", flush=True)
print(f"{agreed} of {asked} agree")
