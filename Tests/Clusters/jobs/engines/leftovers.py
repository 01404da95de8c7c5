"""Nothing is left in the engine, what others have left is cleared, and what belongs to others stays."""
import shutil

from harness import Steps, eventually, expect, expect_in, wait

from .registry import ADDRESS
from .site import BRIDGE, HOLD, container_task, shows

RESTARTS = {"RestartPolicy": {"Attempts": 1, "Delay": 10**8, "Interval": 600 * 10**9, "Mode": "fail"}}

STEPS = Steps()


def has_image(site, name):
    return site.engine.request(f"/images/{name}/json")[0] == 200


def containers_of(site, job):
    return [name for name in site.engine.containers() if job.id in name]


@STEPS.add
def an_images_volume_lasts_as_long_as_its_allocation(site):
    # The shell itself is in a volume, which the engine must fill from the image.
    site.engine.add_image("database:1", "VOLUME /data/", "VOLUME /bin", "VOLUME /mounted")
    before = site.engine.volumes()
    # The delay leaves the volumes without a container during a sweep.
    restarts = {"RestartPolicy": RESTARTS["RestartPolicy"] | {"Delay": 3 * 10**9}}
    script = "echo row >>/data/f; busybox wc -l </data/f; exit 1"
    job = site.start(script, image="database:1", volumes=["local:/mounted"], group=restarts).end("failed")
    expect(job.output().split(), ["1", "2"])
    expect_in(job.events(), "VOLUME /bin, /data is not persistent", "volume_mount")
    job.agent.kill()
    job.agent.start()
    site.await_driver(job.agent)
    expect(len(site.engine.volumes()), len(before) + 2)
    job.collect()
    eventually(lambda: expect(site.engine.volumes(), before))


@STEPS.add
def anonymous_volumes_go_with_their_container(site):
    site.agents["sweeping"] = site.start_agent(
        "sweeping", 'plugin "docker" {\n config {\n volumes { enabled = true }\n gc { image_delay = "2s" }\n}\n}')
    before = site.engine.volumes()
    mounts = [{"type": "volume", "source": "kept", "target": "/kept"}, {"type": "volume", "target": "/data"}]
    site.start("touch /data/f; exit 1", "sweeping", mount=mounts).end("failed")
    eventually(lambda: expect(site.engine.volumes(), sorted([*before, "kept"])))
    # Somebody removes the container without its volume.
    job = site.start(HOLD, "sweeping", mount=mounts).reach()
    wait("the start", lambda: job.allocation()["ClientStatus"] == "running")
    site.engine.ask(f"/containers/{job.container}?force=1", method="DELETE")
    job.end("failed")
    eventually(lambda: expect(site.engine.volumes(), sorted([*before, "kept"])))


@STEPS.add
def a_container_that_has_the_tasks_name_is_replaced(site):
    job = site.start("echo ran", beside=[container_task(HOLD, "first") | {"Lifecycle": {"Hook": "prestart"}}]).reach()
    site.engine.ask(f"/containers/create?name={job.container}", {"Image": "busybox:1", "Cmd": ["true"]})
    expect(job.finish().output(), "ran\n")
    eventually(lambda: expect(containers_of(site, job), []))


@STEPS.add
@shows("docker.gc.container")
def an_exited_container_stays_if_the_operator_wants_it(site):
    job = site.start("echo ran; exit 3", "particular", group=RESTARTS).end("failed")
    # When this image has gone, sweeps have seen the exited container.
    marker = site.start("true", "particular", image=f"{ADDRESS}/marker:1").finish()
    marker.collect()
    wait("the sweeps", lambda: not has_image(site, f"{ADDRESS}/marker:1"))
    expect([job.inspect()["State"]["ExitCode"], job.output()], [3, "ran\nran\n"])
    job.collect()
    eventually(lambda: expect(containers_of(site, job), []))


