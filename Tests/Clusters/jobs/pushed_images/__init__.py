"""Images that are built on a laptop and pushed to the cluster, with real engines: docs/guide/deploy.md."""
import json
import os
import re
import shutil

from harness import Steps, eventually, expect, expect_in, in_turn, marks, peers, sandbox, wait
from harness.agent import fetch
from harness.engines import configure_podman
from harness.traffic import Traffic, default_certificate, route
from network.private.site import behind_nat, install, routed

from .site import Site, blobs, size, start_docker

SERVICE = f"""count = 2
    shutdown_delay = "6s"
    network {{
      port "http" {{ to = 80 }}
    }}
    update {{
      canary           = 1
      auto_promote     = true
      auto_revert      = true
      max_parallel     = 2
      min_healthy_time = "1s"
    }}
    service {{
      name     = "web"
      port     = "http"
      provider = "nomad"
      {route("web")}
      check {{
        type     = "http"
        path     = "/web"
        interval = "1s"
        timeout  = "5s"
      }}
    }}"""
QUICK = 'update { min_healthy_time = "1s" }'

USUAL = Steps()
CLASSIC_STORE = Steps()
CONTAINERD_STORE = Steps()


@USUAL.add
def job_run_names_the_push_and_then_the_image_runs(site):
    site.build("one")
    site.nomad(f"job run {site.write('app', group=QUICK, config='force_pull = true')} >run.log 2>&1 &")
    eventually(lambda: expect_in(site.laptop.run("cat run.log"), "nomad image push -namespace=shop myapp:latest"), 180)
    expect_in(site.nomad("image push myapp"), "100% of", f"to {min(2, len(site.hosts))} host")
    expect(sum(len(blobs(host)) for host in site.hosts), 3 * min(2, len(site.hosts)))
    site.nomad("job run app.hcl")
    site.await_texts("app", ["one"])


@USUAL.add
def a_rebuild_is_a_release_and_can_be_reverted(site):
    site.build("two")
    expect(site.nomad("image push myapp:latest").count("Layer"), 1)
    site.nomad("job stop -detach app")
    site.await_texts("app", [])
    site.nomad("job start app")
    site.await_texts("app", ["one"])
    expect_in(site.nomad("job plan app.hcl", 1), "Meta[nomadd_image]", "create/destroy")
    site.nomad("job run app.hcl")
    site.await_texts("app", ["two"])
    site.nomad("job revert app 1")
    site.await_texts("app", ["one"])


@USUAL.add
def bad_images_are_refused(site):
    site.write_archive(b"layer", architecture="s390x")
    expect_in(site.nomad("image push -input image.tar bad", 1), "built for s390x", "build it for linux/")
    site.write_archive(b"layer", b"other")
    expect_in(site.nomad("image push -input image.tar bad", 1), "is damaged")
    os.truncate(site.laptop.root / "image.tar", 2000)
    expect_in(site.nomad("image push -input image.tar bad", 1), "incomplete")
    expect([each["Current"] for each in site.images() if each["Name"] == "bad:latest"], [False])
    site.nomad("image delete -yes bad")


@USUAL.add
def another_namespace_gets_nothing_by_a_digest(site):
    expect_in(site.nomad("image list -namespace '*'", namespace="other"), "No images")
    expect_in(site.nomad("image push -namespace shop myapp", 1, "other"), "Permission denied")
    layer = max((each for host in site.hosts for each in blobs(host)), key=size).read_bytes()
    site.write_archive(layer, bytes(len(layer)))
    expect_in(site.nomad("image push -input image.tar stolen", 1, "other"), "is damaged")
    site.nomad("image delete -yes stolen", namespace="other")
    script = "docker ps -qf name=^app- | xargs -r docker inspect -f '{{.Image}}'"
    identifier = "".join(host.run(script) for host in site.hosts).strip()
    site.nomad("job run -detach " + site.write("thief", identifier, 'type = "system"'), namespace="other")
    site.await_event("thief", "is a pushed image", "other")
    site.nomad("job stop -detach -purge thief", namespace="other")


@CLASSIC_STORE.add
def a_lost_copy_is_replaced(site):
    def names():
        return [each.name for host in site.hosts for each in blobs(host) if each.name.split(".")[1] in digests]

    digests = {blob["Digest"] for each in site.images() if each["Jobs"] for blob in each["Blobs"]}
    shutil.rmtree(next(each for host in site.hosts for each in blobs(host)).parent, ignore_errors=True)
    eventually(lambda: expect(sum(not name.endswith(".part") for name in names()) >= 2 * len(digests), True), 120, 1)


@CONTAINERD_STORE.add
def an_interrupted_push_continues(site):
    site.build("long", "long", 8_000_000)
    site.laptop.run("tc qdisc replace dev eth0 root tbf rate 4mbit burst 64k latency 50ms")
    process = site.nomad("image push long >/dev/null 2>&1 & echo $!").strip()
    wait("a chunk", lambda: any(each.suffix == ".part" and size(each) >= 2_000_000
                                for host in site.hosts for each in blobs(host)), 180)
    site.laptop.run(f"kill -9 {process}; tc qdisc delete dev eth0 root")
    expect([each["Current"] for each in site.images() if each["Name"] == "long:latest"], [False])
    expect(float(re.search(r"sent (\S+) MiB", site.nomad("image push long"))[1]) < 6, True)
    site.nomad("image delete -yes long")


