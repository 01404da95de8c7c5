"""Somebody ends or restarts a container, ends the engine or flushes the firewall behind the agent's back."""
import os
import re
import signal

from harness import Steps, eventually, expect, expect_in, fetch, processes, shell, wait

from .bridges import await_first_look, restart_engine
from .leftovers import RESTARTS, containers_of
from .output import await_standby, kill_standby
from .site import BRIDGE, HOLD, container_task

REPLACED = "The network of the group was replaced"

STEPS = Steps()
ALONE = Steps()
LONG_ALONE = Steps()


@STEPS.add
def a_container_that_somebody_restarts_has_not_succeeded(site):
    for _ in range(3):
        job = site.start(f"trap 'exit 9' TERM; {HOLD}").reach().await_start()
        # The agent may remove the container before the engine has answered.
        site.engine.request(f"/containers/{job.container}/restart?t=0", method="POST")
        eventually(lambda: expect(job.allocation()["ClientStatus"], "failed"))
        eventually(lambda: expect(containers_of(site, job), []))


@ALONE.add
def a_restart_that_no_wait_has_seen_is_noticed(site):
    # Podman 4.3.1 sometimes keeps a wait open across a restart. Here the wait is certain to be for the second run.
    job = site.start(f"trap 'exit 9' TERM; {HOLD}").reach().await_start()
    job.agent.process.send_signal(signal.SIGSTOP)
    try:
        site.engine.kill()
        site.engine.start()
        site.engine.ask(f"/containers/{job.container}/restart?t=0", method="POST")
    finally:
        job.agent.process.send_signal(signal.SIGCONT)
    eventually(lambda: expect_in(job.events(), "the container was restarted through its engine"))
    eventually(lambda: expect(containers_of(site, job.end("failed")), []))
    site.await_driver(job.agent)


@STEPS.add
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
        eventually(lambda: expect([len(runs("t")), runs("steady")], [2, runs("t")]))
        expect_in(runs("steady")[1], "eth0")
        expect(job.finish().events().count(REPLACED), 1)
        eventually(lambda: expect(containers_of(site, job), []))


@STEPS.add
def a_container_that_somebody_disconnects_is_replaced(site):
    site.needs_docker()
    job = site.start(HOLD, kind="service").reach().await_start()
    site.engine.ask("/networks/bridge/disconnect", {"Container": job.container})
    eventually(lambda: expect(job.events().count("Task started"), 2))
    expect_in(job.events(), "disconnected from its network")
    expect(list(job.inspect()["NetworkSettings"]["Networks"]), ["bridge"])
    job.collect()


@STEPS.add
def a_container_ends_with_its_monitor(site):
    site.needs_podman()
    job = site.start(HOLD).reach().await_start()
    state = site.engine.ask(f"/v4.0.0/libpod/containers/{job.container}/json")["State"]
    os.kill(state["ConmonPid"], signal.SIGKILL)
    eventually(lambda: expect_in(job.events(), "monitor (conmon) has ended"))
    eventually(lambda: expect([containers_of(site, job.end("failed")), state["Pid"] in processes()], [[], False]))


@ALONE.add
def work_that_ends_while_the_engine_is_away_runs_once(site):
    jobs = [site.start(f"echo ran >>/alloc/data/runs; {HOLD}; exit {code}", group=group).reach().await_start()
            for code, group in ((0, RESTARTS), (3, {}))]
    first = container_task(HOLD, "first", "exec", image=None) | {"Lifecycle": {"Hook": "prestart"}}
    late = site.start("true", beside=[first]).reach()
    site.engine.kill()
    try:
        late.signal("go")
        expect_in(late.end("failed").events(), "the container engine does not answer at /")
        for job in jobs:
            job.signal("go")
        for job in jobs:
            eventually(lambda: expect_in(job.events(), "Waiting for the engine to tell the exit code"))
    finally:
        site.engine.start()
    expect((jobs[0].end().directory / "alloc/data/runs").read_text(), "ran\n")
    expect_in(jobs[1].end("failed").events(), "Exit Code: 3")
    for agent in site.agents.values():
        site.await_driver(agent)


