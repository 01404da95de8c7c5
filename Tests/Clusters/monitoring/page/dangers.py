"""One table of dangerous changes, asked for by short commands, Nomad's commands, the API and the web UI."""
import json
import pathlib

from harness import expect, expect_in, marks, reported, sandbox, wait

from . import start
from .cluster import NODE, SERVER, agent

JOB = """job "%s" {
  group "app" {
    count = %d
    %s
    task "main" {
      driver = "exec"
      config { command = "/bin/true" }
      %s
    }
  }
}
"""
VOLUME = 'volume "data" {\n type = "host"\n source = "%s"\n}'
MOUNT = 'volume_mount {\n volume = "data"\n destination = "/data"\n}'
ROUTE = ('service {\n name = "site"\n provider = "nomad"\n'
         ' tags = ["traefik.enable=true", "traefik.http.routers.site.rule=Host(`%s`)"]\n}')
# By job: what runs, the dangerous change, what each way must say, and the name that accepts it, if any does.
DANGERS = {
    "writer": ((1, VOLUME % "writer", MOUNT), (2, VOLUME % "writer", MOUNT), "corrupts a database", None),
    "host": ((1, ROUTE % "b.test", ""), (1, ROUTE % "a.test", ""), "b.test would no longer be served", "b.test"),
    "volume": ((1, VOLUME % "volume", MOUNT), (1, "", ""), "the data in volume would be left behind", "volume"),
}


@marks.lasts(1)
def test_every_way_meets_the_same_judge(options):
    browser, cluster = start(options)
    node = NODE.replace(', "127.0.0.2:4647", "127.0.0.3:4647"', "") % (4000, 4096)
    host = agent(cluster.program, "ash", 1, node + SERVER % (1, " job_tracked_versions = 20\n")).start()
    wait("the node", lambda: [each["Status"] for each in host.ask("nodes")] == ["ready"])
    host.await_root_key()

    def nomad(line, status=0, text=""):
        return host.run(pathlib.Path(cluster.program).with_name("nomad"), line.split(), text, status)

    for name, (safe, dangerous, words, consent) in DANGERS.items():
        with reported(name):
            files = [pathlib.Path(sandbox.HOME, f"{name}-{each}", f"{name}.nomad.hcl") for each in ("bad", "good")]
            for file, settings in zip(files, (dangerous, safe)):
                file.parent.mkdir()
                file.write_text(JOB % (name, *settings))
            nomad("volume create -", text=f'type = "host"\nname = "{name}"\nplugin_id = "mkdir"\n')
            # A job that no deploy has made only gets a warning.
            nomad(f"job run -detach {files[1]}")
            expect_in(nomad(f"job run -detach {files[0]}"), words)
            nomad(f"deploy -detach -yes {files[1]}")
            expect(host.ask(f"job/{name}")["Version"], 2)

            lines = [f"deploy -detach {files[0]}", f"rollback -detach {name} 1", f"job run -detach {files[0]}",
                     f"job revert -detach {name} 1"]
            job = json.loads(nomad(f"job run -output {files[0]}"))
            requests = [("jobs", job), (f"job/{name}/revert", {"JobID": name, "JobVersion": 1})]
            if dangerous[1:] == safe[1:]:
                lines += [f"scale -detach {name} app={dangerous[0]}", f"job scale -detach {name} {dangerous[0]}"]
                requests += [(f"job/{name}/scale", {"Count": dangerous[0], "Target": {"Group": "app"}})]
            for line in lines:
                expect_in(nomad(line, 1), words, *[f"-lose {consent}"] * bool(consent))
            for path, body in requests:
                status, _, answer = host.request(f"/v1/{path}", body | {"Lose": ["another name"]})
                expect((path, status), (path, 400))
                expect_in(answer.decode(), words)
            browser.open(host, f"jobs/{name}@default/versions")
            browser.click("Revert")
            browser.sees(words, scope="dialog")
            expect(host.ask(f"job/{name}")["Version"], 2)

            if not consent:
                browser.click("Revert")
                browser.sees("nothing was changed", scope="dialog")
                nomad(f"job revert -detach -yes {name} 1", 1)
                continue
            browser.confirm(f"nomad rollback {name} 1")
            for line in lines:
                nomad(f"deploy -detach -yes {files[1]}")
                nomad(line.replace("-detach", f"-detach -lose {consent}"))
            expect(host.ask(f"job/{name}")["Version"], 3 + 2 * len(lines))
