"""How long releases take beside `docker-compose up`, on one engine and from the same files. It prints a table:

    pytest Tests/Clusters -s -k test_release_speed

Only what visitors saw is judged. Times depend on the machine, and are each the median of three rounds.
"""
import re
import shutil
import statistics
import time

from guides.tutorial import world
from harness import eventually, marks, sandbox

from .visited import Site, Visitor

ROUNDS = 3
SERVICES = f"""  web:
    build: .
    command: sh -c 'EDITION=$$(cat /edition) exec sh /serve'
    expose: [8000]
    x-host: {world.NAME}
    healthcheck: {{test: wget -qO- 127.0.0.1:8000/health, interval: 1s}}
    depends_on: {{db: {{condition: service_healthy}}}}
  db:
    image: postgres:18.6
    environment: {{POSTGRES_PASSWORD: hunter2, PGDATA: /var/lib/postgresql/data}}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {{test: pg_isready -h 127.0.0.1 -U postgres, interval: 1s, retries: 60}}
"""
# A worker has no check, so nomadd sees that it stays up for five seconds, and Compose does not.
WITH_WORKER = SERVICES.replace("{db: {condition: service_healthy}}", "{migrate: {condition: $DONE}}") + """  migrate:
    build: .
    command: sleep 1
    depends_on: {db: {condition: service_healthy}}
  worker:
    build: .
    command: sh -c 'trap exit TERM; sleep 1000000 & wait'
    depends_on: {migrate: {condition: $DONE}}
"""
# Docker Hub's mirror, at which `nomad deploy` looks the tag up. The image is pulled before anything is measured.
REGISTRY = """import pathlib, signal, registry
registry.Registry(pathlib.Path.cwd()).add_folder("library/postgres", "postgres", Cmd=["/bin/database"])
signal.pause()
"""
UP = "DOCKER_BUILDKIT=0 ../docker-compose --project-name beside up --detach --build --wait"


@marks.docker
@marks.measures
@marks.peers("traefik", "lego", "postgres", "compose")
@marks.lasts(3)
def test_release_speed(package, options):
    site = Site(options, 1, flags="--registry-mirror http://127.0.0.1:5000")
    shutil.move(world.postgres_image(options).root, site.host.root / "postgres")
    (site.host.root / "serve.py").write_text(REGISTRY)
    site.host.run(f"""cp {sandbox.ROOT}/Tests/Clusters/jobs/engines/registry.py . && mkdir -p bin image
        python3 serve.py </dev/null >registry.log 2>&1 &""")
    eventually(lambda: site.host.run("docker pull postgres:18.6"), 180, 1)
    shutil.copy(options.compose, site.host.root)
    site.write("shop", SERVICES, "volumes: {data: {}}")
    (site.host.root / "shop/Dockerfile").write_text("FROM site:1\nCOPY edition /\n")
    invitation = re.search(r"ni1\.\S+", site.host.ask("nomad acl invite -policy deployer -namespace default ci"))[0]
    times, views = {}, 0

    def measure(row, column, edition, command):
        # Each column has editions of its own, so that neither finds the other's build in the cache.
        (site.host.root / "shop/edition").write_text(edition + column)
        start = time.monotonic()
        site.host.run(f"cd shop; {command}")
        times.setdefault(row, {}).setdefault(column, []).append(time.monotonic() - start)

    rows = [("first deploy", "a", "nomad deploy"), ("a change of code", "b", "nomad deploy"),
            ("with a namespace's token", "c", f"NOMAD_INVITATION={invitation} nomad deploy"),
            ("rollback", "b", "nomad job revert shop")]
    for number in range(ROUNDS):
        for row, edition, _ in rows:
            measure(row, "Compose", f"{edition}{number}", UP)
        site.host.run("cd shop; ../docker-compose --project-name beside down --volumes --timeout 1")
        measure(rows[0][0], "nomadd", f"a{number}", rows[0][2])
        site.await_certificate()
        with Visitor(site) as visitor:
            for row, edition, command in rows[1:]:
                time.sleep(1)  # The visitor must get to see each edition.
                measure(row, "nomadd", f"{edition}{number}", command)
                site.serves(f"{edition}{number}nomadd")
            time.sleep(1)
        visitor.saw(*(f"{edition}{number}nomadd" for _, edition, _ in rows))
        views += visitor.views
        site.remove("shop")

    site.write("shop", WITH_WORKER.replace("$DONE", "service_completed_successfully"), "volumes: {data: {}}")
    for column, command in (("Compose", UP), ("nomadd", "nomad deploy")):
        site.host.run(f"cd shop; {command}")
        for number in range(ROUNDS):
            measure("with migration and worker", column, f"w{number}", command)
    site.serves(f"w{ROUNDS - 1}nomadd")

    print(f"\n{'seconds':26}{'nomadd':>8}{'Compose':>9}{'ratio':>7}")
    for row, columns in times.items():
        ours, theirs = statistics.median(columns["nomadd"]), statistics.median(columns["Compose"])
        print(f"{row:26}{ours:8.1f}{theirs:9.1f}{ours / theirs:7.2f}")
    print(f"None of {views} page views has failed, and each release has switched its visitors once.")
