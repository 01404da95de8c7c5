"""Where a service goes to Consul, Consul's word counts. The behaviour of Consul that is named here is that of 1.7.3."""
import time

from harness import Failure, Steps, eventually, expect, expect_in, marks, side_by_side, wait
from harness.consul import Consul, start_proxy_for_nomad

from .site import Site, check, page, template

FIRST_ROUND = Steps()
SECOND_ROUND = Steps()


def healthy_counts(site, name, interval):
    """How many healthy instances Consul lists during a rolling update of two, without repetitions.

    A new check is critical until its first probe, which comes up to an interval later.
    """
    site.run(name, check(interval=interval), count=2)
    site.await_deployment(name)
    eventually(lambda: expect(len(site.consul.healthy(name)), 2))
    old = {each["Service"]["ID"] for each in site.consul.healthy(name)}
    site.run(name, check(interval=interval), 'env { VERSION = "2" }', count=2)
    counts = [2]

    def is_over():
        healthy = {each["Service"]["ID"] for each in site.consul.healthy(name)}
        counts.extend({len(healthy)} - {counts[-1]})
        return len(healthy - old) == 2

    wait("the new version", is_over, 150, pause=0.05)
    site.await_deployment(name)
    return counts


@FIRST_ROUND.add
def a_rolling_update_always_leaves_a_healthy_instance(site):
    # A first probe may come so soon that nobody sees the instance missing.
    expect_in([[2, 1, 2, 1, 2], [2, 1, 2], [2]], healthy_counts(site, "rolling", "10s"))


@SECOND_ROUND.add
def a_requested_restart_ends_when_consul_passes_the_new_run(site):
    site.run("restarted", check(more="success_before_passing = 4"))
    site.await_deployment("restarted")
    for _ in range(2):
        site.ask(f"client/allocation/{site.allocations('restarted')[0]['ID']}/restart", {}, timeout=150)
        expect([each["Status"] for each in site.consul.local_checks("restarted")], ["passing"])
    eventually(lambda: expect(site.restarts("restarted"), 2))


@FIRST_ROUND.add
def a_version_that_consul_refuses_fails_and_replaces_no_other(site):
    site.run("refused", count=2)
    site.await_deployment("refused")
    # Consul keeps the keys that begin with "consul-" for itself.
    site.run("refused", 'meta { consul-version = "2" }', 'env { VERSION = "2" }', count=2)
    site.await_deployment("refused", "failed")
    site.await_events("refused", 'Consul has refused the service "refused"', "consul-version", "reserved")
    expect([each["JobVersion"] for each in site.allocations("refused") if each["DesiredStatus"] == "run"], [0, 1])
    eventually(lambda: expect(len(site.consul.healthy("refused")), 1))
    eventually(lambda: expect_in(" ".join(each["Cause"] for each in site.verdicts("refused")), "Consul has refused"))


@FIRST_ROUND.add
def an_update_in_place_is_judged_by_its_own_check(site):
    site.run("changed", check(interval="3s"))
    site.await_deployment("changed")
    site.run("changed", check("/missing", "3s"), deadline="8s")
    site.await_deployment("changed", "failed")
    expect(len(site.allocations("changed")), 1)
    eventually(lambda: expect([each["Status"] for each in site.consul.ask("health/checks/changed")], ["critical"]))


@SECOND_ROUND.add
def a_changed_or_added_check_takes_no_instance_out(site):
    site.run("rechecked", check(interval="3s"), count=2)
    site.await_deployment("rechecked")
    eventually(lambda: expect(len(site.consul.healthy("rechecked")), 2))
    script = 'check {\ntype = "script"\ntask = "t"\ncommand = "/bin/true"\ninterval = "5s"\ntimeout = "5s"\n}'
    site.run("rechecked", check(interval="6s") + script, count=2)
    counts = set()

    def is_over():
        counts.add(len(site.consul.healthy("rechecked")))
        return site.deployment("rechecked") == "successful"

    wait("the deployment", is_over, 150, pause=0.05)
    expect((counts, len(site.allocations("rechecked"))), ({2}, 2))


