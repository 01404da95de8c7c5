"""A job that fills the disk of the allocations is stopped, and its neighbor runs on."""
import os

from harness import eventually, expect, expect_in, sandbox, wait
from monitoring.page.cluster import NODE, SERVER, agent, job_file, run, running


def test_full_disk(options):
    client = (NODE % (16000, 8192)).replace("client {", 'client {\ngc_interval = "2s"')
    server = agent(options.nomadd, "one", 1, SERVER.replace('retry_join = ["127.0.0.1:4648"]', "") % (1, "") + client)
    disk = server.data / "alloc"
    sandbox.shell(f"mkdir -p {disk} && mount -t tmpfs -o size=16g alloc {disk}")
    server.start()
    wait("the node", lambda: [node["Status"] for node in server.ask("nodes")] == ["ready"])
    server.await_root_key()
    logs = "logs {\n max_files = 1\n max_file_size = 1\n}\nresources {"
    for name in ("greedy", "modest"):
        run(server, job_file(name, group="ephemeral_disk { size = 10 }").replace("resources {", logs))
    wait("both jobs", lambda: running(server, "greedy") and running(server, "modest"))
    greedy, modest = (running(server, name)[0]["ID"] for name in ("greedy", "modest"))
    # Neither a mounted volume nor a sparse file counts, though each is larger than what the greedy job writes.
    sandbox.shell(f"""mount -o remount,size=64m {disk} && cd {disk} && mkdir volume {modest}/alloc/volume
        mount --bind volume {modest}/alloc/volume && head -c 40M /dev/zero > volume/data
        truncate -s 1G {modest}/alloc/sparse
        cat /dev/zero > {greedy}/alloc/data/junk || true""")
    eventually(lambda: expect_in(str(server.ask(f"allocation/{greedy}")["TaskStates"]), "disk is full"), 90)
    eventually(lambda: expect(os.statvfs(disk).f_bavail > 1000, True), 90)
    expect([server.ask(f"allocation/{each}")["ClientStatus"] for each in (greedy, modest)], ["failed", "running"])