@ALONE.add
def work_that_is_pruned_while_the_agent_is_away_runs_once(site):
    def start(code, **more):
        script = f"echo ran >>/alloc/data/runs; {HOLD}; echo last; exit {code}"
        return site.start(script, **more).reach().await_start()

    def prune(job):
        site.engine.ask(f"/containers/{job.container}/wait", method="POST")
        eventually(lambda: expect(site.engine.request(f"/containers/{job.container}", method="DELETE")[0], 404))

    agent = site.agent()
    done = start(0, group=RESTARTS)
    unlogged = start(3, task={"LogConfig": {"Disabled": True}})
    unseen = start(0)
    await_standby(done)
    agent.kill()
    try:
        for job in (done, unlogged):
            job.signal("go")
            [record] = agent.data.rglob(f"{job.id}.t.0")
            wait("the record of the exit", lambda: b"\nended " in record.read_bytes())
            prune(job)
        eventually(lambda: expect(done.output(), "last\n"))
        kill_standby(agent)
        unseen.signal("go")
        prune(unseen)
    finally:
        agent.start()
        site.await_driver(agent)
    expect(done.end().output(), "last\n")
    expect_in(unlogged.end("failed").events(), "Exit Code: 3")
    expect_in(unseen.end("failed").events(), "the container was removed")
    expect([(job.directory / "alloc/data/runs").read_text() for job in (done, unlogged, unseen)], ["ran\n"] * 3)


@ALONE.add
def ports_come_back_after_a_reload_of_the_firewall(site):
    agent = site.agent()
    script = f"echo hello >/tmp/index.html; httpd -p 80 -h /tmp; {HOLD}"

    def published(port):
        return {"Networks": [{"ReservedPorts": [{"Label": "http", "Value": port, "To": 80}]}]}

    def serving(port, **more):
        return site.start(script, group=published(port), ports=["http"], **more).reach().await_start()

    def answers(port):
        eventually(lambda: expect(fetch(f"http://{agent.address}:{port}/", timeout=1), "hello\n"))

    service, batch = serving(8101, kind="service"), serving(8102)
    worker = site.start(HOLD, kind="service").reach().await_start()
    answers(8101)
    for job in (service, batch, worker):
        await_first_look(job)
    # The next agent must know that there were rules.
    agent.kill()
    shell("iptables -F; iptables -t nat -F; iptables -X; iptables -t nat -X; nft flush ruleset inet")
    agent.start()
    site.await_driver(agent)
    answers(8101)
    if site.engine.is_podman:
        eventually(lambda: expect_in(batch.events(), "has lost Podman's rules", "Restart the task"))
        # Netavark's rule is for the subnet, so the worker may have it back without a restart of its own.
        way_out = r"(-s|saddr) (%s/32|10.88.0.0/16) .*(-j CNI-[0-9a-f]|-j NETAVARK-[0-9A-F]{2}|jump nv_)"
        wait("the worker's way out", lambda: re.search(way_out % worker.inspect()["NetworkSettings"]["IPAddress"],
                                                       shell("iptables-save; nft list ruleset inet")), 120, 0.5)
    else:
        # Docker's proxy serves the ports meanwhile, but no container with a port starts while Docker lacks its chains.
        for job in (service, batch, worker):
            eventually(lambda: expect_in(job.events(), "has lost the engine's rules. Restart Docker"))
        expect("docker0" in shell("iptables-save"), False)
        expect_in(site.refusal(group=published(8103), ports=["http"]), "Restart Docker")
    # A port answers before the servers have the event.
    starts = [1 + site.engine.is_podman, 1]
    eventually(lambda: expect([job.events().count("Task started") for job in (service, batch)], starts))
    batch.finish()
    service.collect()
    worker.collect()
    eventually(lambda: expect(containers_of(site, service) + containers_of(site, batch), []))
    if not site.engine.is_podman:
        restart_engine(site)
        late = serving(8103)
        answers(8103)
        late.finish()


@LONG_ALONE.add
def a_container_that_starts_after_a_flush_is_told_of_it(site):
    site.needs_docker()
    first = site.start(HOLD).reach().await_start()
    await_first_look(first)
    first.finish()
    shell("iptables -F")
    job = site.start(HOLD).reach()
    eventually(lambda: expect_in(job.events(), "has lost the engine's rules. Restart Docker"))
    job.finish()
    restart_engine(site)