@FIRST_ROUND.add
def a_redirect_to_an_error_is_a_failure(site):
    # The server redirects to the name with a slash, and has no index there. Consul follows.
    page("folder").mkdir()
    site.run("redirected", check("/folder"), deadline="8s")
    site.await_deployment("redirected", "failed")


@FIRST_ROUND.add
def a_deployment_waits_while_consul_counts_successes(site):
    site.run("counted", check(more="success_before_passing = 8"))
    site.await_deployment("counted")
    expect([each["Status"] for each in site.consul.local_checks("counted")], ["passing"])


@FIRST_ROUND.add
def an_initial_status_is_no_result(site):
    site.run("initial", check("/missing", "10000h", 'initial_status = "passing"'), deadline="20s")
    eventually(lambda: expect([each["Status"] for each in site.consul.local_checks("initial")], ["passing"]))
    site.await_deployment("initial", "failed")


@FIRST_ROUND.add
def a_key_that_this_consul_lacks_is_refused_by_name(site):
    site.run("newer", check(more="failures_before_warning = 2"))
    site.await_deployment("newer", "failed")
    site.await_events("newer", "FailuresBeforeWarning")


@SECOND_ROUND.add
def a_partition_that_this_consul_lacks_keeps_a_job_from_the_node(site):
    site.run("parted", group='consul { partition = "other" }')
    failed = wait("the decision", lambda: [each["FailedTGAllocs"] for each in site.ask("job/parted/evaluations")
                                           if each.get("FailedTGAllocs")])[0]
    expect(failed["g"]["ConstraintFiltered"], {"${attr.consul.partition} = other": 1})
    expect(site.allocations("parted"), [])


@FIRST_ROUND.add
def check_restart_follows_consul(site):
    page("calm").touch()
    page("hasty").touch()
    restart = "check_restart {\nlimit = 2\n}"
    site.run("calm", check("/calm", more=f"failures_before_critical = 1000\n{restart}"))
    site.run("hasty", check("/hasty", more=restart))
    for name in ("calm", "hasty"):
        site.await_deployment(name)
    page("calm").unlink()
    page("hasty").unlink()
    wait("two restarts", lambda: site.restarts("hasty") >= 2)
    expect((site.restarts("calm"), len(site.consul.healthy("calm"))), (0, 1))


@FIRST_ROUND.add
def the_overview_says_what_consul_says(site):
    page("watched").touch()
    site.run("watched", check("/watched"))
    site.await_deployment("watched")
    eventually(lambda: expect(site.verdicts("watched"), []))
    page("watched").unlink()
    eventually(lambda: expect([(each["Kind"], each["Severity"]) for each in site.verdicts("watched")],
                              [("service-unhealthy", "error")]))
    site.await_events("watched", 'the check "up" of the service "watched" critical')
    results = site.ask(f"client/allocation/{site.allocations('watched')[0]['ID']}/checks").values()
    expect([(each["Status"], "404" in each["Output"]) for each in results], [("failure", True)])
    page("watched").touch()
    eventually(lambda: expect(site.verdicts("watched"), []))


@SECOND_ROUND.add
def the_overview_says_what_others_have_set_in_consul(site):
    site.run("excluded")
    site.await_deployment("excluded")
    service = wait("the service", lambda: site.consul.instances("excluded"))[0]["Service"]["ID"]
    site.consul.ask("agent/check/register", {"Name": "theirs", "ServiceID": service, "TTL": "1h"})
    site.await_cause("excluded", 'the check "theirs", which is not the job\'s, is critical')
    site.consul.ask("agent/check/pass/theirs", "")
    site.consul.ask(f"agent/service/maintenance/{service}?enable=true", "")
    site.await_cause("excluded", "the instance is in maintenance")
    site.run("excluded", 'tags = ["in-place"]')
    site.await_deployment("excluded")
    site.consul.ask(f"agent/service/maintenance/{service}?enable=false", "")
    eventually(lambda: expect(site.verdicts("excluded"), []))


