"""The recorded templates that read Vault, rendered by a client from a real one.

Those for which Vault was away, or which read Consul too or write, are left to `TemplatesTests`, which has them all.
"""
import json
import pathlib

from harness import Failure, expect

from .jobs import template


def case(path):
    def recorded_templates_render_alike(region):
        examples = [json.loads(line) for line in pathlib.Path(path).read_text().splitlines() if '"vault":{' in line]
        region.vault.seed(examples)
        examples = [each for each in examples
                    if "output" in each and "consul" not in each["given"] and "/issue/" not in each["template"]]
        if not examples:
            raise Failure(f"{path} has no templates that read Vault")
        blocks = [template(each["template"].replace("${", "$${"), f"local/{number}")
                  for number, each in enumerate(examples)]
        task = region.run("corpus", "vault {}\n" + "".join(blocks), "echo rendered")
        task.lines(1)
        for number, each in enumerate(examples):
            expect(task.read(f"local/{number}"), each["output"])
        print(f"  {len(examples)} recorded templates agree", flush=True)

    return recorded_templates_render_alike
