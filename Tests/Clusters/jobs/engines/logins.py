"""Images from a registry: logins, fresh pulls and time limits."""
import base64
import json
import os
import subprocess

from harness import Steps, expect, expect_in

from .registry import ADDRESS, PASSWORD, PRIVATE, USER
from .site import shows

STEPS = Steps()


def pull(site, repository, agent="plain", **config):
    registry = PRIVATE if repository.startswith("private/") else ADDRESS
    return site.run("cat /origin", agent, image=f"{registry}/{repository}:1", **config)


@STEPS.add
@shows("auth", "auth.username", "auth.password", "auth.server_address", "auth.email", "docker.auth.helper")
def a_login_of_the_job_or_of_a_helper_is_used(site):
    expect_in(site.refusal(image=f"{PRIVATE}/private/none:1"), "Failed to pull")
    login = {"username": USER, "password": PASSWORD, "server_address": "elsewhere.example", "email": "a@example.com"}
    job = site.start("cat /origin", image=f"{PRIVATE}/private/job:1", auth=[login]).finish()
    expect(job.output(), "private/job 1\n")
    expect_in(job.events(), "Ignored in config: auth.email, auth.server_address")
    expect(pull(site, "private/helper", "particular"), "private/helper 1")


@STEPS.add
@shows("docker.auth.config", "auth_soft_fail")
def the_file_of_logins_is_read_by_dockers_rules(site):
    def stored(password, key=PRIVATE, gap=""):
        text = base64.b64encode(f"{USER}:{password}".encode()).decode()
        return {"auths": {key: {"auth": text[:4] + gap + text[4:]}}}

    def works_for_docker(name):
        words = ["docker", "--config", site.home / "docker", "pull", f"{PRIVATE}/private/by-hand/{name}:1"]
        environment = {"PATH": f"{site.home}/bin:{os.environ['PATH']}"}
        return subprocess.run(words, env=environment, capture_output=True).returncode == 0

    file = site.home / "logins.json"
    (site.home / "docker").mkdir()
    (site.home / "docker/config.json").symlink_to(file)
    working = {
        "stored": stored(PASSWORD), "own": stored("old") | {"credHelpers": {PRIVATE: "ours"}},
        "store": stored("old") | {"credsStore": "ours"}, "failing-store": stored(PASSWORD) | {"credsStore": "broken"},
        "line-break": stored(PASSWORD, gap="\n"), "url": stored(PASSWORD, f"https://{PRIVATE}/v1/"),
        "capitals": {"auths": {PRIVATE: {"Username": USER, "PASSWORD": PASSWORD}}}}
    failing = {"old": stored("old"), "inexact-helper": {"credHelpers": {f"https://{PRIVATE}": "ours"}}}
    for name, logins in (working | failing).items():
        file.write_text(json.dumps(logins))
        if not site.engine.is_podman:
            expect((name, works_for_docker(name)), (name, name in working))
        if name in working:
            expect(pull(site, f"private/{name}", "open"), f"private/{name} 1")
        else:
            expect_in(site.refusal("open", image=f"{PRIVATE}/private/{name}:1"), "Failed to pull")
    # Podman stores logins for parts of a registry.
    parts = stored("old", f"{PRIVATE}/private")["auths"] | stored(PASSWORD, f"{PRIVATE}/private/team")["auths"]
    file.write_text(json.dumps({"auths": parts}))
    expect(pull(site, "private/team/app", "open"), "private/team/app 1")
    file.write_text("")
    expect(pull(site, "public", "open"), "public 1")
    file.write_text(json.dumps({"credHelpers": {ADDRESS: "broken"}}))
    expect_in(site.refusal("open", image=f"{ADDRESS}/soft:1"), "docker-credential-broken", "locked")
    expect(pull(site, "soft", "open", auth_soft_fail=True), "soft 1")


@STEPS.add
@shows("image", "force_pull")
def a_tag_is_pulled_again_only_on_request(site):
    agent = site.agent("idle")

    def edition(**config):
        job = site.start("cat /origin >/local/origin", agent, image=f"{ADDRESS}/moving:1", **config).finish()
        return (job.directory / "t/local/origin").read_text().split()[1]

    expect(edition(), "1")
    site.registry.editions["moving"] = 2
    expect([edition(), edition(force_pull=True)], ["1", "2"])


@STEPS.add
@shows("image_pull_timeout", "docker.image_pull_timeout", "docker.pull_activity_timeout")
def a_pull_that_stalls_is_given_up(site):
    def hasty(name, key):
        return site.start_agent(name, f'plugin "docker" {{ config {{ {key} = "2s" }} }}')

    agents = [hasty("hasty", "image_pull_timeout"), hasty("restless", "pull_activity_timeout")]
    try:
        expect_in(site.refusal(image=f"{ADDRESS}/stalled/job:1", image_pull_timeout="2s"), "deadline exceeded")
        for agent, words in zip(agents, ("deadline exceeded", "context canceled")):
            expect_in(site.refusal(agent, image=f"{ADDRESS}/stalled/{agent.name}:1"), words)
            agent.kill()
    finally:
        # Docker goes on with these downloads, and makes only three at a time.
        site.registry.resumption.set()


@STEPS.add
def a_forced_pull_that_is_refused_does_not_start_the_local_image(site):
    image = f"{PRIVATE}/private/forced:1"
    expect(pull(site, "private/forced", "open", auth=[{"username": USER, "password": PASSWORD}]), "private/forced 1")
    expect_in(site.refusal("open", image=image, force_pull=True, auth=[{"username": USER, "password": "expired"}]),
              "Failed to pull")


@STEPS.add
def a_job_for_podman_is_told_where_a_short_name_leads(site):
    site.needs_podman()
    for image, is_told in (("absent:1", True), (f"{PRIVATE}/private/absent:1", False)):
        expect("registries.conf do not apply" in site.refusal(driver="podman", image=image), is_told)
