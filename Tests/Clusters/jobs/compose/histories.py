"""One application goes through the same drawn history under docker-compose and under nomadd, each on a host of its own.

The seed draws the mounts too: their kinds, names, paths, modes and contents. After each event both sides write a marker
to every place where they can, and each release edits the checkout. A service must read the same bytes on both sides,
unless the deploy has asked. HISTORIES=40 runs more than the two of a slice.
"""
import concurrent.futures
import os
import pathlib
import random
import re
import shutil
import uuid

import pytest

from harness import Failure, eventually, expect, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker
from jobs.engines.registry import Registry

from .drawn_mounts import DrawnMounts
from .faithful import IDLE

REGISTRY = f"{sandbox.ADDRESS}:5000"
FLAGS = f"--insecure-registry {REGISTRY}"
# Collects an image two seconds after its last container.
SETTINGS = 'client { cpu_total_compute = 4000 }\nplugin "docker" {\n config {\n gc { image_delay = "2s" }\n }\n}\n'
EVENTS = ["crash", "crashes", "engine", "reboot", "stop", "restart", "setting", "image", "rollback", "scaling",
          "collection", "registry"]
COUNT = int(os.environ.get("HISTORIES", 2))
FIRST = (int(os.environ.get("NOMADD_SLICE") or 1) - 1) * COUNT + int(os.environ.get("FIRST_SEED", 1))


def publish(registry, mounts):
    image = Image("store")
    image.add_text(f"{mounts.declared}/seed", "from the image\n").place("/own/markers").touch()
    for edition in range(1, 8):
        image.add_text("/edition", str(edition))
        registry.add_folder(f"store{edition}", image.root, Volumes={mounts.declared: {}}, Env=["PATH=/bin"])


class Side:
    """What both have in common: a checkout, an engine and accidents."""
    killed = ""

    def __init__(self, name, mounts):
        self.host, self.mounts = Host(name), mounts
        self.host.run(f"ip route add default via {sandbox.ADDRESS}")
        start_docker([self.host], [Image("busybox:1")], FLAGS)
        self.checkout = self.host.root / "shop"
        mounts.create(self.checkout)
        (self.checkout / "app/Dockerfile").write_text("FROM busybox:1\nCOPY . /app\n")

    def run(self, command):
        return self.host.run(f"cd shop; {command}")

    def write(self, edition, setting):
        common = f'image: "{REGISTRY}/store{edition}:1", {IDLE}, environment: {{SETTING: "{setting}"}}'
        volumes = self.mounts.volumes
        (self.checkout / "compose.yaml").write_text(f"""name: shop
volumes: {{named: {{}}}}
services:
  store: {{{common}, volumes: {volumes["store"]}}}
  worker: {{{common}, volumes: {volumes["worker"]}}}
  built: {{build: app, {IDLE}, environment: {{SETTING: "{setting}"}}, volumes: {volumes["built"]}}}
""")

    def inside(self, service, script):
        return eventually(lambda: self.host.run(f"docker exec {self.container(service)} sh -ec '{script}'"), 120)

    def mark(self, marker):
        for service, places in self.mounts.written.items():
            script = "".join(f"mkdir -p {os.path.dirname(place)}; echo {marker} >>{place}; " for place in places)
            self.inside(service, script + f"mkdir -p /own; echo {marker} >>/own/markers")

    def mounted(self):
        """Each file that a service sees in a mount, with its hash, and each executable one once more."""
        found = set()
        for service, targets in self.mounts.targets.items():
            files = f"find {' '.join(targets)} -type f"
            script = f"{files} -exec sha256sum {{}} +; {files} -perm -100; cat /edition 2>&- || :; echo :$SETTING"
            found |= {f"{service} {line}" for line in self.inside(service, script).splitlines()}
        return found

    def own(self):
        return {(service, marker) for service in self.mounts.targets
                for marker in self.inside(service, "cat /own/markers 2>&- || :").split()}

    def crash(self):
        def process():
            found = self.host.run(f"docker inspect -f '{{{{.State.Pid}}}}' {self.container('store')}").strip()
            expect(found in ("0", self.killed), False)
            return found

        self.killed = eventually(process, 120)
        self.host.run(f"kill -9 {self.killed}")
        eventually(process, 120)

    def stop_engine(self):
        self.host.run("pid=$(cat /run/docker.pid); kill $pid; while [ -e /run/docker.pid ]; do sleep 0.1; done")

    def engine(self):
        self.stop_engine()
        start_docker([self.host], [], FLAGS)


