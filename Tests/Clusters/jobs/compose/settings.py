"""Variables without a checkout, copies for a branch, and the snapshot before a migration."""
import json
import re
import shlex

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker

STEPS = Steps()
SHOP = """name: shop
services:
  web:
    image: site:1
    command: sh -c 'trap exit TERM; httpd -f -p 8000 -h /data & wait'
    healthcheck: {test: "true", interval: 1s}
    env_file: .env
    volumes: ["data:/data"]
    depends_on:
      migrate: {condition: service_completed_successfully}
  migrate:
    image: site:1
    command: sh -c 'echo ${SCHEMA:-one} >/data/schema'
    environment: {LEVEL: "${LEVEL:-info}"}
    volumes: ["data:/data"]
volumes:
  data:
"""
ODD = "a \"b\" 'c' $d ${NOMAD_JOB_ID} \\n\nü #e"


def value(host, name, application="shop"):
    return host.run(f"nomad exec {application} web sh -c 'printf %s \"${{{name}-unset}}\"'")


@STEPS.add
def a_variable_is_changed_without_a_checkout(host):
    invitation = re.search(r"ni1\.\S+", host.run("nomad acl invite -policy deployer -namespace default ci"))[0]
    host.deployer = f"export NOMAD_INVITATION={invitation}; "
    for folder in ("shop", "clone"):
        (host.root / folder).mkdir()
        (host.root / folder / "compose.yaml").write_text(SHOP)
    (host.root / "shop/.env").write_text("API_KEY=live-horse\nSITE=Acme\nOLD=1\n")
    host.run("cd shop; nomad deploy")
    expect("live-horse" in host.run("nomad env shop; nomad env -json shop"), False)
    expect_in(host.run("nomad env -reveal shop"), "live-horse")
    host.run(host.deployer + f"nomad env set shop SITE=Two NEW={shlex.quote(ODD)} LEVEL=debug")
    expect([value(host, "SITE"), value(host, "NEW")], ["Two", ODD])
    host.run("nomad env unset OLD -a shop")
    expect(value(host, "OLD"), "unset")
    expect_in(host.run("cd clone; nomad deploy"), "nothing has changed")
    expect_in(host.run("cd shop; nomad deploy"), "nothing has changed", "this checkout is behind")
    expect_in(host.run("nomad env set shop SITE=Three SCHEMA=two", 1), "Nothing was changed", "SCHEMA")
    host.run("nomad rollback shop v0")
    expect([value(host, name) for name in ("SITE", "NEW", "OLD")], ["Acme", "unset", "1"])
    expect_in(host.run("cd clone; nomad deploy"), "nothing has changed")


@STEPS.add
def a_copy_gets_secrets_only_on_purpose(host):
    for command in ("nomad deploy -name staging", "COMPOSE_PROJECT_NAME=staging nomad deploy"):
        expect_in(host.run(f"cd shop; {host.deployer} {command}", 1), "API_KEY of shop", "-lose secrecy")
    expect("staging" in host.run("nomad job status; nomad var list"), False)
    (host.root / "staging.env").write_text("API_KEY=test-horse\n")
    host.run("nomad deploy -name staging -env-file staging.env shop")
    expect_in(host.run("cd shop; nomad deploy -name pr-7 -from stagin", 1), "no Compose application")
    host.run(f"cd shop; {host.deployer} nomad deploy -name pr-7 -from staging")
    expect([value(host, name, "pr-7") for name in ("API_KEY", "SITE")], ["test-horse", "unset"])
    expect_in(host.run("cd clone; nomad deploy -name pr-7 -from staging"), "nothing has changed")
    expect_in(host.run("cd shop; nomad deploy -name pr-7", 1), "API_KEY of shop")
    host.run("cd shop; nomad deploy -name pr-7 -from shop")
    expect(value(host, "API_KEY", "pr-7"), "test-horse")
    host.run("mkdir bare; cd bare; grep -v env_file ../shop/compose.yaml >compose.yaml; nomad deploy -name bare")
    expect_in(host.run("cd bare; cp ../shop/compose.yaml .; nomad deploy -name bare -from shop", 1), "API_KEY of shop")


@STEPS.add
def a_migration_has_a_snapshot_that_the_rollback_names(host):
    repository = f"{sandbox.HOME}/repository"
    host.run(f"RESTIC_PASSWORD=a-long-enough-password nomad volume backup enable -detach {repository}")
    host.run(host.deployer + "nomad remove -yes pr-7; nomad remove -yes staging")
    host.run("nomad exec shop web sh -c 'echo late >/data/row'")
    expect_in(host.run(f"cd shop; {host.deployer} SCHEMA=two nomad deploy"), "snapshot before migrate")
    expect(host.run("nomad exec shop web cat /data/schema").split(), ["two"])
    restore = re.search(r"nomad volume restore (.*)'", host.run(host.deployer + "nomad rollback shop"))[1]
    snapshot, volume = restore.split()[1:]
    for path, text in (("schema", "one"), ("row", "late")):
        expect(host.run(f"nomad volume backup cat -snapshot {snapshot} {volume} {path}").split(), [text])
    host.run(f"mv {repository} {repository}.away; touch {repository}")
    expect_in(host.run("cd shop; SCHEMA=three nomad deploy", 1), "snapshot before migrate has failed",
              "-lose snapshot")
    expect(host.run("nomad exec shop web cat /data/schema").split(), ["two"])
    host.run("cd shop; SCHEMA=three nomad deploy -lose snapshot")
    eventually(lambda: expect_in(host.run("nomad history shop"), "without a snapshot"))
    # The leader takes it, so a release through the API gets no further either.
    job = host.api("/v1/job/shop")
    for group in job["TaskGroups"]:
        group["Tasks"][0]["Env"] = (group["Tasks"][0]["Env"] or {}) | {"OTHER": "1"}
    (host.root / "job.json").write_text(json.dumps({"Job": job}))
    host.run("nomad operator api -X POST /v1/jobs <job.json")
    eventually(lambda: expect_in(str([each["StatusDescription"] for each in host.api("/v1/job/shop/deployments")
                                      if each["JobVersion"] == job["Version"] + 1]), "has failed"), 120, 1)


@marks.docker
@marks.lasts(4)
def test_settings(package):
    host = Host("host1")
    (host.config / "size.hcl").write_text("client {\n  cpu_total_compute = 8000\n  memory_total_mb = 4000\n}\n")
    start_docker([host], [Image("site:1")])
    host.run("nomadd init --client")
    host.await_cluster([host], [host])
    in_turn(STEPS, host)
