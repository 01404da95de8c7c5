"""Makes the copy button of each transcript copy only its commands: docs-copy.py SITE.

A transcript is a block that begins with a prompt, such as `$ `, `laptop$ ` or `host1# `. The theme copies a block's
attribute `data-copy` in place of its text. Other blocks are copied whole.
"""
import html
import re
import subprocess
import sys
from pathlib import Path

# A bare `#` begins a comment.
PROMPT = re.compile(r"(?:\w*\$|\w+#) ")
BLOCK = re.compile(r"(<pre>(?:<span></span>)?<code)([^>]*>)(.*?)(?=</code>)", re.S)


def is_complete(command):
    """The shell knows best whether a quote, a pipe, a loop or a here-document is still open."""
    check = subprocess.run(["bash", "-n"], input=command, text=True, capture_output=True, env={"LC_ALL": "C"})
    return not command.endswith("\\") and not re.search("end.of.file|unexpected EOF", check.stderr)


def commands(transcript):
    """The commands without their prompts. Raises `ValueError` if the last one does not end."""
    found, is_open = [], False
    for line in transcript.splitlines():
        if is_open:
            found[-1] += "\n" + line
        elif prompt := PROMPT.match(line):
            found.append(line[prompt.end():])
        else:
            continue
        is_open = not is_complete(found[-1])
    if is_open:
        raise ValueError(f"this command does not end: {found[-1]}")
    return "\n".join(found)


def marked(block):
    text = html.unescape(re.sub("<[^>]*>", "", block[3]))
    if not PROMPT.match(text):
        return block[0]
    return f'{block[1]} data-copy="{html.escape(commands(text))}"{block[2]}{block[3]}'


for page in Path(sys.argv[1]).rglob("*.html"):
    try:
        page.write_text(BLOCK.sub(marked, page.read_text()))
    except ValueError as error:
        sys.exit(f"{page}: {error}")
