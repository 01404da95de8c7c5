"""What the engines do differently with the host's directories and processes, and nomadd evens out."""
from harness import eventually, expect, expect_in, processes, shell, wait

from .site import HOLD, container_task


def a_volume_has_the_file_systems_in_it_and_is_never_made_anew(site):
    outer, gone = site.home / "outer", site.home / "gone"
    shell(f"mkdir -p {outer}/inner {gone}; mount -t tmpfs inner {outer}/inner; echo here >{outer}/inner/f")
    volumes = "\n".join(f'host_volume "{each.name}" {{ path = "{each}" }}' for each in (outer, gone))
    agent = site.start_agent("volumes", client=volumes)
    gone.rmdir()

    def mounting(name):
        return {"group": {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": name}}},
                "task": {"VolumeMounts": [{"Volume": "v", "Destination": "/v"}]}}

    def binding(path, **more):
        return {"mount": [{"type": "bind", "source": str(path), "target": "/v"} | more]}

    try:
        expect(site.run("cat /v/inner/f; touch /v/inner/new", agent, **mounting("outer")), "here")
        expect((outer / "inner/new").exists(), True)
        expect_in(site.refusal(agent, **mounting("gone")), "does not exist", str(gone))
    finally:
        agent.kill()
    output = site.run("cat /v/inner/f; touch /v/f; true", "open", **binding(outer, readonly=True))
    expect_in(output, "here", "Read-only")
    expect_in(site.refusal("open", **binding(gone)), "does not exist", str(gone))
    expect(gone.exists(), False)


def a_script_check_that_hangs_is_killed_with_its_children(site):
    def hangers(mark):
        return {number for number, line in processes().items() if line.strip().endswith(f"sleep {mark}")}

    for driver, mark in (("docker", 7781), ("exec", 7782)):
        check = {"Type": "script", "Name": "c", "Command": "/bin/sh", "Args": ["-c", f"sleep {mark}; true"],
                 "Interval": 10**9, "Timeout": 5 * 10**9}
        config = {"image": None} if driver == "exec" else {}
        task = {"Services": [{"Name": "hung", "Checks": [check]}]}
        job = site.start(HOLD, driver=driver, task=task, **config).reach()
        seen = set()

        def has_ended():
            running = hangers(mark)
            seen.update(running)
            return seen - running

        wait(f"the end of a script's child under {driver}", has_ended, 120)
        job.finish()


def a_task_of_the_podman_driver_joins_the_network_of_another(site):
    if not site.engine.is_podman:
        return
    script = "trap exit TERM; readlink /proc/self/ns/net >/alloc/data/net; while :; do sleep 0.2; done"
    first = container_task(script, "first", "podman") | {"Lifecycle": {"Hook": "prestart", "Sidecar": True}}
    job = site.start(f"readlink /proc/self/ns/net; {HOLD}", beside=[first], driver="podman", network_mode="task:first")
    expect(job.reach().inspect()["Config"]["StopTimeout"], 10)
    eventually(lambda: expect(job.output(), (job.directory / "alloc/data/net").read_text() or "nothing yet"))
    job.finish()


ALL = [a_volume_has_the_file_systems_in_it_and_is_never_made_anew,
       a_script_check_that_hangs_is_killed_with_its_children, a_task_of_the_podman_driver_joins_the_network_of_another]
