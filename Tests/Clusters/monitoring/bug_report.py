"""`nomad operator debug` describes a cluster that is full of secrets, and gives none of them away."""
import base64
import json
import pathlib
import re
import tarfile

from harness import eventually, expect, expect_in, sandbox, wait
from monitoring.health import ALONE
from monitoring.page.cluster import agent

GOSSIP_KEY = base64.b64encode(b"0123456789abcdef").decode()
SETTINGS = ALONE.replace("bootstrap_expect", f'encrypt = "{GOSSIP_KEY}"\n bootstrap_expect') + """
acl { enabled = true }
client { meta { Name = "PLANTED-node-meta" } }
"""
JOB = """job "%s" {
  meta { Name = "PLANTED-meta" }
  group "crashes" {
    restart { attempts = 0 }
    task "main" {
      driver = "raw_exec"
      env { ID = "PLANTED-env" }
      template {
        destination = "local/file"
        data        = "PLANTED-template {{ with nomadVar \\"nomad/jobs\\" }}{{ .password }}{{ end }}"
      }
      config {
        command = "/bin/sh"
        args    = ["-c", "cat local/file; echo fatal: $ID PLANTED-output >&2; exit 3"]
      }
    }
  }
  group "absent" {
    restart { attempts = 0 }
    task "main" {
      driver = "raw_exec"
      config { command = "/PLANTED-command" }
    }
  }
  group "download" {
    restart { attempts = 0 }
    task "main" {
      driver = "raw_exec"
      artifact { source = "http://user:PLANTED-login@127.0.0.1:1/PLANTED-path?key=PLANTED-query" }
      config { command = "/bin/true" }
    }
  }
}"""


def archive(output):
    """Removes the archive that the command has named, and returns the text of each of its files."""
    path = pathlib.Path(output.partition("Created debug archive: ")[2].split("\n")[0])
    expect(path.stat().st_mode & 0o777, 0o600)
    with tarfile.open(path) as opened:
        files = {each.name.partition("/")[2]: opened.extractfile(each).read().decode() for each in opened}
    path.unlink()
    return files


def test_bug_report(options):
    node = agent(options.nomadd, "node", 1, SETTINGS).start()
    node.token = eventually(lambda: node.ask("acl/bootstrap", {}))["SecretID"]
    wait("the node", lambda: [each["Status"] for each in node.ask("nodes")] == ["ready"])
    wait("a variable", lambda: node.ask("var/nomad/jobs", {"Items": {"password": "PLANTED-variable"}}, "PUT"))
    debug = ["operator", "debug", f"-output={sandbox.HOME}"]

    # Tasks fail for as long as the command runs, so that some do while it records.
    recording = node.begin(options.cli, [*debug, "-duration=5s", "-log-level=TRACE"])
    names = []
    while not names or recording.poll() is None:
        names.append(f"shop{len(names)}")
        node.run(options.cli, ["job", "run", "-detach", "-"], JOB % names[-1])
        wait("three failures", lambda: len({each["TaskGroup"] for each in node.ask(f"job/{names[-1]}/allocations")
                                            if each["ClientStatus"] == "failed"}) == 3)
        node.run(options.cli, ["job", "stop", "-detach", names[-1]])
    recorded = archive(recording.communicate()[0])
    expect(sorted(name[:9] for name in recorded if name.startswith("logs/")), ["logs/node", "logs/serv"])
    expect_in("".join(recorded.values()), '"@message"', "Everything was read.")

    node.run(options.cli, ["start", "-detach", "shop0"])
    wait("the overview to quote a task", lambda: "PLANTED" in json.dumps(node.ask("overview")))
    expect_in(json.dumps(node.ask("allocations")), "PLANTED")
    files = archive(node.run(options.cli, [*debug, "-duration=0s"]))
    for name, text in [*recorded.items(), *files.items()]:
        leaks = [line for line in text.splitlines() if any(s in line for s in ("PLANTED", GOSSIP_KEY, node.token))]
        expect((name, leaks), (name, []))
    expect_in(files["allocations.json"], '"shop0"', '"failed"', '"Driver Failure"')
    expect_in(files["overview.json"], '"Kind"', "shop0", '"Summary": "[omitted]"')
    expect(re.search(r'"NomaddVersion": "\d', files["overview.json"]) is not None, True)
    expect(json.loads(files["raft.json"])["Servers"][0]["Leader"], True)

    expect_in(node.run(options.cli, [*debug, "-node-id=nowhere"], status=1), "no node matches")
    expect_in(node.run(options.cli, [*debug, "-pprof-duration=1s"], status=1), "pprof-duration", "no Go profiles")
    node.token = ""
    output = node.run(options.cli, [*debug, "-duration=60s"])
    for text in output, archive(output)["README.txt"]:
        expect_in(text, "Not read: /v1/nodes", "Not read: the log of agent", "Permission denied")
    node.kill()
    expect_in(node.run(options.cli, debug, status=1), "connection refused")
