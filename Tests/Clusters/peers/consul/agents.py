"""Agents that know no address of a server: they register in Consul, and find each other there."""
import pathlib
import shutil
import signal
import statistics
import time

from harness import Agent, Failure, Steps, eventually, expect, expect_in, fetch, in_turn, marks, sandbox, wait
from harness.consul import Consul, start_proxy_for_nomad
from harness.issuer import openssl

from . import site

SERVER = "server { enabled = true  bootstrap_expect = 3 }\n"
ONLY_SERVER = "server { enabled = true  bootstrap_expect = 1 }\n"
CLIENT = site.CLIENT % ""

STEPS = Steps()


def start(program, number, settings, bind=None, **variables):
    address = f"127.0.0.{number}"
    settings += f'\nadvertise {{ http = "{address}"  rpc = "{address}"  serf = "{address}" }}'
    return Agent(program, f"agent-{number}", bind or address, settings).start(site.ENVIRONMENT | variables)


def stop(*agents):
    for agent in agents:
        agent.process.terminate()
    for agent in agents:
        agent.process.wait()


def await_cluster(server, clients):
    eventually(lambda: expect(len(server.ask("status/peers")), 3), 180)
    eventually(lambda: expect([each["Status"] for each in server.ask("nodes")], ["ready"] * clients), 180)


def await_healthy(consul, servers, clients):
    """A server has three services, and a client one."""
    eventually(lambda: expect([len(consul.healthy(name)) for name in ("nomad", "nomad-client")],
                              [3 * servers, clients]))


def make_certificate():
    certificate, key = f"{sandbox.HOME}/certificate.pem", f"{sandbox.HOME}/key.pem"
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test",
            "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate)
    return certificate, key


def programs(options, consul):
    """The words that start each program, and the environment that leads it to Consul."""
    return {"nomad": ([options.nomad, "agent"], {"CONSUL_HTTP_ADDR": start_proxy_for_nomad(consul)}),
            "nomadd": ([options.nomadd], {})}


@STEPS.add
def a_consul_that_starts_last_brings_them_together(consul, agents):
    await_cluster(agents[0], clients=2)
    await_healthy(consul, servers=3, clients=2)


@STEPS.add
def a_consul_that_has_lost_its_data_gets_the_services_again(consul, agents):
    consul.kill()
    shutil.rmtree(consul.data)
    consul.start()
    await_healthy(consul, servers=3, clients=2)


@STEPS.add
def an_agent_that_stops_takes_only_its_own_services_along(consul, agents):
    stop(agents[3])
    await_healthy(consul, servers=3, clients=1)
    eventually(lambda: expect(len(consul.instances("nomad-client")), 1))


@marks.peers("consul")
@marks.lasts(1)
def test_agents(options):
    agents = [start([options.nomadd], number, settings)
              for number, settings in enumerate([SERVER, SERVER, SERVER + CLIENT, CLIENT], 2)]
    expect([line for each in agents for line in each.log.read_text().splitlines() if "agent.consul" in line], [])
    in_turn(STEPS, Consul(options.consul), agents)


@marks.peers("consul")
def test_agents_with_a_token_and_tls(options):
    certificate, key = make_certificate()
    consul = Consul(options.consul, {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": "root", "agent": "root"}},
        "ports": {"http": 8510, "https": 8501}, "cert_file": certificate, "key_file": key}, "root")
    consul.ask("acl/policy", {"Name": "agents", "Rules": """service_prefix "nomad" { policy = "write" }
        node_prefix "" { policy = "read" }"""})
    file = pathlib.Path(sandbox.HOME, "token")
    file.write_text("unknown")
    agents = [start([options.nomadd], number, settings, CONSUL_HTTP_ADDR="https://localhost:8501",
                    CONSUL_CACERT=certificate, CONSUL_HTTP_TOKEN_FILE=str(file))
              for number, settings in enumerate([SERVER] * 3 + [CLIENT], 2)]
    eventually(lambda: expect_in(agents[0].log.read_text(), "Consul denies this agent access", "consul.token"))

    def give_new_token():
        token = consul.ask("acl/token", {"Policies": [{"Name": "agents"}]})
        file.write_text(token["SecretID"])
        for agent in agents:
            agent.process.send_signal(signal.SIGHUP)
        return token["AccessorID"]

    first = give_new_token()
    await_cluster(agents[0], clients=1)
    await_healthy(consul, servers=3, clients=1)
    give_new_token()
    wait("new registrations", lambda: agents[0].log.read_text().count("registered this agent") >= 6)
    fetch(f"{consul.url}/v1/acl/token/{first}", method="DELETE", headers={"X-Consul-Token": "root"})
    stop(agents[0])
    eventually(lambda: expect(len(consul.instances("nomad")), 6))


