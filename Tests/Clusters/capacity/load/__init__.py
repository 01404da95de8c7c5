"""`nomad-bench load` as an operator uses it, against secured servers of both programs."""
import os
import re
import signal
import subprocess

import pytest

from harness import Agent, Authority, Steps, eventually, expect, expect_in, in_turn, processes, sandbox, wait
from monitoring.alerts import Receiver

from .servers import Bench, Servers, SetUpServers

# No machine is so busy that it misses these limits.
LOAD = "load -limit 5m -change-limit 5m -gap-limit 5m -outages 100"
OPERATIONS = ["heartbeat", "fetch allocations", "report status", "register service", "deregister service", "read",
              "dispatch", "deploy", "submit to start"]

STEPS = Steps()


def job(name, **fields):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["1000"]}}
    return {"Job": {"ID": name, "TaskGroups": [{"Name": "g", "Tasks": [task]}]} | fields}


@STEPS.add
def refusals(options, cluster):
    def refused(words, changes, *parts, mounts=":"):
        bench = Bench(options, words, cluster.environment | changes, mounts)
        expect_in(bench.end(1), *parts)
        expect(bench.output.count("\n"), 1)

    host = cluster.agent.address
    refused(f"load https://{host}:4647", {}, "port")
    refused(f"load http://{host}:4646", {}, "https://")
    refused("load", {"NOMAD_TOKEN": "11111111-1111-1111-1111-111111111111"}, "management token")
    refused("load", {"NOMAD_CACERT": Authority([options.cli], "other").file}, "NOMAD_CACERT")
    refused("load", {}, "-client-cert", mounts=f"mount -t tmpfs none {cluster.agent.data}; "
                                               f"mount --bind /dev/null {cluster.config}/tls/agent-key.pem")
    refused("clean default", {}, "is no run")
    for words in (f"rpc -address {host}:4647", f"rpc -address {host}:4646", f"scale -address {host}:4647 -nodes 1"):
        refused(words, {})
    invite = ["acl", "invite", "-policy", "admin", "guest"]
    printed = eventually(lambda: cluster.agent.run(options.cli, invite, environment=cluster.environment))
    invited = Bench(options, "load", {"NOMAD_INVITATION": re.search(r"ni1\.\S+", printed)[0]})
    expect_in(invited.end(1), "as root on a server")


@STEPS.add
def verdicts(options, cluster):
    """Two runs at once: one misses its limit, and a ramp outgrows the connections that its address may have."""
    before = cluster.contents()
    missed = Bench(options, "load -c3 -d1s -limit 1us", cluster.environment)
    ramp = Bench(options, f"{LOAD} -c 65 -step 100 -up-to 130 -d 2s -allocations 1", cluster.environment)
    expect_in(missed.end(2), "FAIL: with 3 clients")
    # An election can cover all of so short a stage.
    text = ramp.end(0, 2)
    if not any(stage["outages"] for stage in ramp.report["stages"]):
        expect_in(text, "PASS: 130 clients", "rpc_max_conns_per_client = 0")
    compared = Bench(options, f"compare {ramp.file('json')} {missed.file('json')} -html both.html")
    expect_in(compared.end(0), "heartbeat, p99", "FAIL")
    expect_in(compared.file("html").read_text(), "<polyline")
    expect(cluster.contents(), before)


@STEPS.add
def endings(options, cluster):
    before = cluster.contents()
    benches = [Bench(options, f"{LOAD} -c 3 -R 2 -d 1h", cluster.environment) for _ in range(3)]
    interrupted, killed, lost = [bench.await_measuring() for bench in benches]
    killed.process.kill()
    wait("the standby's clean-up", lambda: killed.run not in str(cluster.contents()), 180)

    name = lost.run
    os.kill(next(pid for pid, line in processes().items() if "-standby" in line and name in line), signal.SIGKILL)
    lost.process.kill()
    lost.end(-signal.SIGKILL)
    eventually(lambda: cluster.ask("jobs", job("stray", Namespace=name, Type="batch", ParameterizedJob={})))
    expect_in(Bench(options, "clean", cluster.environment).end(1),
              f"{interrupted.run} may still be running", 'the job "stray"')
    expect_in(cluster.contents()[1], "stray", f"{interrupted.run}-0")
    eventually(lambda: cluster.ask(f"job/stray?namespace={name}&purge=true", method="DELETE"))

    interrupted.process.send_signal(signal.SIGINT)
    expect_in(interrupted.end(130), "INTERRUPTED", "with 3 nodes")
    expect_in(Bench(options, "clean", cluster.environment).end(0), f"Removed {name}")
    expect(cluster.contents(), before)


@STEPS.add
def leader_killed(options, cluster):
    """As root on a server, without a flag or a variable for the cluster."""
    before = cluster.contents()
    bench = Bench(options, f"{LOAD} -c 20 -d 20s",
                  mounts=f"mount -t tmpfs none /etc; ln -s {cluster.config} /etc/nomadd.d").await_measuring()
    placed = eventually(lambda: cluster.ask("allocations?namespace=*&task_states=false"))
    leader = cluster.leader()
    leader.kill()
    expect({(each["JobID"] == "everywhere", each["NodeName"] == "real") for each in placed},
           {(True, True), (False, False)})
    expect_in(bench.end(0), "PASS: 20 clients", f"{leader.name}.global stopped answering", "became the leader", "a gap")
    print(bench.output)
    expect([row["name"] for row in bench.report["stages"][0]["rows"]], OPERATIONS + ["change to all clients"])
    expect(cluster.contents(), before)


@pytest.mark.measures
@pytest.mark.root
@pytest.mark.lasts(2)
def test_load(options):
    receiver = Receiver()
    cluster = SetUpServers(options, f'server {{ alerts {{ webhook = "{receiver.url}" delay = "2s" }} }}')
    config = f"{sandbox.HOME}/real.d"
    real = Agent([options.nomadd, "--config", config], "real", "10.9.0.4",
                 'plugin "raw_exec" { config { enabled = true } }')
    sandbox.shell(f"ip address add {real.address}/32 dev lo")
    token = subprocess.check_output([options.nomadd, "join-token", "--config", cluster.config, "client"], text=True)
    sandbox.shell(f"{options.nomadd} join --no-start --name real --bind {real.address} --config {config} "
                  f"--data-dir {real.data} {token}")
    cluster.clients.append(real)
    cluster.start_clients()
    eventually(lambda: cluster.ask("jobs", job("everywhere", Type="system", NodePool="all")))
    eventually(lambda: cluster.ask("namespace/nomad-bench-12345678", {"Name": "nomad-bench-12345678"}))
    wait("the real job", lambda: cluster.ask("job/everywhere/allocations"))

    def no_alert(*_):
        """The alert about the killed server shows that alerts arrive."""
        wait("an alert", lambda: receiver.taken, 180)
        expect([body for _, body in receiver.taken if "nomad-bench" in body], [])

    in_turn(STEPS + [no_alert], options, cluster)


@pytest.mark.heavy
@pytest.mark.peers("nomad")
def test_load_of_nomad(options):
    cluster = Servers(options, [options.nomad, "agent"], count=1, is_favoured=True)
    before = cluster.contents()
    for flags in (cluster.authority.issue("client").flags, []):
        bench = Bench(options, f"{LOAD} -c 10 -d 5s {' '.join(flags)}", cluster.environment)
        expect_in(bench.end(0), "Testing Nomad 1.", "PASS: 10 clients", "did not follow the catalog")
        print(bench.output)
        expect([row["name"] for row in bench.report["stages"][0]["rows"]], OPERATIONS)
        expect(cluster.contents(), before)
