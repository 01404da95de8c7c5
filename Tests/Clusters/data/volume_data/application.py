"""An application from `nomad deploy` meets moves, restores and accidents, and is judged by what a client was told.

It has PostgreSQL, a migration, and a web service that stores a file and then a row. rclone serves the S3 bucket.
"""
import concurrent.futures
import http.client
import json
import pathlib
import random
import re
import subprocess
import threading
import urllib.request

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, shell, wait
from harness.host import Host
from harness.images import Image, start_docker

from .hosts import CREDENTIALS, PASSWORD

DATABASE = """#!/bin/sh -e
export PGDATA=/var/lib/postgresql/data
if [ "$(id -u)" = 0 ]; then chown postgres $PGDATA; chmod 700 $PGDATA; exec su -m postgres -c /bin/database; fi
if [ ! -e $PGDATA/PG_VERSION ]; then /pg/bin/initdb -N; echo host all all all trust >>$PGDATA/pg_hba.conf; fi
exec /pg/bin/postgres -h '*'
"""
SQL = '#!/bin/sh\nPGCONNECT_TIMEOUT=3 exec /pg/bin/psql -h db -U postgres -v ON_ERROR_STOP=1 -Atq "$@"\n'
# A release writes to a column that only its migration makes.
WRITE = """#!/bin/sh -e
echo $QUERY_STRING >/uploads/$QUERY_STRING; sync /uploads/$QUERY_STRING /uploads
sql -c "insert into orders (id, c$(cat /tmp/release)) values ($QUERY_STRING, 1)"
printf '\\r\\nstored'
"""
COMPOSE = """name: shop
services:
  db:
    image: pg:1
    command: /bin/database
    stop_signal: SIGINT
    restart: always
    volumes: ["data:/var/lib/postgresql/data:nocopy"]
    healthcheck: {{test: /pg/bin/pg_isready -h 127.0.0.1, interval: 1s, retries: 120}}
  migrate:
    image: pg:1
    command: [sql, -c, "create table if not exists orders (id int); select pg_sleep({seconds});
      alter table orders add if not exists c{release} int"]
    depends_on: {{db: {{condition: service_healthy}}}}
  web:
    image: pg:1
    command: [sh, -c, "echo {release} >/tmp/release; exec httpd -f -p 8000 -h /www"]
    stop_signal: SIGKILL
    restart: always
    ports: ["8000:8000"]
    volumes: ["uploads:/uploads:nocopy"]
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
volumes: {{data: {{}}, uploads: {{}}}}
"""
DATA, UPLOADS = "default--shop-data", "default--shop-uploads"
STEPS = Steps()


def make_image(postgres):
    prefix = pathlib.Path(postgres).parents[1]
    image = Image("pg:1").add_text("/bin/database", DATABASE).add_text("/bin/sql", SQL)
    image.add_text("/www/cgi-bin/write", WRITE)
    image.add_text("/etc/passwd", "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n")
    # The programs have the place of their time zones built in.
    shell(f"""cd {image.root}; cp -a {prefix} pg; mkdir -p .{prefix.parent}; ln -s /pg .{prefix}
        ldd {postgres} {prefix}/bin/psql | grep -oP '\\s\\K/lib\\S+' | sort -u | xargs cp --parents -t .""")
    return image


class Client:
    """Writes through every host, as visitors would whom DNS sends there, and records what is acknowledged."""

    def __init__(self, hosts):
        self.acknowledged = []
        for number, host in enumerate(hosts):
            threading.Thread(target=self.keep_writing, args=(host, (number + 1) * 10**6), daemon=True).start()

    def keep_writing(self, host, number):
        opener, pause = urllib.request.build_opener(urllib.request.ProxyHandler({})), threading.Event()
        while not pause.wait(0.5):
            number += 1
            try:
                if opener.open(f"http://{host.address}:8000/cgi-bin/write?{number}", timeout=10).read() == b"stored":
                    self.acknowledged.append(number)
            except (OSError, http.client.HTTPException):
                continue  # What is not acknowledged may be missing.

    def is_served(self):
        count = len(self.acknowledged)
        wait("an acknowledged write", lambda: len(self.acknowledged) > count + 1, 180, 0.2)


