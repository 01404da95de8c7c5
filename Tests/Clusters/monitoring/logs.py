"""Logs that outlive their instances, and the search on the nodes."""
import json
import os
import pathlib
import random
import subprocess
import time

from harness import eventually, expect, expect_in, marks, sandbox, wait
from monitoring.health import ALONE
from monitoring.page.cluster import NODE, agent, job_file, run, running

ACLS = "acl { enabled = true }\n"
ON = 'constraint {\n attribute = "${node.unique.name}"\n value = "%s"\n}'
CRASH = 'echo s3cret > secrets/key; echo "starts $NOMAD_NAMESPACE"; echo "panic: no database" >&2; exit 3'
ONCE = 'restart { attempts = 0 }\nreschedule {\n attempts = 0\n unlimited = false\n}\n'


def test_logs(options):
    first = agent(options.nomadd, "first", 1, ALONE + ACLS).start()
    second = agent(options.nomadd, "second", 11, NODE % (4000, 4096) + ACLS).start()
    first.token = eventually(lambda: first.ask("acl/bootstrap", {})["SecretID"], 60)
    wait("the nodes", lambda: [each["Status"] for each in first.ask("nodes")] == ["ready"] * 2, 60)
    first.await_root_key()
    first.ask("namespace/team", {"Name": "team"})

    def nomad(*words, **more):
        return first.run(options.cli, list(words), **more)

    def texts(*words, **more):
        return [line.partition(" | ")[2] or line for line in nomad("job", "logs", *words, **more).splitlines()]

    def ended(count):
        found = first.ask("allocations?namespace=*")
        return sum(each["ClientStatus"] in ("failed", "complete") for each in found) == count

    run(first, job_file("web", CRASH, group=ONCE + ON % "second"))
    run(first, job_file("web", CRASH, top='namespace = "team"', group=ONCE + ON % "second"))
    run(first, job_file("report", "echo done", top='type = "batch"\nparameterized {}'))
    first.ask("job/report/dispatch", {})
    wait("their ends", lambda: ended(3), 60)
    crashed = first.ask("job/web/allocations")[0]["ID"]

    # The node removes the directory while the servers still know the allocation.
    eventually(lambda: first.ask(f"client/allocation/{crashed}/gc", method="PUT"), 60)
    wait("the removal", lambda: not (second.data / "alloc" / crashed).exists(), 60)
    expect_in(nomad("alloc", "logs", "-stderr", crashed), "panic: no database")
    expect(list((second.data / "alloc/kept-logs").rglob("key")), [])

    for path in ("web?purge=true", "web?purge=true&namespace=team", "report?purge=true"):
        first.ask(f"job/{path}", method="DELETE")

    def is_forgotten():
        first.ask("system/gc", method="PUT")
        return not first.ask("allocations?namespace=*") and not first.ask("jobs")

    wait("the collection", is_forgotten, 60, 0.5)
    wait("the directories", lambda: os.listdir(second.data / "alloc") == ["kept-logs"], 60)
    second.kill()
    second.start()
    eventually(lambda: expect(sorted(texts("web")), ["panic: no database", "starts default"]), 60)
    expect(texts("-all", "report"), ["done"])
    expect_in(nomad("alloc", "logs", crashed[:8], status=1), f"nomad logs -alloc={crashed[:8]} web")

    script = "echo PANIC again; seq 6000; touch local/more; exec tail -f local/more"
    run(first, job_file("web", script, group=ON % "first"))
    eventually(lambda: expect(texts("-grep=^6000$", "web"), ["6000"]), 60)
    expect(texts("-grep=panic", "-i", "-since=1h", "web"), ["panic: no database", "PANIC again"])
    expect(texts("-all", "-stdout", "web"), ["starts default", "PANIC again", *map(str, range(1, 6001))])
    line = json.loads(nomad("job", "logs", "-json", "-grep=panic", "web"))
    expect([line[key] for key in ("AllocationID", "Node", "Stream", "JobVersion")], [crashed, "second", "stderr", 0])
    expect_in(nomad("job", "logs", "-grep=panic", "-until=1h", "web"), "No output")
    expect_in(nomad("job", "logs", "-grep=(", "web", status=1), "missing closing )")

    follower = first.begin(options.cli, ["job", "logs", "-f", "-since=1h", "-grep=panic", "web"])
    expect_in(follower.stdout.readline(), "panic: no database")
    (first.data / "alloc" / running(first, "web")[0]["ID"] / "main/local/more").write_text("calm\npanic: anew\n")
    expect_in(follower.stdout.readline(), "panic: anew")
    follower.terminate()

    first.ask("acl/policy/team", {"Name": "team", "Rules": 'namespace "team" { capabilities = ["read-logs"] }'})
    headers = {"X-Nomad-Token": first.ask("acl/token", {"Type": "client", "Policies": ["team"]})["SecretID"]}

    def search(query):
        status, _, body = first.request(f"/v1/history/logs?grep=starts&{query}", headers=headers)
        return [each["Text"] for each in json.loads(body)["Lines"]] if status == 200 else status

    expect([search("job=web&namespace=team"), search(f"allocation={crashed}&namespace=team"), search("job=web")],
           [["starts team"], [], 403])
    expect(search("job=web&namespace=*") in (400, 403), True)

    second.kill()
    expect_in(nomad("job", "logs", "-grep=PANIC", "web", status=1), "PANIC again", "Warning: Host second")
    # Only the timeline remembers the node now, also for a job that has left no trace there.
    lost = next(each["ID"] for each in first.ask("nodes") if each["Name"] == "second")
    first.ask(f"node/{lost}/purge", method="PUT")
    run(first, job_file("quiet", group=ON % "first"))
    for job in ("web", "quiet"):
        eventually(lambda: expect_in(nomad("job", "logs", "-all", job), "Host second has left the cluster"))
    expect_in(nomad("job", "logs", "mistyped", status=1), "No job")
    expect_in(nomad("timeline", "-node=second", status=1), "No node(s) with name")


