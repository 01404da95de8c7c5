"""The mounts, commands and working directories that the agent refuses, or prepares itself."""
from harness import Steps, expect, expect_in

from .site import HOLD, container_task

PRESTART = {"Lifecycle": {"Hook": "prestart"}}

STEPS = Steps()


@STEPS.add
def a_tmpfs_starts_empty_and_is_mounted_by_the_agent(site):
    fill = container_task("cd /alloc/data; mkdir filled tmp; touch filled/marker", "fill")
    job = site.start(f"ls /alloc/data/filled; touch /alloc/data/filled/new; {HOLD}", beside=[fill | PRESTART],
                     readonly_rootfs=True, volumes=["../alloc/data:/var"],
                     mount=[{"type": "tmpfs", "target": "/alloc/data/filled"}])
    job.reach()
    sources = {each["Destination"]: each["Source"] for each in job.inspect()["Mounts"]}
    # Podman adds three to a read-only root.
    places = ["/alloc/data/filled"] + ["/run", "/tmp", "/var/tmp"] * site.engine.is_podman
    expect([place for place in places if "/.mounts." not in sources.get(place, "")], [])
    expect("marker" in job.finish().output(), False)
    expect([each.name for each in (job.directory / "alloc/data/filled").iterdir()], ["marker"])


@STEPS.add
def a_tmpfs_that_the_engine_mounts_starts_empty_too(site):
    fill = container_task("cd /alloc/data; mkdir filled tmp; touch filled/first tmp/second", "fill")
    output = site.run("find /alloc/data/filled /var/tmp -type f", "open", beside=[fill | PRESTART],
                      readonly_rootfs=True, volumes=["../alloc/data:/var"],
                      mount=[{"type": "tmpfs", "target": "/alloc/data/filled"}])
    expect(output, "" if site.engine.is_podman else "/var/tmp/second")


@STEPS.add
def podmans_systemd_mode_needs_consent(site):
    site.needs_podman()
    script = {"Templates": [{"DestPath": "local/systemd", "EmbeddedTmpl": "#!/bin/sh\n", "Perms": "755"}]}
    expect_in(site.refusal(task=script, command="/local/systemd"), "systemd mode", "allow_privileged")


@STEPS.add
def files_of_a_task_do_not_replace_what_the_runtime_relies_on(site):
    expect_in(site.refusal(volumes=["local:/sys/firmware"]), 'the target "/sys/firmware"', "volumes.enabled")


@STEPS.add
def before_podman_5_a_working_directory_is_canonical(site):
    for directory in ("/bin", "/tmp/new/deeper", "/local"):
        expect(site.run("pwd", work_dir=directory), directory)
    if not (site.engine.is_podman and site.engine.version.startswith("4.")):
        return
    for directory in ("/bin/.", "/bin/busybox", "bin"):
        expect_in(site.refusal(work_dir=directory), "not a canonical path", "allow_privileged")
