"""No task starts on a volume while a former writer is still stopping.

Each task notes its start and its end in the volume, and after its stop signal goes on until the test releases it.
"""
import pathlib

from harness import Agent, eventually, expect, expect_in, marks, passed, sandbox, wait

JOB = """job "%(name)s" {
  update { min_healthy_time = "1ms" }
  group "db" {
    volume "v" {
      type = "host"
      %(request)s
    }
    task "t" {
      driver = "raw_exec"
      kill_timeout = "5m"
      env { VERSION = "%(version)s" }
      config {
        command = "/bin/sh"
        args = ["-c", <<-EOT
          cd %(path)s; trap '' INT TERM; echo start >>journal
          until [ -e $NOMAD_ALLOC_ID ]; do sleep 0.1; done; echo end >>journal
        EOT
        ]
      }
    }
  }
}"""
REQUESTS = {"static": 'source = "static"',
            "dynamic": 'source = "data"\nsticky = true\naccess_mode = "single-node-single-writer"'}


@marks.root
@marks.each("kind", list(REQUESTS), [])
def test_one_writer(options, kind):
    path = pathlib.Path(sandbox.HOME, "static")
    path.mkdir()
    agent = Agent([options.nomadd], "a", "127.0.0.11", {
        "advertise": dict.fromkeys(("http", "rpc", "serf"), "127.0.0.11"),
        "server": {"enabled": True, "bootstrap_expect": 1},
        "client": {"enabled": True, "network_interface": "lo", "cpu_total_compute": 4000, "max_kill_timeout": "5m",
                   "host_volume": {"static": {"path": str(path)}},
                   "options": {"driver.raw_exec.enable": "1"}}}).start()
    wait("the node", lambda: [node["Status"] for node in agent.ask("nodes")] == ["ready"])

    def nomad(line, text=""):
        return agent.run(options.cli, line.split(), text, 0)

    def run(name="db", version=0):
        nomad("job run -detach -", JOB % {"name": name, "version": version, "request": REQUESTS[kind], "path": path})

    def scale(count):
        """The servers refuse that until the deployment has ended, which is a moment after the task has started."""
        return eventually(lambda: nomad(f"job scale -detach db {count}"))

    def having(status):
        return [each for each in agent.ask("allocations") if each["ClientStatus"] == status]

    def expect_journal():
        expect((path / "journal").read_text().split(), ["start", "end"] * len(ended) + ["start"])

    def hand_over(claim, *changes, restarts=False):
        old = wait("a writer", lambda: [each["ID"] for each in having("running") if each["ID"] not in ended])[0]
        for change in changes:
            nomad(change) if isinstance(change, str) else change()
            wait("the stop", lambda: all(each["DesiredStatus"] == "stop" for each in having("running")
                                         if each["ID"] == old))
        eventually(lambda: expect_in(str(having("pending")), f"Waiting until allocation {old[:8]}"))
        if restarts:
            agent.kill()
            agent.start()
            # Once a later job has run, the client has had its chance to start the waiting one.
            eventually(lambda: agent.ask("jobs", {"Job": {"ID": "later", "Type": "batch", "TaskGroups": [
                {"Name": "g", "Tasks": [{"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}]}]}}))
            wait("the later job", lambda: "later" in [each["JobID"] for each in having("complete")])
        expect_journal()
        (path / old).touch()
        ended.append(old)
        eventually(expect_journal)
        passed(f"One writer after {claim}")

    if kind == "dynamic":
        nomad(f"volume init {path}/volume.hcl")
        nomad(f"volume create {path}/volume.hcl")
        path = pathlib.Path(agent.ask(f"volume/host/{agent.ask('volumes?type=host')[0]['ID']}")["HostPath"])
    ended = []
    (path / "journal").touch()
    run()
    eventually(expect_journal)
    hand_over("a stop", "job stop -detach db", run)
    hand_over("a purge and an agent restart", "job stop -detach -purge db", run, restarts=True)
    hand_over("scaling to 0 and 1", lambda: scale(0), lambda: scale(1))
    hand_over("an update", lambda: run(version=1))
    hand_over("a rollback", "job revert -detach db 0")
    if kind == "dynamic":
        expect_in(scale(2), "allows one writer")
        eventually(lambda: expect_in(nomad("job status db"), "already has a writer"))
        hand_over("scaling to 2 and an update", lambda: run(version=2))
    hand_over("another job has taken over", "job stop -detach db", lambda: run("other"))