def passing_catalog(consul, check_count):
    """The four services of an agent without their IDs. The output of a check names what it has probed."""
    rows = [({key: value for key, value in each["Service"].items() if key not in ("ID", "CreateIndex", "ModifyIndex")},
             [(check["Name"], check["Type"], check["Output"].partition(" Output:")[0])
              for check in each["Checks"] if check["ServiceID"]])
            for name in consul.ask("catalog/services") if name != "consul" for each in consul.healthy(name)]
    expect((len(rows), sum(len(checks) for _, checks in rows)), (4, check_count))
    return sorted(rows, key=str)


@marks.peers("consul", "nomad")
@marks.lasts(3)
def test_agents_are_listed_like_nomads(options):
    consul = Consul(options.consul)
    both = programs(options, consul)
    certificate, key = make_certificate()
    tls = f'tls {{ http = true  ca_file = "{certificate}"  cert_file = "{certificate}"  key_file = "{key}"  %s }}\n'
    named = """consul {
        tags = ["traefik.enable=true", "traefik.http.routers.nomad.rule=Host(`nomad.example`)"]
        checks_use_advertise = true
        server_service_name = "bosses"  client_service_name = "workers"
        server_http_check_name = "a"  server_rpc_check_name = "b"  server_serf_check_name = "c"
        client_http_check_name = "d"  server_failures_before_critical = 2
      }"""

    def listed_by(name, settings, check_count):
        program, variables = both[name]
        former = consul.ask("agent/services").keys()
        agent = start(program, 2, ONLY_SERVER + CLIENT + settings, "0.0.0.0", **variables)
        eventually(lambda: expect(former & consul.ask("catalog/node/one")["Services"].keys(), set()))
        return agent, eventually(lambda: passing_catalog(consul, check_count))

    for number, case in enumerate([("acl { enabled = true }", 4), (tls % "" + named, 4),
                                   (tls % "verify_https_client = true", 2)]):
        nomad, theirs = listed_by("nomad", *case)
        # This leaves its entries to nomadd, which must replace them.
        nomad.kill()
        nomad.data.rename(nomad.data.with_name(f"theirs-{number}"))
        nomadd, ours = listed_by("nomadd", *case)
        expect(ours, theirs)
        stop(nomadd)
        nomadd.data.rename(nomadd.data.with_name(f"ours-{number}"))
        eventually(lambda: expect(list(consul.ask("catalog/services")), ["consul"]))


@marks.peers("consul", "nomad")
@marks.lasts(2)
def test_agents_of_either_program_find_the_other(options):
    consul = Consul(options.consul)
    both = programs(options, consul)
    for first, listed, seeker in [(10, "nomad", "nomadd"), (20, "nomadd", "nomad")]:
        # One program only registers, and the other only looks.
        quiet, hidden = (f'consul {{ {key} = false  server_service_name = "of-{listed}" }}'
                         for key in ("server_auto_join", "auto_advertise"))
        agents = [start(both[listed][0], first + number, SERVER + quiet, **both[listed][1]) for number in range(2)]
        eventually(lambda: expect(len(consul.instances(f"of-{listed}")), 6))
        expect(len(agents[1].ask("agent/members")["Members"]), 1)
        agents += [start(both[seeker][0], number, role + hidden, **both[seeker][1])
                   for number, role in enumerate([SERVER, CLIENT], first + 2)]
        await_cluster(agents[0], clients=1)
        expect((len(consul.instances(f"of-{listed}")), consul.instances("nomad-client")), (6, []))
        for agent in agents:
            agent.kill()


@marks.manual
@marks.peers("consul", "nomad")
def test_speed_of_forming(options):
    """The time to a leader from the start of the last of three servers, which is five seconds late."""
    consul = Consul(options.consul)
    both = programs(options, consul)
    Agent.is_favoured = True
    times = {name: [] for name in both}
    for run, name in enumerate([*both] * 5, 1):
        program, variables = both[name]
        settings = SERVER + f'consul {{ server_service_name = "run-{run}" }}'
        agents = [start(program, 10 * run + number, settings, **variables) for number in range(2)]
        time.sleep(5)
        began = time.monotonic()
        agents.append(start(program, 10 * run + 2, settings, **variables))
        # A request for the leader would be held while there is none, and be tried again at the server's own pace.
        wait("a leader", lambda: any("leadership acquired" in each.log.read_text() for each in agents), 180, 0.01)
        times[name].append(round(time.monotonic() - began, 3))
        await_cluster(agents[2], clients=0)
        stop(*agents)
    ratio = statistics.median(times["nomad"]) / statistics.median(times["nomadd"])
    print(f"seconds to a leader: {times}; nomadd is {ratio:.1f} times as fast")
    if ratio < 5:
        raise Failure("nomadd should be five times as fast")