class Site:
    def __init__(self, options):
        self.server, self.clients = Host("server"), [Host("one"), Host("two")]
        for host in self.clients:
            (host.config / "size.hcl").write_text("client {\n  cpu_total_compute = 8000\n}\n")
            host.run(f"ip route add default via {sandbox.ADDRESS}")
        start_docker(self.clients, [make_image(options.postgres)])
        self.server.run("nomadd init")
        for host in self.clients:
            host.join(eventually(lambda: self.server.token("client")))
        self.server.await_cluster([self.server], self.clients)
        pathlib.Path(sandbox.HOME, "s3/backups").mkdir(parents=True)
        words = f"serve s3 --addr :9000 --auth-key key,battery-staple --config /dev/null {sandbox.HOME}/s3"
        subprocess.Popen([options.rclone_s3, *words.split()], **sandbox.log("s3"))
        wait("the storage", lambda: shell("ss -Hltn sport = :9000"), 60, 0.5)
        (self.server.root / "shop").mkdir()
        self.release = 0
        self.client = Client(self.clients)
        # The writes whose loss a command has announced.
        self.given_up = set()
        # The files that a command has said to be only in a former copy.
        self.set_aside = set()

    def nomad(self, line, status=0):
        return self.server.run(f"cd shop; nomad {line}", status)

    def begin(self, line):
        return concurrent.futures.ThreadPoolExecutor().submit(self.server.attempt, f"cd shop; nomad {line}")

    def write_release(self, seconds=0):
        self.release += 1
        (self.server.root / "shop/compose.yaml").write_text(COMPOSE.format(release=self.release, seconds=seconds))

    def history(self, name=DATA):
        return json.loads(self.nomad(f"volume backup status -json {name}"))

    def homes(self):
        """The host of both volumes, and the other one."""
        ids = {self.history(name)["Volume"]["NodeID"] for name in (DATA, UPLOADS)}
        expect(len(ids), 1)
        name = self.server.api(f"/v1/node/{ids.pop()}")["Name"]
        return sorted(self.clients, key=lambda host: host.name != name)

    def back_up(self):
        """Returns the snapshot's ID, and the writes that it must have."""
        before = set(self.client.acknowledged)
        self.nomad(f"volume backup now {DATA}")
        return self.history()["Snapshots"][0]["ID"][:8], before

    def restore(self, backup, options="", status=0):
        output = self.nomad(f"volume restore -yes -snapshot {backup[0]} {options} {DATA}", status)
        if "back to" in output and status != 1:
            self.given_up |= set(self.client.acknowledged) - backup[1]
        return output

    def migrations(self):
        return {each["ID"] for each in self.server.api("/v1/job/shop/allocations") if each["TaskGroup"] == "migrate"}

    def is_migrating(self):
        return any((each["TaskGroup"], each["ClientStatus"]) == ("migrate", "running")
                   for each in self.server.api("/v1/job/shop/allocations"))

    def says(self, *parts):
        eventually(lambda: expect_in(self.nomad("status"), *parts), 180, 1)

    def has_everything(self):
        """The application answers, has each write that was not given up, and has a file for each row."""
        self.client.is_served()
        wanted = set(self.client.acknowledged) - self.given_up
        rows = set(map(int, eventually(lambda: self.nomad("job exec shop web sql -c 'select id from orders'")).split()))
        files = set(map(int, self.nomad("job exec shop web ls /uploads").split()))
        expect((wanted - rows, rows - files - self.set_aside), (set(), set()))


@STEPS.add
def the_volumes_share_a_host_and_one_has_a_capacity(site):
    site.write_release()
    (site.server.root / "shop/up.volume.hcl").write_text('type = "host"\nname = "uploads"\ncapacity_max = "300MiB"\n')
    expect_in(site.nomad("deploy -json -dry-run"), '"Text": "new, on one"')
    expect_in(site.nomad("deploy"), "new, on one", "holds 300 MiB")
    expect(site.homes()[0].name, "one")
    expect(site.history(UPLOADS)["Volume"]["CapacityBytes"], 300 << 20)
    site.has_everything()
    repository = f"s3:http://{sandbox.ADDRESS}:9000/backups"
    output = site.server.run(f"{CREDENTIALS} RESTIC_PASSWORD={PASSWORD} nomad volume backup enable {repository}")
    print(re.search(r".* of the time", output)[0])
    expect(site.history()["AffordableInterval"] < 3600 * 10**9, True)
    site.nomad("volume backup disable")


@STEPS.add
def a_move_waits_for_a_migration(site):
    site.write_release(12)
    deploy = site.begin("deploy")
    wait("the migration", site.is_migrating, 120, 0.2)
    expect_in(site.nomad(f"volume move {DATA} two"), "Waiting for the step migrate of shop")
    expect(deploy.result()[0], 0)
    site.has_everything()


@STEPS.add
def a_restore_from_before_a_migration_leads_to_its_steps(site):
    backup = site.back_up()
    site.write_release()
    site.nomad("deploy")
    expect_in(site.restore(backup, status=2), "since then", "What migrate did", "The next 'nomad deploy'")
    site.says("Its data is older than its release")
    expect_in(site.nomad("deploy"), "runs again after a restore", "migrate: completed")
    expect("older than its release" in site.nomad("status"), False)
    expect_in(site.nomad("deploy"), "nothing has changed")
    site.has_everything()
    site.restore(backup, "-rollback")
    site.has_everything()
    # This version has run its migration before, but not on this data.
    expect_in(site.nomad("deploy"), "migrate: completed")
    site.has_everything()


