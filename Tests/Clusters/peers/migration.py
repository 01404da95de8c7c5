"""`nomadd migrate check` reads a real Nomad, and nomadd starts with the files that Nomad tolerates."""
import pathlib
import subprocess

from harness import Agent, eventually, expect, expect_in, marks, sandbox, wait

SETTINGS = """
    advertise { http = "127.0.0.1" rpc = "127.0.0.1" serf = "127.0.0.1" }
    acl { enabled = true }
    tls { verify_https_client = true }
    server { enabled = true bootstrap_expect = 1 heartbeat_grace = "" raft_protocol = 0 }
    consul { tags = "one" allow_unauthenticated = false unheard_of = 1 }
    client {
      enabled = true
      network_interface = "lo"
      cpu_total_compute = 1000
      artifact { disable_filesystem_isolation = false }
      options {
        "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
        "docker.cleanup.image.delay" = "1h"
        "docker.caps.whitelist" = "all"
        "driver.raw_exec.enabled" = "1"
      }
    }
    plugin "raw-exec" { config { enabled = true } }
    plugin "raw_exec" { enabled = true }
    plugin "docker" { config { gc { image_delay = "3m" } volumes { enabled = true } } }"""


def start(program, name):
    agent = Agent(program, name, "127.0.0.1", SETTINGS).start()
    agent.token = eventually(lambda: agent.ask("acl/bootstrap", method="POST"))["SecretID"]
    node = wait("the node", lambda: [node for node in agent.ask("nodes") if node["Status"] == "ready"])[0]
    # All three attempts to enable this driver are mistaken.
    expect(node["Drivers"].get("raw_exec", {}).get("Detected", False), False)
    return agent


def job(name, driver, **config):
    task = {"Name": "t", "Driver": driver, "Config": config}
    return {"Job": {"ID": name, "Namespace": "team", "TaskGroups": [{"Name": "g", "Count": 0, "Tasks": [task]}]}}


@marks.root
@marks.peers("nomad")
def test_migration_check(options):
    def check(status, *words, token=""):
        result = subprocess.run([options.nomadd, "migrate", "check", *words], env={"NOMAD_TOKEN": token}, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        expect((result.returncode, result.stdout), (status, result.stdout))
        return result.stdout

    expect_in(check(1), "connection refused")
    nomad = start([options.nomad, "agent"], "old")
    nomad.ask("namespace/team", {"Name": "team"})
    nomad.ask("jobs", job("web", "docker", image="a", volumes=["/srv:/srv"]))
    nomad.ask("acl/policy/look", {"Name": "look", "Rules": 'agent { policy = "read" }'})
    narrow = nomad.ask("acl/token", {"Type": "client", "Policies": ["look"]})["SecretID"]
    for token in ("", narrow):
        expect_in(check(1, token=token), "management token")
    expect_in(check(0, token=nomad.token), "job team/web", "You can move.")
    nomad.ask("jobs", job("disk", "docker", image="a", devices=[{"host_path": "/dev/sdb"}]))
    expect_in(check(0, token=nomad.token), "allow_devices = [", '"/dev/sdb"]', "after adding")
    machine = job("machine", "qemu", image_path="a")
    nomad.ask("jobs", machine)
    expect_in(check(2, token=nomad.token).partition("==> Blocks")[2], "job team/machine", '"qemu"')
    nomad.kill()

    folder = pathlib.Path(sandbox.HOME, "repository")
    folder.mkdir()
    (folder / "loop").symlink_to(folder)
    expect_in(check(1, folder), "found no agent configuration")
    (folder / "agent.hcl").write_text(SETTINGS)
    expect_in(check(0, folder), "unheard_of", "You can move.")
    ours = start([options.nomadd], "new")
    ours.ask("namespace/team", {"Name": "team"})
    expect_in(ours.request("/v1/jobs", machine)[2].decode(), 'needs the driver "qemu"')
