"""`job exec -new` and `port-forward`, by a namespace's deployer through a server, with a real Redis."""
import json
import pathlib

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker

GROUP = """group "{name}" {{
  restart {{
    attempts = 0
    mode     = "fail"
  }}
  reschedule {{ delay = "1h" }}
  update {{ max_parallel = 0 }}
  {group}
  task "{name}" {{
    driver       = "docker"
    kill_timeout = "1s"
    template {{
      destination = "secrets/env"
      env         = true
      data        = "WORD={{{{ with nomadVar \\"nomad/jobs/shop\\" }}}}{{{{ .word }}}}{{{{ end }}}}"
    }}
    config {{
      image = "tools:1"
      args  = ["sh", "-c", "{script}"]
      {config}
    }}
  }}
}}
"""
SERVICE = 'network {\nport "db" { to = 6379 }\n}\nservice {\nname = "db"\nport = "db"\nprovider = "nomad"\n}'
# The answer comes only after the end of the input, which is larger than the buffers of the stream.
HALF_CLOSE = """import hashlib, os, socket
idle, busy = (socket.create_connection(("127.0.0.1", 7000), 120) for _ in range(2))
data = os.urandom(1 << 20)
busy.sendall(data)
busy.shutdown(socket.SHUT_WR)
assert busy.makefile().read().split()[0] == hashlib.md5(data).hexdigest()
"""
STEPS = Steps()


class Site:
    def __init__(self, redis):
        self.cli = pathlib.Path(redis).with_name("redis-cli")
        self.server, self.client = Host("server"), Host("client")
        self.client.run(f"ip route add default via {sandbox.ADDRESS}")
        start_docker([self.client], [Image("tools:1").add_program(redis).add_program(self.cli)])
        (self.client.config / "cpu.hcl").write_text("client { cpu_total_compute = 4000 }\n")
        self.server.run("nomadd init")
        self.client.join(self.server.token("client"))
        self.server.ask("nomad namespace apply team; nomad var put -namespace team nomad/jobs/shop word=hush")
        create = "nomad acl token create -json -namespace team -policy {} 2>/dev/null"
        self.tokens = {role: json.loads(self.server.run(create.format(role)))["SecretID"]
                       for role in ("deployer", "viewer")}
        self.server.run("nomad network allow -namespace team shop jobs hosts metadata")
        self.release("first")
        eventually(lambda: self.run("nomad job exec shop db redis-cli ping"), 180, 1)

    def release(self, name):
        script = f"touch /tmp/used; exec redis-server --protected-mode no --dbfilename {name}"
        groups = [
            GROUP.format(name="db", group=SERVICE, config='ports = ["db"]', script=script),
            GROUP.format(name="web", group="", config="", script="exit 1"),
            GROUP.format(name="sum", group="", config='network_mode = "host"', script="nc -ll -p 7000 -e md5sum")]
        job = 'job "shop" {\nmeta { nomadd_network = "closed" }\n' + "".join(groups) + "}\n"
        self.server.run("nomad job run -detach -namespace team -", answer=job)

    def run(self, command, status=0, role="deployer", **options):
        variables = f"export NOMAD_NAMESPACE=team NOMAD_TOKEN={self.tokens[role]}\n"
        return self.server.run(variables + command, status, **options)

    def begin(self, command, sign):
        """Starts a command in the background, waits until it prints `sign`, and returns its process ID."""
        process = self.run(f"rm -f output; {command} >output 2>&1 & echo $!").strip()
        eventually(lambda: expect_in((self.server.root / "output").read_text(), sign), 60)
        return process

    def has_no_copy(self, where="docker ps -a; cat /proc/mounts; find /var/lib/nomadd"):
        eventually(lambda: expect(self.client.run(f"({where}) | grep nomadd-new || true"), ""), 60, 0.5)


@STEPS.add
def a_copy_of_a_crashed_service_has_its_secret_and_its_database(site):
    eventually(lambda: expect_in(site.run("nomad job allocs shop"), "failed"), 120, 1)
    expect_in(site.run("nomad job exec shop web true", 1), "is not running", "-new")
    script = "redis-cli -h db -x set $WORD; exit 7"
    expect(site.run(f"nomad job exec -new shop web sh -c '{script}'", 7, answer="piped"), "OK\n")
    expect(site.run("nomad job exec shop db redis-cli get hush"), "piped\n")


@STEPS.add
def a_copy_is_fresh_and_has_a_terminal(site):
    command = "stty rows 30 cols 90; nomad job exec -new shop db sh -c 'test ! -e /tmp/used && tty && exit 3'"
    expect_in(site.run(f'script -qec "{command}" /dev/null', 3), "/dev/pts/")
    expect_in(site.run("nomad job exec -new shop db no-such-program", 126), "no-such-program")


@STEPS.add
def a_copy_ends_with_its_caller_and_with_its_agent(site):
    command = "nomad job exec -new shop db sh -c 'echo begun; sleep 999'"
    process = site.begin(command, "begun")
    expect(site.client.run("docker ps -f name=nomadd-new --format 'ports:{{.Ports}}'"), "ports:\n")
    site.run(f"kill -9 {process}")
    site.has_no_copy()
    site.begin(command, "begun")
    site.client.kill()
    site.has_no_copy("docker ps -a")
    site.client.start()
    site.has_no_copy()
    eventually(lambda: site.run("nomad job exec shop sum true"), 120, 1)


@STEPS.add
def only_a_deployer_reaches_a_port_and_none_of_the_host(site):
    for command in ("port-forward shop db 6379", "job exec -new shop db true"):
        expect_in(site.run(f"timeout 60 nomad {command}", 1, role="viewer"), "Permission denied")
    expect_in(site.client.run("ss -ltn"), ":4646")
    expect_in(site.run("timeout 60 nomad port-forward shop sum 0:4646", 1), "not listen on port 4646, but on 7000")
    process = site.begin("nomad port-forward shop sum 7000", "Forwarding")
    site.run(f"python3 -; kill {process}", answer=HALF_CLOSE)
    eventually(lambda: site.client.run("ss -tnpH dport 7000 | grep users:", 1), 60, 0.5)


@STEPS.add
def a_forwarded_port_follows_a_release(site):
    process = site.begin("nomad port-forward shop db 16379:6379", "Forwarding")
    # A host has a home of its own, in which it would not find the program.
    ask = f"nsenter --target {site.server.holder.pid} --net {site.cli} -p 16379 config get dbfilename"
    expect_in(sandbox.shell(ask), "first")
    # Here the task closes first.
    expect_in(site.run("timeout 60 bash -c 'exec 3<>/dev/tcp/127.0.0.1/16379; echo quit >&3; cat <&3'"), "+OK")
    site.release("second")
    eventually(lambda: expect_in(sandbox.shell(ask + " || true"), "second"), 180, 1)
    site.run(f"kill {process}")


@marks.docker
@marks.peers("redis")
@marks.lasts(1)
def test_reach(package, options):
    in_turn(STEPS, Site(options.redis))
