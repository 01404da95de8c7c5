"""Services that an update changes in place, beside a Consul 1.7.3 that keeps the output of checks or discards it."""
import json
import signal

from harness import Steps, eventually, expect, in_turn, marks, side_by_side, wait
from harness.consul import Consul

from .site import ENVIRONMENT, Site, check, page, template

OVERRIDABLE = 'tags = ["replica"]\nenable_tag_override = true'

FIRST_ROUND = Steps()
SECOND_ROUND = Steps()
ALONE = Steps()
WITHOUT_OUTPUT = Steps()


def of_task(name, lines):
    return f'service {{\nname = "{name}"\nport = "http"\n{lines}\n}}\n'


def begin(site, name, service, count=1):
    site.run(name, service, count=count)
    site.await_deployment(name)
    eventually(lambda: expect(len(site.consul.healthy(name)), count))


def fewest_healthy(site, name, status):
    """The fewest healthy instances that Consul lists until the deployment has ended with `status`."""
    counts = set()

    def is_over():
        counts.add(len(site.consul.healthy(name)))
        return site.deployment(name) in ("successful", "failed")

    wait("the deployment", is_over, 150, pause=0.05)
    expect(site.deployment(name), status)
    return min(counts)


@FIRST_ROUND.add
def a_service_that_moves_to_its_task_keeps_its_instances(site):
    # Nomad 1.11.3 has no healthy instance until Consul's first probes.
    begin(site, "moved", check(interval="4s"), count=2)
    site.run("moved", None, of_task("moved", check(interval="4s")), count=2)
    expect((fewest_healthy(site, "moved", "successful"), len(site.allocations("moved"))), (2, 2))
    eventually(lambda: expect([each["Service"]["ID"][-13:] for each in site.consul.instances("moved")],
                              ["-t-moved-http"] * 2))


@FIRST_ROUND.add
def a_move_that_consul_refuses_leaves_the_service_until_its_job_stops(site):
    begin(site, "stuck", "")
    site.run("stuck", None, of_task("stuck", 'meta { consul-version = "2" }'))
    expect((fewest_healthy(site, "stuck", "failed"), len(site.consul.healthy("stuck"))), (1, 1))
    site.ask("job/stuck", method="DELETE")
    eventually(lambda: expect(site.consul.instances("stuck"), []))


@SECOND_ROUND.add
def a_script_check_has_the_variables_of_its_task_and_no_input(site):
    first = ('task "first" {\ndriver = "raw_exec"\nlifecycle { hook = "prestart" }\n'
             'config { command = "/bin/true" }\n}')
    script = ('check {\ntype = "script"\ntask = "t"\ncommand = "/bin/sh"\ninterval = "1s"\ntimeout = "20s"\n'
              'args = ["-c", "cat && test ${NOMAD_TASK_NAME} = t"]\n}')
    site.run("scoped", script, group=first)
    site.await_deployment("scoped")


@SECOND_ROUND.add
def the_result_of_a_former_script_proves_nothing(site):
    script = ('check {\nname = "c"\ntype = "script"\ntask = "t"\ncommand = "/bin/sh"\ninterval = "1s"\n'
              'timeout = "60s"\nargs = ["-c", "%s"]\n}')
    site.run("rewritten", script % "echo fine")
    site.await_deployment("rewritten")
    site.run("rewritten", script % "sleep 30; exit 2", deadline="8s")
    site.await_deployment("rewritten", "failed")


@SECOND_ROUND.add
def services_whose_names_become_equal_keep_their_checks(site):
    site.run("twin", check("/missing"), group='service {\nname = "${NOMAD_JOB_NAME}"\nport = "http"\n}', deadline="8s")
    site.await_deployment("twin", "failed")
    eventually(lambda: expect([len(site.consul.instances("twin")), len(site.consul.healthy("twin"))], [2, 1]))


def override_tags(site, service):
    """Consul 1.7.3 undoes the tags of a registration that meets its full sync, as in its first seconds."""
    def register():
        site.consul.ask("agent/service/register", {"Name": service["Service"], "Tags": ["primary"]} | {
            key: service[key] for key in ("ID", "Address", "Port", "Meta", "Weights", "EnableTagOverride")})
        expect([each["Service"]["Tags"] for each in site.consul.instances(service["Service"])
                if each["Service"]["ID"] == service["ID"]], [["primary"]])
        expect(site.consul.ask("agent/services")[service["ID"]]["Tags"], ["primary"])

    eventually(register)


@FIRST_ROUND.add
def maintenance_and_overridden_tags_move_with_a_service(site):
    def run(is_moved):
        # The other service has the same name, and an ID that comes first.
        both = of_task("serviced", OVERRIDABLE) + of_task("serviced", OVERRIDABLE).replace('"http"', '"1"')
        site.run("serviced", None, **{"task" if is_moved else "group": both})

    def view():
        return sorted((each["Service"]["ID"].partition("-t-serviced-")[2], each["Service"]["Tags"],
                       [one["Notes"] for one in each["Checks"] if one["ServiceID"]])
                      for each in site.consul.instances("serviced"))

    def serving():
        return [each["Service"] for each in site.consul.healthy("serviced") if each["Service"]["Port"] != 1]

    def has_moved():
        served.extend(serving())
        expect(view(), [("1", ["replica"], []), ("http", ["primary"], ["new disk"])])

    run(is_moved=False)
    site.await_deployment("serviced")
    [service] = wait("the service", serving)
    override_tags(site, service)
    site.consul.ask(f"agent/service/maintenance/{service['ID']}?enable=true&reason=new%20disk", "")
    wait("the maintenance", lambda: not serving())
    served = []
    run(is_moved=True)
    eventually(has_moved, pause=0.01)
    expect(served, [])
    site.await_deployment("serviced")
    site.consul.ask(f"agent/service/maintenance/{service['ID'].replace('-group-g-', '-t-')}?enable=false", "")
    wait("the end of the maintenance", serving)


