"""Three machines that are both server and node: what the overview and DNS say when one hangs or is drained."""
import contextlib
import signal
import time

from harness import eventually, expect, marks, passed, wait
from monitoring.health import in_dns, is_green, said, says
from monitoring.page.cluster import NODE, PORT, SERVER, agent, job_file, run, running

# No heartbeat expires during the test, so whatever is found is found by the leader's pings.
PATIENT = ' heartbeat_grace = "10m"\n'


@contextlib.contextmanager
def frozen(*agents):
    for each in agents:
        each.process.send_signal(signal.SIGSTOP)
    yield
    for each in agents:
        each.process.send_signal(signal.SIGCONT)


def lose(machines, is_leader):
    leader = wait("a leader", lambda: machines[0].ask("status/leader"))
    victim = next(each for each in machines if (f"{each.address}:4647" == leader) == is_leader)
    witness, other = (each for each in machines if each is not victim)
    with frozen(victim):
        began = time.monotonic()
        says(witness, victim.name, "The host does not answer.")
        passed(f"The node of a lost {'leader' if is_leader else 'follower'} is named",
               f"({time.monotonic() - began:.1f} s)")
        eventually(lambda: expect(in_dns("web", witness.address), 2), 20)
        expect([len(witness.ask(f"service/{name}")) for name in ("web", "shop")], [3, 2])
        index = witness.request("/v1/service/shop")[1]["X-Nomad-Index"]
        expect([each["State"] for each in witness.ask("overview")["Jobs"]], ["degraded"] * 2)
        expect(["answer" in said(witness, each.name) for each in (witness, other)], [False, False])
    eventually(lambda: expect(in_dns("web", witness.address), 3))
    expect(len(witness.ask(f"service/shop?index={index}")), 3)
    is_green(witness, "Cluster")


def move_to_twin(server):
    """A group is drained to another volume of the same name."""
    volumes = {}
    for node in server.ask("nodes")[:2]:
        volume = {"Name": "data", "PluginID": "mkdir", "NodeID": node["ID"]}
        volumes[node["ID"]] = server.ask("volume/host/create", {"Volume": volume}, "PUT")["Volume"]["ID"]
    run(server, job_file("db", group='volume "data" {\n type = "host"\n source = "data"\n}'))
    first = wait("the instance", lambda: running(server, "db"))[0]
    server.ask(f"node/{first['NodeID']}/drain", {"DrainSpec": {"Deadline": -1}})
    says(server, "db", "got another volume")
    wait("its end", lambda: server.ask(f"allocation/{first['ID']}")["ClientStatus"] == "complete")
    server.ask("job/web", method="DELETE")
    wait("the collection", lambda: server.ask("system/gc", {}, "PUT") or not server.ask("jobs?prefix=web"), pause=1)
    says(server, "db", "got another volume")
    server.ask(f"volume/host/{volumes[first['NodeID']]}", method="DELETE")
    is_green(server, "db")
    passed("A move to another volume is named until the old one is deleted, also after garbage collection")


@marks.lasts(2)
def test_lost_machine(options):
    program = options.nomadd
    machines = [agent(program, name, number, SERVER % (3, PATIENT) + NODE % (1000, 1024))
                for number, name in enumerate(("ash", "birch", "cedar"), 1)]
    for each in machines:
        each.is_favoured = True
        each.start()
    first = machines[0]
    wait("the nodes", lambda: [node["Status"] for node in first.ask("nodes")] == ["ready"] * 3)
    first.await_root_key()
    for name, group in (("web", PORT), ("shop", PORT.replace('provider = "nomad"', ""))):
        run(first, job_file(name, count=3, top="constraint { distinct_hosts = true }", group=group % name))
        wait("the deployment", lambda: first.ask(f"job/{name}/deployment")["Status"] == "successful")
    for is_leader in (True, False):
        lose(machines, is_leader)

    withdrawing = (NODE % (1000, 1024)).replace("client {", "client {\nwithdraw_failing_services = true")
    node = agent(program, "node", 11, withdrawing).start()
    wait("the node", lambda: len(node.ask("nodes")) == 4)
    eventually(lambda: expect(in_dns("web", node.address), 3))
    with frozen(*machines):
        expect(in_dns("web", node.address), 3)
    passed("DNS gives its last answer while no server answers")
    is_green(first, "Cluster")
    first.ask("job/web/scale", {"Count": 4, "Target": {"Group": "app"}})
    eventually(lambda: expect(len(first.ask("service/web")), 4))
    # The service is registered before its allocation is reported as running, and the leader pings only for those.
    wait("the fourth instance", lambda: len(running(first, "web")) == 4)
    with frozen(node):
        eventually(lambda: expect(len(first.ask("service/web")), 3), 90)
    eventually(lambda: expect(len(first.ask("service/web")), 4))
    passed("With withdraw_failing_services, a silent node leaves the catalogue whatever the provider is")
    move_to_twin(first)