@FIRST_ROUND.add
def the_keys_of_a_service_arrive_in_consul(site):
    site.run("keys", """
        tags = ["a", "${NOMAD_JOB_NAME}"]
        address = "127.0.0.9"
        kind = "api-gateway"
        enable_tag_override = true
        meta { job = "${NOMAD_JOB_NAME}" }
        tagged_addresses { public = "192.0.2.1:443" }
        weights {
          passing = 7
          warning = 3
        }
        check {
          name = "port"
          type = "tcp"
          interval = "1s"
          timeout = "5s"
          notes = "for people"
        }
        check {
          name = "script"
          type = "script"
          task = "t"
          command = "/bin/sh"
          args = ["-c", "echo slow; exit 1"]
          interval = "5s"
          timeout = "5s"
          on_update = "ignore_warnings"
        }
        """)
    site.await_deployment("keys")
    service = wait("the service", lambda: site.consul.instances("keys"))[0]["Service"]
    expect([service[key] for key in ("Tags", "Address", "Kind", "EnableTagOverride", "Weights")],
           [["a", "keys"], "127.0.0.9", "api-gateway", True, {"Passing": 7, "Warning": 3}])
    expect((service["Meta"]["job"], service["TaggedAddresses"]["public"]),
           ("keys", {"Address": "192.0.2.1", "Port": 443}))
    checks = {each["Name"]: each for each in site.consul.local_checks("keys")}
    expect(checks["port"]["Notes"], "for people")
    expect((checks["script"]["Status"], checks["script"]["Output"]), ("warning", "slow\n"))
    site.ask("job/keys", method="DELETE")
    eventually(lambda: expect(site.consul.instances("keys"), []))


@SECOND_ROUND.add
def a_name_is_split_from_its_port_and_a_missing_weight_is_one(site):
    site.run("partial", 'tagged_addresses { named = "host.example:99" }\nweights { passing = 5 }')
    service = wait("the service", lambda: site.consul.instances("partial"))[0]["Service"]
    expect(service["TaggedAddresses"]["named"], {"Address": "host.example", "Port": 99})
    expect(service["Weights"], {"Passing": 5, "Warning": 1})


@FIRST_ROUND.add
def a_canary_has_its_own_tags_and_meta_until_it_is_promoted(site):
    def listed():
        return sorted((each["Service"]["Tags"], each["Service"]["Meta"]["is"])
                      for each in site.consul.healthy("canary"))

    site.run("canary", 'tags = ["live"]\ncanary_tags = ["new"]\nmeta { is = "live" }\ncanary_meta { is = "new" }')
    site.await_deployment("canary")
    job = site.ask("job/canary")
    job["TaskGroups"][0]["Update"]["Canary"] = 1
    job["TaskGroups"][0]["Tasks"][0]["Env"] = {"VERSION": "2"}
    site.ask("jobs", {"Job": job})
    eventually(lambda: expect(listed(), [(["live"], "live"), (["new"], "new")]))
    deployment = site.ask("job/canary/deployment")["ID"]
    eventually(lambda: site.ask(f"deployment/promote/{deployment}", {"DeploymentID": deployment, "All": True}))
    site.await_deployment("canary")
    eventually(lambda: expect(listed(), [(["live"], "live")]))


@SECOND_ROUND.add
def a_canary_fails_if_consul_would_refuse_its_promotion(site):
    site.run("doomed", 'canary_meta { is = "new" }')
    site.await_deployment("doomed")
    job = site.ask("job/doomed")
    job["TaskGroups"][0]["Update"].update(Canary=1, AutoPromote=True)
    job["TaskGroups"][0]["Services"][0]["Meta"] = {"app.version": "2"}
    job["TaskGroups"][0]["Tasks"][0]["Env"] = {"VERSION": "2"}
    site.ask("jobs", {"Job": job})
    site.await_deployment("doomed", "failed")
    site.await_events("doomed", "Consul has refused", "app.version")
    eventually(lambda: expect(len(site.consul.healthy("doomed")), 1))


