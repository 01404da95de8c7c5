"""Replays Nomad's recorded HTTP responses and events against nomadd, and reports differences.

Starts its own agents in private network and process namespaces, so that nothing outlives it. Fails on a difference
that api_known.py does not list. Needs unshare, ip and busybox.
"""
import argparse
import json
import os
import re

from harness import sandbox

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


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corpus", help="the directory with http.jsonl and events.jsonl")
    parser.add_argument("--bin", default=".build/dist", help="the directory with nomadd")
    parser.add_argument("--only", choices=REPLAYS)
    options = parser.parse_args()
    program = os.path.abspath(os.path.join(options.bin, "nomadd"))
    if not os.access(program, os.X_OK):
        parser.error(f"there is no {program}; build it, or pass its directory with --bin")
    if sandbox.HOME:
        replay, known = REPLAYS[options.only]
        name = options.only + ".jsonl"
        with open(os.path.join(options.corpus, name)) as recording:
            lines = [json.loads(text) for text in recording]
        return not report(name, replay.run(lines, ReplayCluster(program, sandbox.HOME)), known)
    return any([sandbox.run("--only", name) for name in ([options.only] if options.only else REPLAYS)])
