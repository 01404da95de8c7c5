"""A cluster from `nomadd init`, and people on another machine who have nothing but an invitation."""
import json
import os
import pathlib
import re
import subprocess

from forming import joining
from harness import Failure, Steps, eventually, expect, expect_in, sandbox

JOB = """job "web" {
  type = "batch"
  periodic { crons = ["0 0 1 1 *"] }
  group "g" {
    %s
    task "t" {
      driver = "docker"
      config { image = "busybox:1" }
    }
  }
}"""
VOLUME = 'volume "v" {\n type = "host"\n source = "%s"\n}'

CHECKS = Steps()


@CHECKS.add
def an_invitation_gives_no_more_than_its_policy(programs):
    joining.PROGRAMS = programs
    server, laptop = joining.Machine("server1", 1), joining.Machine("laptop", 50)
    server.set_up("init")
    eventually(lambda: server.nomad("namespace", "apply", "shop"))
    eventually(lambda: server.nomad("var", "put", "-force", "root-key", "is=there"))
    home = pathlib.Path(sandbox.HOME, "ada")
    kept = home / ".config/nomadd/invitation"

    def nomad(*words, status=0, text="", **variables):
        done = subprocess.run(
            laptop.words("nomad", *words), input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            timeout=90, env={"PATH": os.environ["PATH"], "HOME": str(home)} | variables)
        if done.returncode != status:
            raise Failure(f"`nomad {' '.join(words)}` ended with {done.returncode}: {done.stdout}")
        return done.stdout

    def invite(*words):
        output = server.nomad("acl", "invite", *words)
        return re.search(r"^ni1\.\S+$", output, re.MULTILINE)[0], re.search(r"token delete (\S+)", output)[1]

    expect_in(server.nomad("acl", "token", "create", "-policy", "veiwer", status=1), 'did you mean "viewer"?', "-force")
    expect_in(server.nomad("acl", "invite", "-policy", "admin", "-namespace", "shpo", "x", status=1), "does not exist")
    expect_in(server.nomad("acl", "invite", "-policy", "viewer", "-ttl", "720h", "x", status=1), "max_expiration_ttl")
    expect_in(server.nomad("acl", "invite", "-policy", "viewer", "-region", "west", "x", status=1), "leave out -region")
    expect(len(json.loads(server.nomad("acl", "token", "list", "-json"))), 1)
    expect_in(server.nomad("acl", "token", "create", "-policy", "later", "-force"), "[later]")

    for port, fails in ((4646, False), (4647, True)):
        output = server.nomad("acl", "invite", "-policy", "viewer", "-url", f"https://10.0.0.1:{port}", "x")
        expect("does not work from this host" in output, fails)

    deployer, accessor = invite("-policy", "deployer", "-namespace", "shop", "ada")
    expect_in(nomad("acl", "accept", deployer[:-9], status=1), "incomplete")
    expect(kept.exists(), False)
    expect_in(nomad("acl", "accept", "-", text=deployer + "\n"), "https://10.0.0.1:4646", '"ada"')
    expect(kept.stat().st_mode & 0o777, 0o600)
    nomad("job", "run", "-", text=JOB % (VOLUME % "shop--db"))
    nomad("var", "put", "db", "password=x")
    expect_in(nomad("job", "history", "web"), "= ada (token")
    expect_in(nomad("job", "run", "-", text=JOB % (VOLUME % "pgdata"), status=1), 'on the host_volume "pgdata"')
    expect_in(nomad("job", "status", "-namespace", "default", status=1), 'lacks list-jobs in the namespace "default"')
    # The kept token goes to no agent that is named.
    expect_in(nomad("job", "status", "-address", "https://10.0.0.1:4646", "-tls-skip-verify", status=1), "no token")

    viewer, _ = invite("-policy", "viewer", "ci")
    expect_in(nomad("job", "status", "-namespace", "*", NOMAD_INVITATION=viewer), "web")
    for words in (["job", "stop", "-namespace", "shop", "web"], ["var", "get", "-namespace", "shop", "db"]):
        expect_in(nomad(*words, status=1, NOMAD_INVITATION=viewer), "the token lacks", "Permission denied")
    expect_in(nomad("job", "status", status=1, NOMAD_INVITATION="nonsense"), "not an invitation")
    url = "https://10.0.0.1:4646/v1/jobs"
    expect_in(nomad("operator", "api", "-tls-skip-verify", url, NOMAD_INVITATION=viewer), "no token was sent")
    # An event stream never ends, so the command must print it as it comes.
    with subprocess.Popen(
            ["timeout", "60", *laptop.words("nomad", "operator", "api", "/v1/event/stream?topic=Job&namespace=shop")],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
            env={"PATH": os.environ["PATH"], "NOMAD_INVITATION": viewer}) as stream:
        expect_in(stream.stdout.readline(), "{")
        expect(stream.poll(), None)
        stream.terminate()
    admin, _ = invite("-policy", "admin", "ops")
    nomad("operator", "autopilot", "get-config", NOMAD_INVITATION=admin)
    expect_in(nomad("acl", "invite", "-policy", "admin", "x", status=1, NOMAD_INVITATION=admin), "management rights")

    server.nomad("acl", "token", "delete", accessor)
    expect_in(nomad("job", "status", status=1), "the token is unknown or has expired")
    nomad("acl", "accept", "-forget")
    expect_in(nomad("acl", "accept", status=1, NOMAD_INVITATION=deployer), "was not kept")
    expect(kept.exists(), False)

    # Another cluster at the same address has another CA, and is sent nothing.
    server.stop()
    server.config, server.data = (pathlib.Path(sandbox.HOME, "other", part) for part in ("config", "data"))
    server.directories = ["--config", str(server.config), "--data-dir", str(server.data)]
    server.set_up("init")
    expect_in(nomad("job", "status", status=1, NOMAD_INVITATION=viewer), "certificate")
    server.stop()
    print("an invitation is all that a person or a CI system needs, and gives no more than its policy")
