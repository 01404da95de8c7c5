"""The agent restarts, or Consul does, or both."""
import shutil

from harness import Steps, eventually, expect, expect_in, in_turn, marks, wait
from harness.consul import Consul

from .site import ENVIRONMENT, Site, check, template

READER = '{{ range service "db" }}{{ .Port }}{{ end }} {{ range services }}{{ if eq .Name "db" }}db{{ end }}{{ end }}'

STEPS = Steps()


def begin(site):
    site.consul.ask("agent/service/register", {"Name": "db", "Port": 5432})
    wait("the database", lambda: site.consul.healthy("db"))
    site.run("reader", None, template(READER))
    site.run("kept", 'tags = ["replica"]\nenable_tag_override = true\n' + check())
    site.run("ended")
    for name in ("reader", "kept", "ended"):
        site.await_deployment(name)
    wait("a healthy instance", lambda: site.consul.healthy("kept"))


def restart_and_settle(site):
    """Returns when the new agent has registered a further job, and so has been through all its services."""
    site.agent.kill()
    site.agent.start(ENVIRONMENT)
    name = f"probe-{site.agent.process.pid}"
    eventually(lambda: site.run(name, check()))
    site.await_deployment(name)
    wait("the further job", lambda: site.consul.healthy(name))


@STEPS.add
def what_others_have_set_survives_a_restart_of_the_agent(site):
    def view():
        found = site.consul.instances("kept")[0]
        return found["Service"]["Tags"], sorted(each["Name"] for each in found["Checks"] if each["ServiceID"])

    found = site.consul.instances("kept")[0]
    service = found["Service"]
    site.consul.ask(f"agent/service/maintenance/{service['ID']}?enable=true", "")
    site.consul.ask("agent/check/register", {"Name": "foreign", "ServiceID": service["ID"], "TTL": "1h"})
    # Consul's agent sends its own tags to the catalogue with each new check.
    eventually(lambda: expect(len(view()[1]), 3))
    site.consul.ask("catalog/register", {
        "Node": "one", "Address": "127.0.0.1", "SkipNodeUpdate": True, "Service": service | {"Tags": ["primary"]}})
    restart_and_settle(site)
    expect(view(), (["primary"], ["Service Maintenance Mode", "foreign", "up"]))


@STEPS.add
def the_absence_of_consul_empties_no_template(site):
    site.consul.kill()
    site.agent.kill()
    site.agent.start(ENVIRONMENT)
    try:
        eventually(lambda: expect_in(site.events("reader"), "Missing: "))
        eventually(lambda: expect([each["Kind"] for each in site.verdicts("kept")], ["service-unhealthy"]))
        site.ask("job/ended", method="DELETE")
        eventually(lambda: expect(site.allocations("ended")[0]["ClientStatus"], "complete"))
        expect(site.rendered("reader"), ["5432 db"])
    finally:
        site.consul.start()
    # Consul's catalog may be empty at first, and an agent that has never reached Consul does not miss it later.
    site.await_consul()
    wait("the catalog", lambda: site.consul.instances("kept"))
    eventually(lambda: expect(site.consul.instances("ended"), []))
    expect((site.rendered("reader"), site.restarts("reader")), (["5432 db"], 0))


@STEPS.add
def services_return_to_a_consul_that_has_lost_its_data(site):
    site.consul.kill()
    eventually(lambda: expect(site.attributes()["consul.version"], "0.0.0+unavailable"))
    site.run("later")
    shutil.rmtree(site.consul.data)
    site.consul.start()
    site.await_deployment("later")
    wait("a healthy instance", lambda: site.consul.healthy("kept"))
    eventually(lambda: expect(site.verdicts("kept"), []))
    expect(site.restarts("kept"), 0)


@STEPS.add
def a_rolling_update_waits_while_the_node_is_in_maintenance(site):
    site.run("held", count=2)
    site.await_deployment("held")
    site.consul.ask("agent/maintenance?enable=true", "")
    site.await_cause("held", "its node is in maintenance")
    site.run("held", task='env { VERSION = "2" }', count=2)

    def successors():
        return [each for each in site.allocations("held") if each["JobVersion"] == 1]

    # The event comes five seconds after Consul has listed the service, which is well past `min_healthy_time`.
    eventually(lambda: expect_in(str([each["TaskStates"] for each in successors()]), "its node is in maintenance"))
    expect((len(successors()), site.deployment("held")), (1, "running"))
    site.consul.ask("agent/maintenance?enable=false", "")
    site.await_deployment("held")


@STEPS.add
def services_go_with_a_lost_data_directory(site):
    neighbour = Site(site.agent.program, site.consul, address="127.0.0.3").await_consul()
    neighbour.run("neighbour")
    neighbour.await_deployment("neighbour")
    wait("the neighbour's instance", lambda: site.consul.instances("neighbour"))
    # While it is down, it cannot bring back a service that was removed by mistake.
    neighbour.agent.kill()
    site.agent.kill()
    site.agent.data.rename(site.agent.data.with_name("lost"))
    site.agent.start(ENVIRONMENT)
    eventually(lambda: expect({each["Service"] for each in site.consul.ask("agent/services").values()},
                              {"neighbour", "nomad", "nomad-client"}))


@marks.peers("consul")
@marks.lasts(2)
def test_restarts(options):
    site = Site([options.nomadd], Consul(options.consul)).await_consul()
    begin(site)
    in_turn(STEPS, site)