@SECOND_ROUND.add
def a_service_can_have_as_many_meta_keys_as_with_nomad(site):
    for count, status in ((63, "successful"), (64, "failed")):
        site.run(f"keys{count}", "meta {\n%s}" % "".join(f'k{number} = "v"\n' for number in range(count)))
        site.await_deployment(f"keys{count}", status)
    expect_in(site.consul.healthy("keys63")[0]["Service"]["Meta"], *(f"k{number}" for number in range(63)))


@SECOND_ROUND.add
def a_script_check_cannot_count_its_results(site):
    script = 'check {\ntype = "script"\ntask = "t"\ncommand = "/bin/true"\ninterval = "1s"\ntimeout = "1s"\n}'
    site.run("uncounted", script, count=0)
    job = site.ask("job/uncounted")
    job["TaskGroups"][0]["Services"][0]["Checks"][0]["SuccessBeforePassing"] = 3
    expect_in(site.ask("validate/job", {"Job": job})["Error"], "success_before_passing has no effect")


@FIRST_ROUND.add
def templates_have_the_aggregated_status_and_reachable_datacenters(site):
    site.consul.ask("agent/service/register", {"Name": "slow", "Check": {"TTL": "1h", "Status": "warning"}})
    source = '{{ range service "slow|any" }}{{ .Checks.AggregatedStatus }}{{ end }} {{ datacenters true }}'
    site.run("rendered", None, template(source))
    eventually(lambda: expect(site.rendered("rendered"), ["warning [dc1]"]))


@SECOND_ROUND.add
def a_value_that_is_no_text_is_written_as_it_is(site):
    site.consul.ask("kv/app/a", 1)
    source = ('{{ range ls "app" }}{{ if eq .Key "a" }}{{ .Value }}{{ end }}{{ end }} {{ len (tree "app" | explode) }} '
              '{{ keyOrDefault "app/store" "" | base64Encode }}')
    site.run("beside-bytes", None, template(source))
    eventually(lambda: expect(site.rendered("beside-bytes"), ["1 1 "]))
    site.consul.ask("txn", [{"KV": {"Verb": "set", "Key": "app/store", "Value": "/wD+"}}])
    eventually(lambda: expect(site.rendered("beside-bytes"), ["1 2 /wD+"]))
    site.run("of-bytes", None, template('{{ key "app/store" }}'))
    allocation = wait("the allocation", lambda: site.allocations("of-bytes"))[0]["ID"]
    local = site.agent.data / "alloc" / allocation / "t/local"
    eventually(lambda: expect([file.read_bytes() for file in local.glob("[!.]*")], [b"\xff\x00\xfe"]))


@marks.peers("consul")
@marks.lasts(2)
def test_verdicts(options):
    site = Site([options.nomadd], Consul(options.consul)).await_consul()
    # In two rounds, because Consul syncs its disk for each registration, and takes them one at a time.
    side_by_side(FIRST_ROUND, site)
    side_by_side(SECOND_ROUND, site)


@marks.peers("consul", "nomad")
def test_beside_nomad(options):
    """The same rolling update on both programs, beside one Consul."""
    consul = Consul(options.consul)
    theirs = f"""consul {{
        address = "{start_proxy_for_nomad(consul)}"
        auto_advertise = false
        server_auto_join = false
        client_auto_join = false
      }}"""
    counts = {}
    # In turn, because a client of Nomad 1.11.3 removes the services of every other client from its Consul agent.
    for name, program, settings, address in [("nomadd", [options.nomadd], "", "127.0.0.2"),
                                             ("nomad", [options.nomad, "agent"], theirs, "127.0.0.3")]:
        site = Site(program, consul, settings, address).await_consul()
        start = time.monotonic()
        counts[name] = healthy_counts(site, f"on-{name}", "20s")
        site.agent.kill()
        print(f"  {name}: healthy instances {counts[name]}, {time.monotonic() - start:.0f} s", flush=True)
    if min(counts["nomadd"]) < min(counts["nomad"]):
        raise Failure("nomadd had fewer healthy instances than Nomad")