@CONTAINERD_STORE.add
def a_node_that_joins_later_behind_nat_runs_it_under_a_new_leader(site):
    late = behind_nat("late")
    start_docker([late], site.settings)
    site.server.run("systemctl restart nomadd")
    late.join(eventually(lambda: site.server.token("client")))
    site.hosts.append(late)
    site.await_nodes()
    site.nomad("job run -detach " + site.write("all", job='type = "system"'))
    site.await_texts("all", ["two"] * len(site.hosts))
    site.nomad("job stop -detach -purge all")


@CONTAINERD_STORE.add
def releases_and_rollbacks_lose_no_request(site):
    token = json.loads(site.server.run("nomad acl token create -type management -json"))["SecretID"]
    shutil.copy(peers.path("traefik"), site.server.root / "traefik")
    provider = ["exposedByDefault=false", "refreshInterval=500ms", "namespaces=shop", f"endpoint.token={token}",
                f"endpoint.address=https://{site.server.address}:4646", "endpoint.tls.insecureSkipVerify=true"]
    site.server.run(f"""setsid ./traefik --entrypoints.web.address=:80 --global.checknewversion=false \
        --providers.providersThrottleDuration=100ms --providers.file.filename={default_certificate(80)} \
        --providers.file.watch=false {" ".join(f"--providers.nomad.{each}" for each in provider)} \
        </dev/null >traefik.log 2>&1 &""")
    url = f"http://{site.server.address}/web"

    def serves(text):
        site.await_texts("web", [text] * 2)
        eventually(lambda: expect(fetch(url), text))

    def release(text, options=""):
        site.build(text)
        site.nomad("image push myapp")
        return site.nomad(f"job run {options} " + site.write("web", group=SERVICE, config='ports = ["http"]'))

    release("three")
    serves("three")
    with Traffic(url) as traffic:
        expect_in(release("four"), "Canaries")
        serves("four")
        site.nomad("job revert web 0")
        serves("three")
        site.laptop.run("printf 'FROM myapp\\nCMD [\"/busybox\", \"false\"]' | docker build -q -t myapp -")
        site.nomad("image push myapp")
        site.nomad("job run -detach web.hcl")
        site.await_event("web", "Exit Code: 1,")
        site.nomad("deployment fail -detach " + site.server.api("/v1/job/web/deployment?namespace=shop")["ID"])
        eventually(lambda: expect(site.server.api("/v1/job/web/deployment?namespace=shop")["Status"], "successful"))
        serves("three")
    print(f"{traffic.count} requests, {len(traffic.failures)} failed")
    expect((traffic.failures, traffic.count > 100), ([], True))
    site.nomad("job stop -detach -purge web")


@CONTAINERD_STORE.add
def the_loss_of_all_copies_is_reported_and_a_push_mends_it(site):
    site.build("rare", "rare")
    site.nomad("image push rare")
    digest, = (each["Blobs"][-1]["Digest"] for each in site.images() if each["Name"] == "rare:latest")
    for file in [each for host in site.hosts for each in blobs(host) if digest in each.name]:
        file.unlink()
    command = "nomad image push -namespace=shop rare:latest"
    site.nomad("job run -detach " + site.write("rare", "rare"))
    site.await_event("rare", command)
    eventually(lambda: expect_in(site.nomad("image list"), command), pause=2)
    site.nomad(command.removeprefix("nomad "))
    site.await_texts("rare", ["rare"])
    site.nomad("job stop -detach -purge rare")
    site.nomad("image delete -yes rare")


@CLASSIC_STORE.add
@CONTAINERD_STORE.add
def what_no_job_names_is_collected(site):
    expect_in(site.nomad("image delete -yes myapp"), "keep their builds")
    site.nomad("job stop -detach -purge app")
    eventually(lambda: expect([each for host in site.hosts for each in blobs(host)], []), 120, 1)
    expect(site.images(), [])


@marks.docker
@marks.lasts(3)
def test_docker(package):
    in_turn(USUAL + CLASSIC_STORE, Site(routed("first", "second")))


@marks.docker
@marks.peers("docker-26", "traefik")
@marks.lasts(8)
def test_containerd_store_and_three_servers(package):
    install(peers.path("docker-26"))
    site = Site(routed("first", "second", "third"), {"features": {"containerd-snapshotter": True}}, "server")
    expect_in(site.laptop.run("docker info"), "io.containerd.snapshotter")
    in_turn(USUAL + CONTAINERD_STORE, site)


class PodmanSite(Site):
    """The laptop also has Docker's command, but no daemon."""
    engine = driver = "podman"

    def start_engines(self):
        for host in (*self.hosts, self.laptop):
            script = host.root.parent / "bin/podman"
            script.write_text(f'#!/bin/sh\n{self.settings} --root /var/lib/podman "$@"\n')
            script.chmod(0o755)
            host.run("mount -t tmpfs shm /dev/shm")
        self.server.run("setsid podman system service --time 0 unix:///run/docker.sock </dev/null >podman.log 2>&1 &")
        eventually(lambda: self.server.run("docker ps"), 180, 1)


@marks.engines("podman-4", "podman-5")
@marks.lasts(3)
def test_podman_on_one_host(package, options):
    # A host has a home directory of its own, which hides the cache of peers.
    prefix = f"{sandbox.HOME}/prefix"
    sandbox.shell(f"mkdir {prefix} && mount --bind {os.path.dirname(options.engine)}/.. {prefix}")
    variables = " ".join(map("=".join, configure_podman(f"{prefix}/bin/podman", sandbox.HOME).items()))
    in_turn(USUAL, PodmanSite(routed("only"), f"{variables} exec {prefix}/bin/podman"))
