"""Somebody ends or restarts a container behind the agent's back."""
from harness import eventually, expect, expect_in, wait

from .leftovers import RESTARTS
from .site import BRIDGE, HOLD, container_task

REPLACED = "The network of the group was replaced"


def a_container_that_somebody_restarts_has_not_succeeded(site):
    # Podman 4.3.1 does not always end a wait at a restart, and the task then goes on in the new run.
    if site.engine.is_podman:
        return
    for _ in range(3):
        job = site.start(HOLD).reach().await_start()
        # The agent may remove the container before the engine has answered.
        site.engine.request(f"/containers/{job.container}/restart?t=0", method="POST")
        job.end("failed")


def siblings_follow_a_task_into_a_new_network(site):
    def script(name):
        return f"echo $(readlink /proc/self/ns/net) $(ls /sys/class/net | grep eth) >>/alloc/data/{name}; {HOLD}"

    # A pause container that is restarted keeps its ID, but not its namespace.
    for accident in ("kill", "restart?t=0"):
        steady = container_task(script("steady"), "steady") | {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}}
        job = site.start(script("t"), group=BRIDGE | RESTARTS, beside=[steady]).reach("t").reach("steady")
        wait("both tasks", lambda: job.events().count("Task started") == 2)

        def runs(name):
            return (job.directory / "alloc/data" / name).read_text().splitlines()

        site.engine.ask(f"/containers/nomad_init_{job.id}/{accident}", method="POST")
        site.engine.ask(f"/containers/{job.container}/kill", method="POST")
        if site.engine.is_podman:
            # No new pause container can be made there while a sibling runs in the old one.
            expect_in(job.end("failed").events(), "failed to create network")
            return
        eventually(lambda: expect([len(runs("t")), runs("steady")], [2, runs("t")]))
        expect_in(runs("steady")[1], "eth0")
        expect(job.finish().events().count(REPLACED), 1)


ALL = [a_container_that_somebody_restarts_has_not_succeeded, siblings_follow_a_task_into_a_new_network]