@marks.manual
def test_speed(options):
    """Compares the search for a word in 1 GB with `grep -F` on the same files. Run it with -s."""
    node = agent(options.nomadd, "node", 1, ALONE).start()
    wait("the node", lambda: [each["Status"] for each in node.ask("nodes")] == ["ready"], 60)
    line = '10.0.%d.7 - - "GET /api/orders/%d HTTP/1.1" 200 512 "Mozilla/5.0 (X11; Linux x86_64)" request_id=%x\n'
    sample = pathlib.Path(sandbox.HOME, "sample")
    text = "".join(line % (random.randrange(256), each, random.getrandbits(64)) for each in range(100_000))
    sample.write_text(text[:10_000_000 - 1] + "\n")
    script = f"for n in $(seq 100); do cat {sample}; done; echo deadlock ERROR timeout; touch local/done; sleep 9999"
    job = job_file("loud", script, group="ephemeral_disk { size = 2000 }")
    run(node, job.replace("resources {", "logs { max_files = 110 }\nresources {"))
    wait("the output", lambda: list(node.data.glob("alloc/*/main/local/done")), 600)
    files = list(node.data.glob("alloc/*/alloc/logs/main.stdout.*"))

    def memory():
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        return int(status.split("RssAnon:")[1].split()[0])

    def seconds(action):
        began = time.monotonic()
        expect_in(action(), "deadlock ERROR timeout")
        return time.monotonic() - began

    eventually(lambda: seconds(lambda: node.run(options.cli, ["job", "logs", "-since=1h", "-grep=ERROR", "loud"])))
    print(f"{sum(each.stat().st_size for each in files):,} bytes in {len(files)} files")
    before = memory()
    for word in ("deadlock", "ERROR", "timeout"):
        pairs = [(seconds(lambda: node.run(options.cli, ["job", "logs", f"-grep={word}", "loud"])),
                  seconds(lambda: subprocess.check_output(["grep", "-F", word, *files], text=True))) for _ in range(7)]
        own, peer = (sorted(each)[3] for each in zip(*pairs))
        print(f"{word}: {own:.2f} s, grep -F {peer:.2f} s, ratio {own / peer:.2f} (medians of 7)")
    print(f"the agent's memory: {before} KB before, {memory()} KB after")
