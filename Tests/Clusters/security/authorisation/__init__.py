"""Who may call what over HTTP: every row of the route table, or what Nomad 2.0.5 answered.

A cell of the recordings is one call with one token. It is `equal` if status and body (in short) are the recorded ones,
and has the `same decision` if both refuse or both let the caller in. Any other cell fails the run, unless known.py
gives its reason. --only selects routes, and --details also lists the cells that differ only in their text.
"""
import collections
import csv
import re

from harness import Agent, Authority, Failure, expect, marks, wait

from . import calls, known, table, world


def shorten(status, data, is_stream):
    """An answer in the notation of the corpus."""
    text = data.decode(errors="replace").strip()
    # nomadd says before these words what the caller lacks.
    if status == 403 and text.endswith("Permission denied"):
        return "403"
    if status == 200 and text not in ("", "[]", "null", "true", "Permission denied", "No path to node"):
        return "200 " + ("stream" if is_stream else {"[": "[..]", "{": "{..}"}.get(text[0], "text"))
    for pattern, word in ((r"[0-9a-f]{8}-[-0-9a-f]{27}", "ID"), (r"auth-x\d+", "NAME"), (r"\d+", "#"), (r"\s+", " ")):
        text = re.sub(pattern, word, text)
    return f"{status} {text[:100]}".strip()


def ask(place, row, token):
    is_stream = "200 stream" in row.values()
    path, body = place.fill(row["route"]), None if row["body"] == "-" else place.fill(row["body"])
    try:
        status, _, data = place.agent.request(
            path, body, row["method"], {"X-Nomad-Token": token}, is_stream=is_stream, timeout=3 if is_stream else 30)
    except Failure:
        if not is_stream:
            raise
        # Nomad refuses some streams by saying nothing.
        return "200"
    if status < 300 and row["method"] != "GET":
        place.use_up()
    return shorten(status, data, is_stream)


def singles(row):
    """The answers of the column `single` that differ from those of `nothing`, by capability."""
    if row["single"] in ("none", "-", "?"):
        return {}
    answer, _, names = row["single"].rpartition(": ")
    return dict.fromkeys(names.split(), answer)


def cells(row, capabilities):
    """The name of each token, and its recorded answer."""
    columns = list(row.items())[3:-1]
    if row["single"] not in ("-", "?"):
        columns += [(f"single {each}", singles(row).get(each, row["nothing"])) for each in capabilities]
    return [(column, known.intended(row, column, answer)) for column, answer in columns if answer != "?"]


def is_refusal(answer):
    return answer.startswith(("403", "500 Unknown allocation")) or answer in ("200 []", "200 null")


def start(options, capabilities, settings="", context=None):
    agent = Agent([options.nomadd], "server", "127.0.0.1", world.SETTINGS + settings).start()
    wait("a leader with a root key", lambda: agent.request("/.well-known/jwks.json")[2].count(b"kid"))
    return world.World(agent, capabilities, context)


@marks.manual
def test_recorded_routes(options, corpus):
    with open(corpus / "authorisation.tsv") as file:
        rows = list(csv.DictReader(file, delimiter="\t", quoting=csv.QUOTE_NONE))
    capabilities = sorted({each for row in rows for each in singles(row)})
    place = start(options, capabilities)
    counts = collections.Counter()
    for row in (row for row in rows if re.search(options.only, row["route"])):
        title = f"{row['method']} {row['route']}"
        listed = collections.defaultdict(list)
        for column, wanted in cells(row, capabilities):
            found = ask(place, row, place.tokens[column])
            if found == wanted:
                verdict = "equal"
            elif known.reason(title, column):
                verdict = "known"
            else:
                verdict = "same decision" if is_refusal(found) == is_refusal(wanted) else "DIFFERENT"
            counts[verdict] += 1
            if verdict == "DIFFERENT" or options.details and verdict != "equal":
                listed[verdict, found, wanted].append(column)
        place.use_up()
        for (verdict, found, wanted), columns in listed.items():
            names = ", ".join(columns[:4]) + (f" and {len(columns) - 4} more" if len(columns) > 4 else "")
            print(f"{verdict}: {title}: {found!r}, not {wanted!r}, for {names}")
    print(f"{counts.total()} cells: " + ", ".join(f"{count} {verdict}" for verdict, count in counts.most_common()))
    expect((counts["DIFFERENT"], bool(counts)), (0, True))


@marks.manual
@marks.each("transport", ["plain", "tls"])
def test_recorded_calls(options, corpus, transport):
    settings, contexts = "", {}
    if transport == "tls":
        authority = Authority([options.cli], "authority")
        roles = {"tls-client": ["client"], "tls-server": ["server"], "tls-foreign": ["server", "other"]}
        contexts = {column: authority.issue(*role).context() for column, role in roles.items()}
        settings = authority.issue("server").block(http=False, verify_https_client=False)
    place = start(options, [], settings, contexts.get("tls-client"))
    expect(calls.replay(place, corpus / "authorisation-rpc.tsv", contexts, options.only, options.details), 0)


@marks.core
def test_route_table(options):
    place = start(options, [])
    client = Agent([options.nomadd], "client", "127.0.0.2", world.CLIENT).start()
    wait("the client", lambda: client.request("/v1/status/leader")[0] == 200)
    expect(table.check(place, client), 0)
