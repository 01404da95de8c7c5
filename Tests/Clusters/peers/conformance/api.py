"""Replays Nomad's recorded HTTP responses and events against nomadd, and reports differences.

Fails on a difference that api_known.py does not list.
"""
import json
import re

from harness import expect, marks, sandbox

from . import api_events, api_http, api_known
from .api_cluster import ReplayCluster

REPLAYS = {"http": (api_http, api_known.HTTP), "events": (api_events, api_known.EVENTS)}


def report(name, results, known):
    """Prints (case, title, differences) grouped by reason, and returns whether every difference has one."""
    print(f"{name}: {sum(not found for _, _, found in results)} of {len(results)} agree")
    unknown = "NOT KNOWN"
    groups = {}
    for case, title, found in results:
        for text in found:
            reasons = (reason for cases, pattern, reason in known if case in cases and re.search(pattern, text))
            groups.setdefault(next(reasons, unknown), {}).setdefault(title, []).append(text)
    for reason, cases in groups.items():
        print(f"  {len(cases)}: {reason}")
        for title, found in cases.items():
            print(f"      {title}: {'; '.join(found)}", flush=True)
    return unknown not in groups


@marks.manual
@marks.each("kind", REPLAYS)
def test_replay(options, corpus, kind):
    replay, known = REPLAYS[kind]
    lines = [json.loads(text) for text in (corpus / f"{kind}.jsonl").open()]
    expect(report(f"{kind}.jsonl", replay.run(lines, ReplayCluster(options.nomadd, sandbox.HOME)), known), True)