@FIRST_ROUND.add
def tags_that_were_just_overridden_survive_an_update(site):
    begin(site, "promoted", OVERRIDABLE)
    override_tags(site, site.consul.instances("promoted")[0]["Service"])
    site.run("promoted", OVERRIDABLE + '\nmeta { release = "2" }')
    eventually(lambda: expect([(each["Service"]["Meta"]["release"], each["Service"]["Tags"])
                               for each in site.consul.instances("promoted")], [("2", ["primary"])]))


@FIRST_ROUND.add
def services_go_whatever_their_group_is_called(site):
    site.run("slashed", count=0)
    job = site.ask("job/slashed")
    job["TaskGroups"] = [job["TaskGroups"][0] | {"Name": name, "Count": 1} for name in ("a//b", "a/./b", "a/b ?%")]
    site.ask("jobs", {"Job": job})
    eventually(lambda: expect(len(site.consul.instances("slashed")), 3))
    site.ask("job/slashed", method="DELETE")
    eventually(lambda: expect([each["Service"]["ID"] for each in site.consul.instances("slashed")], []))


@FIRST_ROUND.add
def a_tagged_address_goes_when_the_job_drops_it(site):
    def addresses():
        found = site.consul.instances("readdressed")[0]["Service"]["TaggedAddresses"]
        return {name: each["Address"] for name, each in found.items()}

    begin(site, "readdressed", 'tagged_addresses {\npublic = "192.0.2.1"\nwan_ipv4 = "192.0.2.2"\n}')
    for lines, wan in (('tagged_addresses { wan_ipv4 = "192.0.2.2" }', "192.0.2.2"), ("", "127.0.0.1")):
        site.run("readdressed", lines)
        site.await_deployment("readdressed")
        eventually(lambda: expect(addresses(), {"lan_ipv4": "127.0.0.1", "wan_ipv4": wan}))


@ALONE.add
def a_restart_of_the_agent_proves_no_changed_check(site):
    begin(site, "unproven", check())
    # This check is not probed during the test, and keeps the status that it has inherited.
    site.run("unproven", check("/missing", "10000h"), deadline="12s")
    eventually(lambda: expect([(each["Status"], each["Output"]) for each in site.consul.local_checks("unproven")],
                              [("passing", "")]))
    site.agent.kill()
    site.agent.start(ENVIRONMENT)
    site.await_deployment("unproven", "failed")


@ALONE.add
def new_tags_arrive_after_both_sides_have_restarted(site):
    begin(site, "retagged", 'tags = ["old"]\nenable_tag_override = true')
    # A stopped Consul takes 15 s to be missed. Until then the node advertises it, and so gets the update.
    site.consul.process.send_signal(signal.SIGSTOP)
    site.run("retagged", 'tags = ["new"]\nenable_tag_override = true')
    site.await_cause("retagged", "Consul is not available")
    site.agent.kill()
    site.consul.kill()
    site.consul.start()
    site.agent.start(ENVIRONMENT)
    eventually(lambda: expect(site.consul.instances("retagged")[0]["Service"]["Tags"], ["new"]))


def a_consul_without_a_leader_empties_no_list_of_datacenters(site):
    site.run("elected", None, template("{{ datacenters true }}"))
    site.await_deployment("elected")
    site.consul.kill()
    peers = [{"id": (site.consul.data / "node-id").read_text(), "address": "127.0.0.1:8300"},
             {"id": "11111111-1111-4111-8111-111111111111", "address": "127.0.0.77:8300"}]
    (site.consul.data / "raft/peers.json").write_text(json.dumps(peers))
    site.consul.start(has_leader=False)
    # A new task is given the same answers.
    site.run("waiting", None, template("{{ datacenters true }}"))
    wait("Consul's error", lambda: "No cluster leader" in site.events("waiting"))
    expect((site.rendered("elected"), site.restarts("elected")), (["[dc1]"], 0))


@WITHOUT_OUTPUT.add
def an_update_in_place_succeeds_without_the_output_of_checks(site):
    begin(site, "quiet", check())
    site.run("quiet", check(interval="2s"))
    expect(fewest_healthy(site, "quiet", "successful"), 1)


@WITHOUT_OUTPUT.add
def check_restart_works_without_the_output_of_checks(site):
    page("mute").touch()
    begin(site, "mute", check("/mute", more="check_restart {\nlimit = 2\n}"))
    page("mute").unlink()
    wait("a restart", lambda: site.restarts("mute"))


@marks.peers("consul")
@marks.lasts(2)
def test_changes(options):
    site = Site([options.nomadd], Consul(options.consul)).await_consul()
    side_by_side(FIRST_ROUND, site)
    side_by_side(SECOND_ROUND, site)
    in_turn(ALONE, site)


@marks.peers("consul")
@marks.lasts(1)
def test_without_the_output_of_checks(options):
    site = Site([options.nomadd], Consul(options.consul, {"discard_check_output": True})).await_consul()
    side_by_side(WITHOUT_OUTPUT, site)
    in_turn([a_consul_without_a_leader_empties_no_list_of_datacenters], site)