class Compose(Side):
    def __init__(self, mounts, options):
        super().__init__("laptop", mounts)
        shutil.copy(options.compose, self.host.root)
        # Compose itself would need buildx. The mount hides the image's files, so one build serves every release.
        self.run("docker build -t shop-built app")

    def container(self, service):
        return f"shop-{service}-1"

    def deploy(self, options=""):
        self.run(f"../docker-compose up --detach {options}")

    def rollback(self):
        self.deploy()

    def restart(self):
        self.run("../docker-compose restart")

    def stop(self):
        self.deploy("--force-recreate")

    def scaling(self):
        self.deploy("--no-recreate --scale worker=2")
        self.deploy("--no-recreate --scale worker=1")

    def collection(self):
        self.run("docker image prune --force")

    reboot = Side.engine


class Cluster(Side):
    def __init__(self, mounts, uses_git):
        super().__init__("host", mounts)
        self.commit = "git init -q; git add -Af; git -c user.name=a -c user.email=a@b commit -qm a" if uses_git else ":"
        self.asked = []
        (self.host.config / "more.hcl").write_text(SETTINGS)
        self.host.run("nomadd init --client")
        self.host.await_cluster([self.host], [self.host])

    def container(self, service):
        own = [each["ID"] for each in self.host.api("/v1/job/shop/allocations")
               if each["Name"] == f"shop.{service}[0]" and each["DesiredStatus"] == "run"
               and each["ClientStatus"] == "running"]
        expect(len(own), 1)
        return f"{service}-{own[0]}"

    def deploy(self):
        status, output = self.host.attempt(f"cd shop; {self.commit}; nomad deploy </dev/null")
        if status != 0:
            self.asked = re.findall("[(]-lose (.*)[)]", output)
            assert self.asked, output
            self.run("nomad deploy" + "".join(f" -lose {name}" for name in self.asked))

    def rollback(self):
        self.run("nomad rollback -yes shop")

    def restart(self):
        self.run("nomad restart -yes shop")

    def stop(self):
        self.run("nomad stop -yes shop")
        # Nothing but the application itself may hold its images.
        eventually(lambda: (self.collection(), expect(self.host.run("docker ps -aq"), "")), 120, 1)
        self.run("sleep 5; nomad job start shop")

    def scaling(self):
        self.run("nomad job scale shop worker 2 && nomad job scale shop worker 1")

    def collection(self):
        self.run("nomad system gc")

    def reboot(self):
        self.host.kill()
        self.stop_engine()
        self.host.run(f"echo {uuid.uuid4()} >/run/boot && mount --bind /run/boot /proc/sys/kernel/random/boot_id")
        start_docker([self.host], [], FLAGS)
        self.host.start()


def play(event, side):
    if event == "crashes":
        for _ in range(5):
            side.crash()
    elif event != "registry":
        getattr(side, "deploy" if event in ("setting", "image") else event)()


def compare(compose, cluster):
    expected, found = compose.mounted(), cluster.mounted()
    expect({"lacking": sorted(expected - found), "surplus": sorted(found - expected)}, {"lacking": [], "surplus": []})
    expect(sorted(compose.own() - cluster.own()), [])


@marks.docker
@marks.peers("compose")
@marks.lasts(3)
@pytest.mark.parametrize("number", range(COUNT))
def test_history(package, options, number):
    draw = random.Random(FIRST + number)
    mounts = DrawnMounts(draw)
    sides = compose, cluster = Compose(mounts, options), Cluster(mounts, uses_git=draw.random() < 0.5)
    home = pathlib.Path(sandbox.HOME, "registry")
    (home / "bin").mkdir(parents=True)
    registry = Registry(home, sandbox.ADDRESS)
    publish(registry, mounts)
    releases = [(1, 0, dict(mounts.sources))]
    for step, event in enumerate(["setting"] + draw.sample(EVENTS + ["setting"] * 2, 6)):
        former = [each for each in releases if each != releases[-1]]
        if (event == "rollback" and not former) or (event == "image" and registry.absent):
            event = "setting"
        edited = []
        if event == "registry":
            registry.absent = list(registry.large)
        elif event == "rollback":
            releases.append(former[-1])
        elif event in ("setting", "image") and step > 0:
            releases.append((step + 1 if event == "image" else releases[-1][0], step, mounts.edit_sources()))
            edited = mounts.edit_shared()
        print(f"seed {FIRST + number}, step {step}: {event}, with {mounts.volumes}, edits {edited}")
        for side in sides:
            side.write(*releases[-1][:2])
            mounts.check_out(releases[-1][2], edited, side.checkout)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(play, [event] * 2, sides))
        # A question is due only for a file that both sides have changed. The answer gives Compose the checkout's too.
        mounts.check_out(releases[-1][2], [mounts.shared_by_place[name] for name in cluster.asked], compose.checkout)
        expect(set(edited) - {mounts.shared_by_place[name] for name in cluster.asked}, set())
        cluster.asked = []
        compare(compose, cluster)
        for side in sides:
            side.mark(f"after-{event}-{step}")
    # The comparison must notice a rule that throws files away by their names.
    cluster.inside("built", f"rm {mounts.written['built'][-1]}")
    with pytest.raises(Failure, match="lacking"):
        compare(compose, cluster)