@STEPS.add
def a_restore_starts_a_database_whose_release_has_failed(site):
    backup = site.back_up()
    site.nomad("job exec shop db sh -c 'rm /var/lib/postgresql/data/global/pg_control; kill -QUIT 1' || true")
    before = site.migrations()
    site.write_release()
    site.nomad("deploy", 1)
    # The migration starts only if the servers have not yet heard of the crash. Nobody knows how far it has come then.
    site.restore(backup, status=2 if site.migrations() - before else 0)
    site.has_everything()
    site.nomad("deploy")


@STEPS.add
def uploads_alone_undo_no_migration(site):
    site.back_up()
    snapshot = site.history(UPLOADS)["Snapshots"][0]["ID"][:8]
    site.write_release()
    site.nomad("deploy")
    expect_in(site.nomad(f"volume restore -yes -only -snapshot {snapshot} {UPLOADS}"), f"{DATA} stays as it is")
    # The command has said that rows may lack their files now.
    site.set_aside |= set(map(int, site.nomad("job exec shop web sql -c 'select id from orders'").split()))


@STEPS.add
def a_host_that_answers_is_not_replaced_unless_forced(site):
    backup, (home, other) = site.back_up(), site.homes()
    site.write_release()
    site.nomad("deploy")
    # Only the target can still reach it.
    cut = f"iptables -t raw -%s PREROUTING -s {site.server.address} -j DROP"
    home.run(cut % "I")
    site.says("Its host is down", "switch it off")
    expect_in(site.restore(backup, f"-node {other.name}", 1), f"Switch {home.name} off", f"{home.name} still answers")
    site.restore(backup, f"-node {other.name} -force -steps")
    site.client.is_served()
    site.says(f"Its former host {home.name} may still serve the old copy")
    home.run(cut % "D")
    site.says(f"Its copy on {home.name} has newer data")
    site.given_up |= set(site.client.acknowledged) - backup[1]
    # On its return, the old web service finds the new database before it is told to stop.
    site.says(f"{UPLOADS}: Its copy")
    copy = site.history(UPLOADS)["AbandonedCopies"][0]["Path"]
    listing = home.run(f"unshare --mount sh -ec 'mount -o loop {copy}/image /mnt; ls /mnt/data'")
    site.set_aside |= set(map(int, listing.split()))
    site.has_everything()
    expect_in(site.nomad("volume copies -delete -yes"), "that are nowhere else")
    eventually(lambda: expect("has newer data" in site.nomad("status"), False), 60, 1)


@STEPS.add
def an_older_state_finds_the_moved_volumes(site):
    site.nomad("operator snapshot save ../older.snap")
    other = site.homes()[1]
    site.nomad(f"volume move {DATA} {other.name}")
    site.nomad("operator snapshot restore ../older.snap")
    eventually(lambda: expect(site.homes()[0], other), 180, 2)
    site.has_everything()


@STEPS.add
def a_removed_application_gets_its_data_back(site):
    backup = site.back_up()
    site.nomad("job remove -yes shop")
    site.given_up |= set(site.client.acknowledged) - backup[1]
    expect_in(site.nomad("deploy"), "brings back its former data")
    site.back_up()
    expect_in(site.nomad(f"volume restore -yes {DATA}", 1), "made anew", backup[0])
    site.restore(backup, "-steps")
    site.has_everything()


@marks.heavy
@marks.root
@marks.docker
@marks.peers("postgres", "rclone_s3")
@marks.lasts(8)
def test_data_of_an_application(package, options):
    in_turn(STEPS, Site(options))


def operate(site, name, backup):
    """Returns the future of an operation."""
    if name == "release":
        site.write_release(4)
    lines = {"release": "deploy -force", "move": f"volume move {DATA} {site.homes()[1].name}",
             "backup": f"volume backup now {DATA}",
             "restore": f"volume restore -yes -steps -snapshot {backup[0]} {DATA}"}
    return site.begin(lines[name]), lines[name]


def strike(site, name):
    home, other = site.homes()
    victim = {"server": site.server, "home": home, "other": other}[name]
    victim.kill()
    victim.start()


@marks.heavy
@marks.root
@marks.docker
@marks.peers("postgres", "rclone_s3")
@marks.lasts(6)
def test_operations_and_accidents(package, options):
    """The seed draws pairs of an operation and a killed agent. A command that has failed is repeated."""
    site, chance = Site(options), random.Random(options.seed)
    site.write_release()
    site.nomad("deploy")
    site.server.run(f"""{CREDENTIALS} RESTIC_PASSWORD={PASSWORD} nomad volume backup enable -interval 6h \\
        s3:http://{sandbox.ADDRESS}:9000/backups""")
    for name in chance.sample(["release", "move", "backup", "restore"], 4):
        backup, accident, delay = site.back_up(), chance.choice(["server", "home", "other"]), chance.uniform(0.5, 6)
        print(f"{name}, and the agent of {accident} is killed after {delay:.1f} s")
        command, line = operate(site, name, backup)
        concurrent.futures.wait([command], delay)
        strike(site, accident)
        if command.result()[0]:
            eventually(lambda: site.nomad(line), 300, 2)
        if name == "restore":
            site.given_up |= set(site.client.acknowledged) - backup[1]
        site.has_everything()
