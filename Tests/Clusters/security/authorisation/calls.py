"""Replays authorisation-rpc.tsv: what Nomad 2.0.5 answered on its RPC port, by token and by certificate."""
import collections
import csv
import json
import re

from harness import rpc

# Methods, the columns concerned, and why nomadd answers otherwise.
DIFFERENCES = [
    (r"Node\.UpdateStatus.*00000001", "", "an unknown node must hear so whatever its token, to register again"),
    (r"Alloc\.SignIdentities|ServiceRegistration\.DeleteByID", "peer", "a node acts for itself, not for its pool"),
    (r"Node\.(List|GetAllocs)|Status\.Members|Agent\.|ClientStats\.|NodeMeta\.Read|NodeIdentity\.Get|Search\.",
     "node|peer", "a node may not list the others, or read agents"),
]


def is_refusal(answer):
    return answer.startswith(("Permission denied", "Unknown allocation", "ACL token", "failed to parse signed token"))


def ask(place, row, token, context):
    """The answer in the notation of the corpus."""
    body = row["body"].replace("<node-secret>", place.tokens["node"])
    for name, node in (("<node-spec>", place.record("default")), ("<known-spec>", place.records[place.things["node"]])):
        body = body.replace(name, json.dumps(node))
    try:
        fields = {} if body == "-" else json.loads(place.fill(body))
        rpc.call(place.agent.address, row["rpc"], token, context, **fields)
    except rpc.RPCError as error:
        text = re.sub(r"^RPC Error:: \d+,", "", str(error).partition(": ")[2])
        # nomadd says before these words what the caller lacks.
        text = "Permission denied" if text.endswith(": Permission denied") else text
        return re.sub(r"[0-9a-f]{8}-[-0-9a-f]{27}", "ID", text)[:100]
    place.use_up()
    return "ok"


def replay(place, file, contexts, only, verbose):
    """Asks the columns with certificates if there are `contexts` for them, and otherwise the others."""
    with open(file) as text:
        rows = list(csv.DictReader(text, delimiter="\t", quoting=csv.QUOTE_NONE))
    counts = collections.Counter()
    for row in (row for row in rows if re.search(only, row["rpc"])):
        title = row["rpc"] + row["body"]
        listed = collections.defaultdict(list)
        for column, wanted in list(row.items())[2:]:
            if column.startswith("tls-") != bool(contexts) or wanted == "?":
                continue
            certificate, _, name = column.partition("+") if contexts else ("", "", column)
            found = ask(place, row, place.tokens[name or "none"], contexts.get(certificate))
            if found == wanted:
                verdict = "equal"
            elif found.startswith("rpc: can't find"):
                verdict = "not served"
            elif is_refusal(found) == is_refusal(wanted):
                verdict = "same decision"
            elif any(re.match(calls, title) and re.match(who, column) for calls, who, _ in DIFFERENCES):
                verdict = "known"
            else:
                verdict = "DIFFERENT"
            counts[verdict] += 1
            if verdict == "DIFFERENT" or verbose and verdict != "equal":
                listed[verdict, found, wanted].append(column)
        place.use_up()
        for (verdict, found, wanted), columns in listed.items():
            print(f"{verdict}: {row['rpc']}: {found!r}, not {wanted!r}, for {', '.join(columns)}")
    print(f"{counts.total()} cells: " + ", ".join(f"{count} {verdict}" for verdict, count in counts.most_common()))
    return 1 if counts["DIFFERENT"] or not counts else 0
