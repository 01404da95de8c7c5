"""Releases of containers that have no check of their own."""
from harness import Steps, expect_in, marks, side_by_side

from . import make_host

RELEASES = Steps()

JOB = """job "%s" {
  group "app" {
    meta { nomadd_ready = "true" }
    update {
      auto_revert = true
      min_healthy_time = "1s"
      healthy_deadline = "%s"
      progress_deadline = "0s"
    }
    task "app" {
      driver = "docker"
      kill_signal = "SIGKILL"
      config {
        image = "%s"
        args = ["sh", "-c", "%s"]
      }
      resources { memory = 32 }
    }
  }
}
"""


def release(host, name, script, status=0, image="busybox:1"):
    (host.root / f"{name}.hcl").write_text(JOB % (name, "25s" if status else "5m", image, script))
    return host.run(f"nomad job run {name}.hcl", status)


@RELEASES.add
def listening(host):
    """A worker need not listen, but a server must do so where it did before"""
    release(host, "worker", "exec sleep 998")
    release(host, "worker", "exec sleep 999")
    release(host, "server", "exec httpd -f -p 8000")
    expect_in(release(host, "server", "echo bound locally; exec httpd -f -p 127.0.0.1:8000", 1), "| bound locally",
              "port 8000, where its predecessor did (only on localhost", "the former one runs again")


@RELEASES.add
def image_check(host):
    """The image's HEALTHCHECK decides, without waiting for its interval"""
    host.run(r"printf 'FROM busybox:1\nHEALTHCHECK --interval=1h CMD test -z $(ls /tmp)' | docker build -t checked:1 -")
    release(host, "checked", "exec sleep 999", image="checked:1")
    expect_in(release(host, "checked", "touch /tmp/broken; exec sleep 999", 1, "checked:1"),
              "the HEALTHCHECK of its image fails: exit code 1", "the former one runs again")


@marks.docker
@marks.lasts(2)
def test_readiness(package, options):
    host = make_host([])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    side_by_side(RELEASES, host)


@marks.docker
def test_two_checkouts_on_one_engine(package):
    """Whoever is told of a success has released their own build"""
    host = make_host([])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    for name in "ab":
        folder = host.root / name
        folder.mkdir()
        (folder / "compose.yaml").write_text("name: two\nservices: {w: {build: ., init: true, command: sleep 999}}\n")
        (folder / "Dockerfile").write_text("FROM busybox:1\nCOPY name /name\n")
        (folder / "name").write_text(name)
    winners = host.run("for x in a b; do (cd $x; ! nomad deploy >log 2>&1 || echo $x) & done; wait")
    assert host.run("nomad job exec two cat /name").split() == winners.split()[-1:], host.run("cat a/log b/log")
