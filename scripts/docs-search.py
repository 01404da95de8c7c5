"""Tunes the index of the site's search: docs-search.py SEARCH_JSON.

The generator has no weights for pages. It ranks a heading by how early the word stands in it, so the reference's
heading `logs` would come before a guide's "Read the logs". Three words in front of its headings change that.

Any match in a heading outranks all matches in the text. So the other words that people use for a section, which
docs-search.txt lists, become headings that lead there.

It also finds only sections that have every word of a query, or a longer form of it. So the text of a guide's section
gets those other words too, and the plurals of its heading's words.
"""
import json
import re
import sys
from pathlib import Path

file, table = Path(sys.argv[1]), Path(__file__).with_suffix(".txt")
index = json.loads(file.read_text())
sections = {item["location"]: item for item in index["items"]}
known_words = set(re.findall(r"[a-z]+", " ".join(item["text"] for item in index["items"])))

for location, item in sections.items():
    if location.startswith("docs/reference/"):
        item["title"] = f"From the reference: {item['title']}"
    elif location.startswith("docs/guide/"):
        plurals = {f"{word}s" for word in re.findall(r"[a-z]{4,}", item["title"].lower())}
        item["text"] += " " + " ".join(sorted(plurals & known_words))

for line in table.read_text().splitlines():
    if line.startswith("#"):
        continue
    place, phrases = line.split(maxsplit=1)
    page, mark, anchor = place.partition("#")
    item = sections.get(f"docs/guide/{page}/{mark}{anchor}") or sys.exit(f"{table} names {place}, which does not exist")
    item["text"] += f" {phrases}"
    for phrase in phrases.split("; "):
        index["items"].append({**item, "title": phrase, "text": "", "path": []})
file.write_text(json.dumps(index, separators=(",", ":")))
