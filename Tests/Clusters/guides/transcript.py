"""The transcripts of docs/guide/jobs.md and releases.md that need no container, played on a development agent."""
import os
import pathlib
import subprocess

import with_agent
from guides import reading
from guides.recipes import pages
from harness import Failure, marks, sandbox


@marks.lasts(1)
def test_transcript(options):
    with_agent.start(options.nomadd, "nas1")
    file = pathlib.Path(sandbox.HOME, "shop/shop.nomad.hcl")
    file.parent.mkdir()
    environment = {"PATH": f"{options.bin}:{os.environ['PATH']}", "HOME": sandbox.HOME}

    def run(command, status):
        done = subprocess.run(["sh", "-ec", command], cwd=file.parent, env=environment, text=True, timeout=300,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        print(f"$ {command}\n{done.stdout}")
        if done.returncode != status:
            raise Failure(f"`{command}` ended with {done.returncode}")
        return done.stdout

    blocks = pages.blocks("jobs.md")
    first_with_containers = reading.section("jobs.md", "Run containers and services")[0]
    job, *transcripts, unplaced = blocks[:blocks.index(first_with_containers)]
    file.write_text(job.text)
    for block in transcripts:
        reading.play(block, run, int("has failed" in block.text))
    template, refusal = reading.section("releases.md", "What a release checks first")
    file.write_text(job.text.replace("env {", template.text + "\nenv {"))
    reading.play(refusal, run, 1)
    file.write_text(job.text)
    reading.play(unplaced, run)
