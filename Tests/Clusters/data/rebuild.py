"""An application with two volumes and its own image comes back from the repository alone: docs/guide/rebuild.md."""
import json
import pathlib
import time

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, wait
from harness.host import Host, prepare, sleepers
from jobs.pushed_images.site import blobs, start_docker

JOB = """job "shop" {
  update { min_healthy_time = "1s" }
  group "web" {
    network {
      port "http" {
        static       = 8080
        host_network = "public"
      }
    }
    dynamic "volume" {
      for_each = ["files", "db"]
      labels   = [volume.value]
      content {
        type   = "host"
        source = volume.value
      }
    }
    task "web" {
      driver = "docker"
      config {
        image = "shop:1"
        ports = ["http"]
        args  = ["/bin/httpd", "-fp", "8080", "-h", "/www"]
      }
      dynamic "volume_mount" {
        for_each = ["files", "db"]
        content {
          volume      = volume_mount.value
          destination = "/www/${volume_mount.value}"
        }
      }
    }
  }
}
"""
STEPS = Steps()


class Site:
    def __init__(self):
        self.real, self.spare, self.new = Host("real"), Host("spare"), Host("new")
        self.repository = pathlib.Path(sandbox.HOME, "repository")
        self.rebuild = f"RESTIC_PASSWORD=horse nomadd rebuild {self.repository}"
        start_docker([self.real, self.spare, self.new])
        self.real.run("nomadd init --client --dc fra")
        self.real.await_cluster([self.real], [self.real])
        self.real.ask("nomad var put -force nomad/jobs/shop MAIL=smtp://shop:hush@mail.example.com")
        for name in ("files", "db"):
            self.create(name)
        self.real.run(f"""cd {sandbox.make_image()} && head -c 3000000 /dev/urandom >filler
            tar -c . | docker import - shop:1 && nomad image push shop:1""")
        self.real.run("nomad job run -", answer=JOB)
        self.real.run("nomad alloc exec -job shop sh -c 'echo one >/www/files/a; echo two >/www/db/a'")
        self.mailer = self.real.run_job("mailer", 99951, 1)
        # A job that is broken already is no loss of the rebuild.
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/false"}}
        group = {"Name": "g", "Tasks": [task], "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
                 "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
        job = {"Job": {"ID": "broken", "TaskGroups": [group]}}
        self.real.run("nomad job run -detach -json -", answer=json.dumps(job))
        wait("its failure", lambda: "failed" in [
            each["ClientStatus"] for each in self.real.api("/v1/job/broken/allocations")])
        self.real.run(f"RESTIC_PASSWORD=horse nomad volume backup enable {self.repository}")
        self.real.run("nomad volume backup disable")

    def create(self, name):
        self.real.run("nomad volume create -", answer=f'type = "host"\nplugin_id = "mkdir"\nname = "{name}"\n')

    def files(self):
        wait("a rest", lambda: all(each["HasEnded"] for each in self.real.api("/v1/volumes/backups")["Activities"]))
        return sorted(self.repository.rglob("*"))


def expect_answers(host):
    expect(host.run(f"curl -s --noproxy '*' 'http://{host.address}:8080/{{files,db}}/a'").split(), ["one", "two"])


@STEPS.add
def refusals_change_nothing(site):
    expect_in(site.real.run(site.rebuild, 1), "belongs to a cluster")
    expect_in(site.spare.run(site.rebuild.replace("horse", "mule"), 1), "password does not open")
    alerts = site.spare.config / "alerts.hcl"
    alerts.write_text('server {\n  alerts { webhook = "http://10.0.0.9/" }\n}\n')
    output = site.spare.run(f"{site.rebuild} --rehearse", 1)
    alerts.unlink()
    expect_in(output, "server.alerts")
    expect([each.name for each in site.spare.config.iterdir()], ["test.hcl"])


@STEPS.add
def a_rehearsal_leaves_the_real_cluster_alone(site):
    before = site.files()
    site.real.run(f"iptables -t raw -I PREROUTING -s {site.spare.address} -d {site.real.address}")
    expect_in(site.spare.run(f"{site.rebuild} --rehearse"), "The cluster is back", "mailer stays stopped")
    # The slash makes it another address of the same repository.
    expect_in(site.spare.run(f"{site.rebuild}/ --rehearse"), "The cluster is back")
    expect_answers(site.spare)
    fetch = "nomad alloc exec -job shop timeout 3 wget -qO- http://{}:8080/db/a"
    expect("two" in site.spare.attempt(fetch.format(site.real.address))[1], False)
    expect(sleepers(99951), site.mailer)
    expect(site.files(), before)
    expect(site.real.run("iptables -t raw -vnxL PREROUTING 1").split()[0], "0")
    expect_in(site.real.run(fetch.format(site.spare.address)), "two")
    site.spare.kill()


@STEPS.add
def all_hosts_are_lost_and_what_had_no_backup_is_named(site):
    site.create("cache")
    known = set(blobs(site.real))
    site.real.run("nomad volume backup exclude cache")
    site.real.run("tar -c mailer.hcl | docker import - lost:1; nomad image push lost:1")
    for blob in set(blobs(site.real)) - known:
        blob.write_bytes(bytes(blob.stat().st_size))
    site.real.run("nomad job run -detach -", answer=JOB.replace("shop", "lost").replace('"files", "db"', '"absent"'))
    expect_in(site.real.run("nomad volume backup now state", 1), "the state is saved", "nomad image push lost:1")
    site.real.kill()

    site.new.run(f"""{site.rebuild} >output 2>&1 &
        until grep -q Restoring output; do kill -0 $!; sleep 0.05; done; kill -9 $!""")
    expect_in(site.new.run(f"{site.rebuild} --wait 1s", 1), "volume cache", "image lost:1", "job lost")
    eventually(lambda: expect_answers(site.new))
    expect([each["Datacenter"] for each in site.new.api("/v1/nodes")], ["fra"])

    site.new.run("nomad volume delete -type host -force cache")
    output = site.new.run(f"{site.rebuild} --skip lost")
    expect(("The cluster is back" in output, "Restoring" in output), (True, False))
    site.new.run("nomad volume backup take-over -yes; nomad volume backup now state")


@STEPS.add
def a_prune_removes_only_the_layers_of_collected_images(site):
    def count(host):
        listing = f"RESTIC_PASSWORD=horse restic -r {site.repository}/state snapshots --no-lock --json --host {host}"
        return len(json.loads(site.new.run(listing)) or [])

    prune = "nomad volume backup enable -detach -yes -keep-last 1 -keep-daily 0 -keep-weekly 0"
    site.new.run(f"{prune}; nomad volume backup now state")
    eventually(lambda: expect(count("state-global"), 1), pause=3)
    expect(count("images-global"), 2)
    site.new.run("nomad job stop -purge -detach shop; nomad image delete -yes shop:1")
    wait("the collection", lambda: "shop:1" not in site.new.run("nomad image list"), pause=1)
    site.new.run(f"nomad volume backup now state; {prune}")
    eventually(lambda: expect(count("images-global"), 0), pause=3)


@STEPS.add
def surviving_clients_are_awaited(site):
    server = Host("server")
    expect_in(server.run(f"{site.rebuild} --servers-only"), "nomadd join")
    eventually(lambda: expect([each["Status"] for each in server.api("/v1/nodes")], ["initializing"]))


@marks.core
@marks.root
@marks.docker
@marks.lasts(4)
def test_rebuild(options):
    prepare(options.bin)
    in_turn(STEPS, Site())


@marks.root
@marks.lasts(5)
def test_backups_resume_after_a_rebuild_but_not_in_a_rehearsal(options):
    prepare(options.bin)
    real, spare, new = Host("real"), Host("spare"), Host("new")
    repository = pathlib.Path(sandbox.HOME, "repository")
    real.run("nomadd init --client")
    real.await_cluster([real], [real])
    real.run(f"RESTIC_PASSWORD=horse nomad volume backup enable -interval 1m {repository}")
    real.kill()
    silent_since = time.monotonic()
    spare.run(f"RESTIC_PASSWORD=horse nomadd rebuild --rehearse {repository}")
    # Three backups have to be missed.
    while time.monotonic() < silent_since + 190:
        expect_in(spare.run("sleep 10; nomad volume backup now state", 1), "only reads")
    new.run(f"RESTIC_PASSWORD=horse nomadd rebuild {repository}")
    eventually(lambda: new.run("nomad volume backup now state"), 90, 2)
