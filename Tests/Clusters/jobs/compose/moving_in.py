"""Data that Docker or another project has reaches a new application, and a removal is undone with its secrets."""
import re

from harness import Steps, expect, expect_in, in_turn, marks
from harness.host import Host
from harness.images import Image, start_docker

from .faithful import IDLE, Folder

STEPS = Steps()
# BusyBox's tar gives no owner to a symbolic link.
LISTING = "cd /data; stat -c '%n %u %g %a' . large sub sub/.hidden; readlink link; md5sum large"


@STEPS.add
def a_volume_of_docker_is_copied(host):
    web = f"""  web: {{image: "site:1", {IDLE}, env_file: .env, volumes: ["files:/data"]}}"""
    host.shop = Folder(host, "shop", web, "volumes: {files: {name: uploads}}", {".env": "MODE=live\n"})
    host.run("""docker run --rm --network none -v uploads:/data site:1 sh -c 'cd /data; mkdir sub; echo 1 >sub/.hidden
        head -c 3000000 /dev/urandom >large; ln -s large link; chown -R 70:71 .; chmod 750 . sub'""")
    host.listing = host.run(f'docker run --rm --network none -v uploads:/data site:1 sh -c "{LISTING}"')
    expect_in(host.shop.run("nomad deploy </dev/null", 1), "-copy uploads", "-lose uploads")
    host.shop.run("nomad deploy -copy uploads")
    expect(host.run(f'nomad exec shop web sh -c "{LISTING}"'), host.listing)
    expect([job["ID"] for job in host.api("/v1/jobs")], ["shop"])
    expect_in(host.shop.run("nomad deploy </dev/null"), "nothing has changed")


@STEPS.add
def a_second_project_shares_it(host):
    backup = Folder(host, "backup", f"""  web: {{image: "site:1", {IDLE}, volumes: ["theirs:/data:ro"]}}""",
                    "volumes: {theirs: {name: uploads}}")
    expect_in(backup.run("nomad deploy </dev/null", 1), "default--shop-files", "-share uploads")
    backup.run("nomad deploy -share uploads")
    host.run("nomad exec shop web sh -c 'printf later >/data/sub/new'")
    backup.holds("cat /data/sub/new", "later")
    expect_in(backup.run("nomad deploy </dev/null"), "nothing has changed")
    backup.run("nomad remove -yes -erase backup")
    host.shop.holds("cat /data/sub/new", "later")


@STEPS.add
def an_undone_removal_has_its_secrets(host):
    host.run("nomad env set shop DATA_KEY=k9x2 MODE=")
    undo = re.search("For a week, '(.*)' brings", host.run("nomad remove -yes shop"))[1]
    expect("shop" in host.run("nomad job status; nomad var list"), False)
    expect_in(host.run(undo), "The secrets of shop are back")
    host.shop.run("nomad deploy </dev/null")
    host.shop.holds('(printf "$DATA_KEY,${MODE-unset},"; cat /data/sub/new)', "k9x2,,later")
    host.run("nomad remove -yes shop; nomad remove -undo shop; nomad var get nomad/jobs/shop | grep k9x2")
    host.run("nomad remove -yes -erase shop; nomad remove -undo shop", 1)
    expect("removed" in host.run("nomad var list"), False)


@marks.docker
@marks.lasts(2)
def test_moving_in(package):
    host = Host("host1")
    start_docker([host], [Image("site:1")])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    in_turn(STEPS, host)
