"""What an application needs in its second week: a task on a schedule, and one-off commands."""
import json

from harness import Steps, eventually, expect, expect_in, in_turn, marks
from harness.host import Host
from harness.images import Image, start_docker

STEPS = Steps()
SHOP = """services:
  web:
    image: site:1
    command: sh -c 'echo page >/data/index.html; trap exit TERM; httpd -f -p 8000 -h /data & wait'
    expose: [8000]
    healthcheck: {{test: "true", interval: 1s}}
    environment: {{EDITION: {edition}}}
    volumes: ["data:/data"]
  nightly:
    image: site:1
    command: sh -ec 'echo "{edition} $$(wget -qO- web:8000) $$(echo $$API_KEY | wc -c)" | tee -a /data/runs; {rest}'
    env_file: .env
    volumes: ["data:/data"]
    restart: always
    profiles: [cron]
    x-schedule: "{schedule}"
volumes:
  data:
"""
NEVER = "0 0 29 2 * Europe/Berlin"


def deploy(host, edition, rest="true", schedule=NEVER, status=0):
    (host.root / "shop").mkdir(exist_ok=True)
    (host.root / "shop/.env").write_text("API_KEY=correct-horse\n")
    (host.root / "shop/compose.yaml").write_text(SHOP.format(edition=edition, rest=rest, schedule=schedule))
    return host.run("cd shop; nomad deploy", status)


def runs(host):
    return host.run("nomad exec shop web sh -c 'touch /data/runs; cat /data/runs'").splitlines()


@STEPS.add
def a_wrong_schedule_is_refused(host):
    expect_in(deploy(host, "a", schedule="3 o'clock", status=1), "compose.yaml:", "five fields")
    expect_in(deploy(host, "a", schedule="0 25 * * *", status=1), "the schedule of nightly")
    expect_in(deploy(host, "a", schedule="0 3 * * * Europe/Bonn", status=1), "no time zone")
    expect_in(deploy(host, "a", schedule="0 3 31 2 *", status=1), "no date has")


@STEPS.add
def a_run_has_the_release_with_its_secrets_volumes_and_names(host):
    deploy(host, "a")
    expect(runs(host), [])
    expect_in(host.run("nomad restart shop nightly"), "a page 14")
    expect(runs(host), ["a page 14"])
    expect_in(host.run("nomad logs shop nightly"), "a page 14")
    expect_in(host.run("nomad logs shop"), "a page 14")
    eventually(lambda: expect_in(host.run("nomad history shop nightly"), "shop.nightly finished after ",
                                 "s with exit code 0"))
    (row,) = (each for each in host.api("/v1/overview")["Jobs"] if each["ID"] == "shop")
    expect(row["NextRuns"]["nightly"][4:], "-02-29T00:00:00+01:00")
    expect_in(host.run("nomad scale shop nightly=2", 1), "count must be 0")
    expect_in(host.run("nomad status shop"), f"scheduled: {NEVER}, next at ", "-02-29T00:00:00+01:00")
    expect_in(host.run("nomad exec -new shop nightly true", 1), "nomad restart shop nightly")


@STEPS.add
def a_run_never_gets_the_service_of_another_application(host):
    host.run("cd shop; nomad deploy -name other -lose secrecy")
    deploy(host, "a", rest="ping -c1 -W1 web 2>&1 | head -1 >>/data/runs")
    host.run("nomad scale shop web=0")
    eventually(lambda: expect_in(host.run("nomad status shop"), "stopped"))
    host.run("nomad restart shop nightly")
    deploy(host, "a")
    expect(runs(host)[-2:], ["a  14", "ping: bad address 'web'"])
    host.run("nomad remove -yes other")


@STEPS.add
def a_failed_run_is_a_problem_and_is_not_repeated(host):
    deploy(host, "b", rest="exit 3")
    expect_in(host.run("nomad job periodic force shop nightly", 1), "code 3")
    eventually(lambda: expect_in(host.run("nomad history shop nightly"), "s with exit code 3"))
    host.run("nomad system gc")
    expect_in(host.run("nomad status"), "The last run of nightly failed", "code 3", "periodic force shop nightly")
    host.run("nomad rollback shop")
    host.run("nomad restart shop nightly")
    expect("nightly" in host.run("nomad status"), False)
    expect(runs(host)[-2:], ["b page 14", "a page 14"])


@STEPS.add
def a_release_lets_a_run_finish_and_a_removal_ends_it(host):
    waiting = "until [ -e /data/go ]; do sleep 0.2; done; rm /data/go; echo done >>/data/runs"
    deploy(host, "c", rest=waiting, schedule="* * * * *")
    eventually(lambda: expect(runs(host)[-1], "c page 14"), 150, 1)
    expect_in(host.run("nomad restart shop nightly", 1), "still running")
    deploy(host, "d", rest="sleep 1000")
    host.run("nomad exec shop web touch /data/go")
    eventually(lambda: expect(runs(host)[-2:], ["c page 14", "done"]))
    eventually(lambda: host.run("nomad restart -detach shop nightly"))
    eventually(lambda: expect(runs(host)[-1], "d page 14"))
    host.run("nomad remove -yes shop")
    expect(host.api("/v1/jobs"), [])
    eventually(lambda: expect_in(host.run("nomad history shop"), "removed (by", "volume default--shop-data deleted"))


@STEPS.add
def copies_of_a_service_run_at_once(host):
    deploy(host, "e")
    for _ in range(2):
        output = host.run("for n in 1 2 3 4; do nomad exec -new shop web echo copy$n </dev/null & done; wait")
        expect(sorted(word for word in output.split() if word.startswith("copy")), [f"copy{n}" for n in range(1, 5)])


@STEPS.add
def a_misspelt_name_is_an_error_and_all_times_are_local(host):
    expect_in(host.run("nomad job logs -grep ERROR -task wbe shop", 1), "nightly, web")
    expect_in(host.run("nomad history shpo", 1), "no job")
    expect_in(host.run("nomad exec -new shop nightly"), "e page 14")
    for command in ("logs shop nightly", "history shop"):
        expect_in(host.run(f"TZ=Asia/Kolkata nomad {command}"), "+05:30 ")
    expect(json.loads(host.run("TZ=Asia/Kolkata nomad logs -json -n 1 shop nightly"))["Time"][-1], "Z")


@marks.docker
@marks.lasts(4)
def test_daily(package):
    host = Host("host1")
    (host.config / "size.hcl").write_text("client {\n  cpu_total_compute = 8000\n  memory_total_mb = 4000\n}\n")
    start_docker([host], [Image("site:1")])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    in_turn(STEPS, host)
