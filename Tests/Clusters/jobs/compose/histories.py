"""One application goes through the same drawn history under docker-compose and under nomadd, each on a host of its own.

After each event both get a marker in every place where they can write. Every marker that Compose still has, nomadd must
have too. HISTORIES=20 runs more than the two of a slice.
"""
import concurrent.futures
import os
import pathlib
import random
import shutil
import uuid

import pytest

from harness import eventually, expect, marks, sandbox
from harness.host import Host
from harness.images import Image, start_docker
from jobs.engines.registry import Registry

from .faithful import IDLE

REGISTRY = f"{sandbox.ADDRESS}:5000"
FLAGS = f"--insecure-registry {REGISTRY}"
# Collects an image two seconds after its last container.
SETTINGS = 'client { cpu_total_compute = 4000 }\nplugin "docker" {\n config {\n gc { image_delay = "2s" }\n }\n}\n'
# By the file that gets the markers: the entry of `volumes`. The first two need none.
PLACES = {
    "/own/markers": None, "/declared/markers": None, "/named/markers": "named:/named", "/unnamed/markers": "/unnamed",
    "/notes.txt": "./notes.txt:/notes.txt", "/app.sqlite": "./app.sqlite:/app.sqlite",
    "/settings/markers": "./settings:/settings", "/uploads/markers": "./uploads:/uploads",
}
WORKER_PLACES = ["/own/markers", "/declared/markers", "/queue/markers"]
# A service that is built from its mounted sources writes to the top, to a folder of the checkout, and to a new one.
BUILT_PLACES = ["/app/markers", "/app/media/markers", "/app/new/markers"]
EVENTS = ["crash", "crashes", "engine", "reboot", "stop", "restart", "setting", "image", "rollback", "scaling",
          "collection", "registry"]
COUNT = int(os.environ.get("HISTORIES", 2))
FIRST = (int(os.environ.get("NOMADD_SLICE") or 1) - 1) * COUNT + int(os.environ.get("FIRST_SEED", 1))


def publish(registry):
    image = Image("store")
    image.add_text("/declared/seed", "from the image\n").place("/own/markers").touch()
    for edition in range(1, 8):
        image.add_text("/edition", str(edition))
        registry.add_folder(f"store{edition}", image.root, Volumes={"/declared": {}}, Env=["PATH=/bin"])


class Side:
    """What both have in common: a checkout, an engine and accidents."""
    killed = ""

    def __init__(self, name, places):
        self.host, self.places = Host(name), {"store": places, "worker": WORKER_PLACES, "built": BUILT_PLACES}
        self.host.run(f"ip route add default via {sandbox.ADDRESS}")
        start_docker([self.host], [Image("busybox:1")], FLAGS)
        self.host.run("mkdir -p shop/settings shop/uploads shop/app/media && cd shop && touch app.sqlite"
                      " && echo first | tee notes.txt >settings/site.conf && touch app/media/empty")
        (self.host.root / "shop/app/Dockerfile").write_text("FROM busybox:1\nCOPY . /app\n")

    def run(self, command):
        return self.host.run(f"cd shop; {command}")

    def write(self, edition, setting):
        volumes = [PLACES[place] for place in self.places["store"] if PLACES[place]]
        common = f'image: "{REGISTRY}/store{edition}:1", {IDLE}, environment: {{SETTING: "{setting}"}}'
        (self.host.root / "shop/app/edition").write_text(f"{edition}\n")
        (self.host.root / "shop/compose.yaml").write_text(f"""name: shop
volumes: {{named: {{}}}}
services:
  store: {{{common}, volumes: {volumes}}}
  worker: {{{common}, volumes: [/queue]}}
  built: {{build: app, {IDLE}, environment: {{SETTING: "{setting}"}}, volumes: ["./app:/app"]}}
""")

    def inside(self, service, script):
        return self.host.run(f"docker exec {self.container(service)} sh -ec '{script}'")

    def mark(self, marker):
        for service, places in self.places.items():
            script = "; ".join(f"mkdir -p {os.path.dirname(place)}; echo {marker} >>{place}" for place in places)
            eventually(lambda: self.inside(service, script), 120)

    def markers(self):
        found = set()
        for service, places in self.places.items():
            script = f"grep -H . {' '.join(places)} /declared/seed /edition /app/edition || true; echo setting $SETTING"
            lines = eventually(lambda: self.inside(service, script), 120).splitlines()
            found |= {f"{service} {line}" for line in lines}
        return found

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
    def __init__(self, places, options):
        super().__init__("laptop", places)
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
        self.deploy("--force-recreate")

    def scaling(self):
        self.deploy("--no-recreate --scale worker=2")
        self.deploy("--no-recreate --scale worker=1")

    def collection(self):
        self.run("docker image prune --force")

    stop, reboot = restart, Side.engine


class Cluster(Side):
    def __init__(self, places):
        super().__init__("host", places)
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
        self.run("nomad deploy")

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


@marks.docker
@marks.peers("compose")
@marks.lasts(3)
@pytest.mark.parametrize("number", range(COUNT))
def test_history(package, options, number):
    draw = random.Random(FIRST + number)
    places = [place for place in PLACES if not PLACES[place] or draw.random() < 0.8]
    sides = compose, cluster = Compose(places, options), Cluster(places)
    home = pathlib.Path(sandbox.HOME, "registry")
    (home / "bin").mkdir(parents=True)
    registry = Registry(home, sandbox.ADDRESS)
    publish(registry)
    releases = [(1, 0)]
    for step, event in enumerate(["setting"] + draw.sample(EVENTS, 6)):
        former = [each for each in releases if each != releases[-1]]
        if (event == "rollback" and not former) or (event == "image" and registry.absent):
            event = "setting"
        if event == "registry":
            registry.absent = list(registry.large)
        elif event == "rollback":
            releases.append(former[-1])
        elif event in ("setting", "image") and step > 0:
            releases.append((step + 1 if event == "image" else releases[-1][0], step))
        print(f"seed {FIRST + number}, step {step}: {event}")
        for side in sides:
            side.write(*releases[-1])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(play, [event] * 2, sides))
        expect(sorted(compose.markers() - cluster.markers()), [])
        for side in sides:
            side.mark(f"after-{event}-{step}")
    # The oracle must have something to say.
    assert "store /declared/markers:after-setting-0" in compose.markers()
    assert "built /app/new/markers:after-setting-0" in compose.markers()