@STEPS.add
@shows("docker.gc.image", "docker.gc.image_delay")
def only_the_images_that_the_client_has_pulled_are_removed(site):
    names = [f"{ADDRESS}/twice:1", f"{ADDRESS}/twice:2", f"{ADDRESS}/shared:1"]
    (site.home / "logins.json").write_text("{}")
    site.run("true", "open", image=f"{ADDRESS}/spared:1")
    jobs = [site.start("until [ -e /alloc/data/go ]; do busybox sleep 0.1; done", image=name) for name in names]
    for job in jobs:
        wait("the start", lambda: job.allocation()["ClientStatus"] == "running")
    site.engine.ask(f"/images/{names[2]}/tag?repo=localhost/operators&tag=1", method="POST")
    for job in jobs:
        job.finish()
    eventually(lambda: expect([name for name in names if has_image(site, name)], []))
    others = ["localhost/operators:1", "busybox:1", f"{ADDRESS}/spared:1"]
    expect([name for name in others if has_image(site, name)], others)


@STEPS.add
def an_image_whose_tag_has_moved_on_stays_only_if_somebody_else_has_named_it(site):
    def pull(repository, edition):
        site.registry.editions[repository] = edition
        job = site.start("cat /origin; until [ -e /alloc/data/go ]; do busybox sleep 0.1; done",
                         image=f"{ADDRESS}/{repository}:1", force_pull=True)
        wait("the start", lambda: job.allocation()["ClientStatus"] == "running")
        return job, site.engine.ask(f"/images/{ADDRESS}/{repository}:1/json")["Id"]

    (first, named), (second, nameless) = pull("named", 1), pull("nameless", 1)
    site.engine.ask(f"/images/{ADDRESS}/named:1/tag?repo={ADDRESS}/named&tag=kept", method="POST")
    (third, _), (fourth, last) = pull("named", 2), pull("nameless", 2)
    for job in (first, second, third):
        job.finish()
    eventually(lambda: expect(has_image(site, nameless), False))
    # When this image has gone too, a later sweep has ended.
    fourth.finish()
    eventually(lambda: expect(has_image(site, last), False))
    expect([has_image(site, name) for name in (named, f"{ADDRESS}/named:kept")], [True, True])


@STEPS.add
def a_container_that_somebody_has_paused_is_stopped(site):
    job = site.start(HOLD).reach()
    wait("the start", lambda: job.allocation()["ClientStatus"] == "running")
    site.engine.ask(f"/containers/{job.container}/pause", method="POST")
    job.agent.ask(f"job/{job.name}", method="DELETE")
    eventually(lambda: expect([job.allocation()["ClientStatus"], containers_of(site, job)], ["complete", []]))


@STEPS.add
def a_container_that_somebody_has_renamed_is_recovered(site):
    agent = site.start_agent("renaming")
    site.agents["renaming"] = agent
    job = site.start(f"echo ran; {HOLD}", "renaming").reach()
    wait("the start", lambda: job.allocation()["ClientStatus"] == "running")
    site.engine.ask(f"/containers/{job.container}/rename?name={job.id}-renamed", method="POST")
    agent.kill()
    agent.start()
    site.await_driver(agent)
    expect(job.finish().output(), "ran\n")
    eventually(lambda: expect(containers_of(site, job), []))


@STEPS.add
@shows("docker.gc.dangling_containers.enabled", "docker.gc.dangling_containers.dry_run")
def containers_of_a_lost_data_directory_are_removed_at_the_start(site):
    site.engine.add_image("forgotten:1", "VOLUME /data")
    before = site.engine.volumes()
    bystander = site.start(HOLD, group=BRIDGE).reach()
    spared = site.start(HOLD, "idle").reach()
    lost = site.start(HOLD, "open", group=BRIDGE, image="forgotten:1").reach()
    for job in (spared, lost):
        job.agent.kill()
        shutil.move(job.agent.data, f"{job.agent.data}-lost")
        job.agent.start()
        site.await_driver(job.agent)
    eventually(lambda: expect([containers_of(site, lost), site.engine.volumes()], [[], before]))
    expect([len(containers_of(site, job)) for job in (bystander, spared)], [2, 1])
    site.engine.ask(f"/containers/{spared.container}?force=1", method="DELETE")
    expect_in(bystander.finish().events(), "Exit Code: 0")
    eventually(lambda: expect(containers_of(site, bystander), []))
