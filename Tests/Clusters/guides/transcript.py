"""Runs the commands of docs/guide/jobs.md on a fresh agent and prints their transcripts.

Fails if an exit code or an outcome is not the one that the document shows. --write-docs writes them into it.
"""
import os
import pathlib
import re
import signal
import subprocess
import tempfile

import with_agent
from harness import expect, marks
from harness.sandbox import ROOT

DOCUMENT = ROOT / "docs/guide/jobs.md"
BLOCK = re.compile(r"(?<=```console\n)\$ nomad (.*)\n((?s:.*?))(?=```)")
# A report of a deployment: the time, its fields, and the row of the job's only group.
REPORT = re.compile(r"^[\dT:-]+Z\nID += (\w+)\n(?s:.*?)^app .*\n", re.M)
PROGRESS = re.compile(r"^.*Z: (?:Monitoring evaluation|Evaluation|Allocation) .*\n", re.M)


def run(program, words, interrupts):
    """A monitor that would wait forever is interrupted once its canary is healthy, or if nothing fits."""
    text = ""
    signal.alarm(120)
    with subprocess.Popen([program, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        for line in process.stdout:
            text += line
            if interrupts and line.startswith("app ") and (line.split()[-3] != "0" or "failed to place" in text):
                process.terminate()
                return shortened(text) + "^C\n"
    return shortened(text) + f"$ echo $?\n{process.returncode}\n"


def shortened(text):
    """Keeps the last report of each deployment, and drops the progress of evaluations."""
    text = PROGRESS.sub("", text)
    last = {report[1]: report[0] for report in REPORT.finditer(text)}
    return "\n[...]\n\n".join([REPORT.sub("", text).rstrip() + "\n", *last.values()])


def outcome(text):
    """What does not depend on IDs, timing or the machine's memory."""
    return re.findall(r"^(?:Job Version|Status|Description) .*|^\d+$|^ +\* .*?(?= has \d|$)", text, re.M)


@marks.manual
def test_transcript(options):
    path = os.environ["PATH"]
    os.environ.clear()
    os.environ.update(PATH=path, TZ="UTC")
    with_agent.start(options.nomadd, "nas1")
    document = DOCUMENT.read_text()
    os.chdir(tempfile.mkdtemp())
    pathlib.Path("web.nomad.hcl").write_text(re.search(r"```hcl\n(.*?)```", document, re.S)[1])
    differing = []

    def play(block):
        text = f"$ nomad {block[1]}\n" + run(options.cli, block[1].split(), block[2].endswith("^C\n"))
        print(text, flush=True)
        if outcome(text) != outcome(block[0]):
            differing.append(block[1])
        return text

    document = BLOCK.sub(play, document)
    if options.write_docs:
        DOCUMENT.write_text(document)
    else:
        expect(differing, [])
