"""A job with two volumes, which are saved, restored and moved as one."""
import json
import os
import signal

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait
from harness.host import Host
from jobs.pushed_images.site import Site as ImageSite

from .hosts import Site, await_growth, holding
from .moves import agent, holding_call

NAMES = ("files", "db")
STEPS = Steps()


def mark(site):
    """Returns a file in each volume that no snapshot has."""
    files = [site.directory(name) / "later" for name in NAMES]
    for file in files:
        file.touch()
    return files


@STEPS.add
def one_instant(site):
    expect(site.enable("").count("Tasks were paused"), 1)
    site.nomad("volume backup disable")
    first, second = (len(site.nomad(f"volume backup cat {name} a").split()) for name in NAMES)
    expect((second > 0, first - second in (0, 1)), (True, True))
    expect_in(site.nomad("volume backup ls db"), " /a")
    for verb in ("ls", "cat"):
        site.refuses(f"volume backup {verb} db none", "no such path")


@STEPS.add
def restore(site):
    files = mark(site)
    site.nomad("volume restore -yes -only db")
    expect([file.exists() for file in files], [True, False])
    mark(site)
    site.nomad("volume restore -yes db")
    expect([file.exists() for file in files], [False, False])


@STEPS.add
def move(site):
    """A move that ends during the second volume's last copy switches neither"""
    with holding(site.one, "rsync", f"--inplace*{site.directory('files').name}") as held:
        command = site.begin("volume move db two")
        wait("the last copy", held.exists, 90)
        site.nomad("volume move files one")
        expect_in(command.result()[1], "was cancelled")
    expect([site.host(name).name for name in NAMES], ["one", "one"])
    site.await_counting("db")
    expect_in(site.nomad("volume move db two"), "The volume db is on two. The volume files is on two.")
    await_growth(site.directory("files") / "a")


@STEPS.add
def killed_between_two_renames(site):
    files, host = mark(site), site.host("db")
    with holding_call(host, "/^rename", "-P", f"/var/lib/nomadd/host_volumes/.work/{files[1].parent.name}/data"):
        command = site.begin("volume restore -yes db")
        wait("the first switch", lambda: not files[1].exists(), 90)
        os.kill(int(agent(host)), signal.SIGKILL)
    host.kill()
    expect(files[0].exists(), True)
    host.start()
    command.result()
    eventually(lambda: expect(files[0].exists(), False))
    site.await_counting("db")


@marks.root
@marks.lasts(3)
def test_volumes_together(options):
    site = Site(options)
    directories = [site.create(name) for name in NAMES]
    script = "trap exit TERM INT; while :; do echo x >>/files/a; echo x >>/db/a; sleep 0.03; done"
    task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
            "VolumeMounts": [{"Volume": name, "Destination": "/" + name} for name in NAMES]}
    volumes = {name: {"Name": name, "Type": "host", "Source": name, "Sticky": True} for name in NAMES}
    group = {"Name": "g", "Tasks": [task], "Volumes": volumes, "Update": {"MinHealthyTime": 1}}
    site.nomad("job run -json -", answer=json.dumps({"Job": {"ID": "db", "TaskGroups": [group]}}))
    await_growth(directories[1] / "a")
    in_turn(STEPS, site)


@marks.docker
@marks.lasts(3)
def test_images_before_a_move(package):
    one, two = Host("one"), Host("two")
    site = ImageSite([one, two])
    site.build("hello")
    site.nomad("image push myapp")
    one.run("nomad volume create -", answer="""type = "host"\nname = "shop--data"\nplugin_id = "mkdir"
        namespace = "shop"\nnode_id = "one"\n""")
    group = 'volume "v" {\n type = "host"\n source = "shop--data"\n}\nupdate { min_healthy_time = "1s" }'
    site.nomad("job run " + site.write("app", group=group))
    one.run("nomad volume move -namespace shop shop--data two")
    expect_in(one.journal.read_text(), "step=pull")
    site.await_texts("app", ["hello"], [two])

    # No registry has this name, so the first host cannot get it.
    two.run("docker tag $(docker images -q | head -1) unpublished:1")
    site.nomad("job run " + site.write("app", "unpublished:1", group=group))
    containers = two.run("docker ps -q")
    expect_in(one.run("nomad volume move -namespace shop shop--data one", 1), "nothing was stopped", "unpublished")
    expect(two.run("docker ps -q"), containers)
