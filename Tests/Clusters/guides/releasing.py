"""The daily tasks of a namespace's deployer, with the files and commands of the guide. Each step builds on the last.

PostgreSQL and the ingress are real. The application is a few scripts under the names of Django's programs.
"""
import os
import pathlib
import re
import shutil

from guides import reading
from guides.reading import section
from guides.tutorial import world
from harness import Steps, acme, eventually, expect, expect_in, in_turn, marks, sandbox
from harness.host import Host
from harness.images import start_docker

PROGRAMS = {
    "gunicorn": """if grep -q crashing /edition; then echo 'fatal: SMTP_URL is not set'; exit 1; fi
        echo $(cat /edition) $SECRET_KEY $LOG_LEVEL >/index.html; echo ok >/health
        trap exit TERM; httpd -f -p 8000 -h / & wait""",
    "python": """case $2,$(cat /edition) in
        migrate,broken) echo 'ProgrammingError: column "price" does not exist'; exit 1 ;;
        migrate,slow) exec sleep 999 ;;
        migrate,*) nc db 5432 </dev/null && echo 'Applying shop.0002_orders... OK' ;;
        db_worker,*) trap exit TERM; sleep 999 & wait ;;
        *) [ ! -e /index.html ] && [ "$DATABASE_URL" ] && echo "a fresh copy has run $2" ;;
        esac""",
    "curl": 'exec wget -qO- "$2"',
}
# Docker Hub's mirror. The engine speaks plain HTTP only on its own host's loopback.
REGISTRY = """import pathlib, signal, registry
served = registry.Registry(pathlib.Path.cwd())
served.add_folder("library/postgres", "postgres", Cmd=["/bin/database"], Env=["PGDATA=/var/lib/postgresql/data"])
served.absent = {"library/traefik", "goacme/lego"}  # The engine has them.
served.add_folder("library/busybox", "shop/root")
served.add_folder("library/nginx", "shop/root", Cmd=["httpd", "-f"], StopSignal="SIGKILL")
pathlib.Path("serving").touch()
signal.pause()
"""
STAGING = "staging.example.com"
STEPS = Steps()


class Site:
    def __init__(self, options):
        self.psql = pathlib.Path(options.postgres).parent
        pathlib.Path("/etc/resolv.conf").unlink(missing_ok=True)
        pathlib.Path("/etc/resolv.conf").write_text(f"nameserver {sandbox.ADDRESS}\n")
        acme.install_cli(options.bin)
        self.host = host = Host("host1")
        self.folder = host.root / "shop"
        (self.folder / "root/bin").mkdir(parents=True)
        for name, script in PROGRAMS.items():
            self.write(f"root/bin/{name}", "#!/bin/sh\n" + script)
        self.write("Dockerfile", "FROM scratch\nCOPY root /\nCOPY edition /")
        self.write(".gitignore", ".env")
        shutil.move(world.postgres_image(options).root, host.root / "postgres")
        (host.root / "serve.py").write_text(REGISTRY)
        (host.config / "cpu.hcl").write_text("client { cpu_total_compute = 8000 }\n")
        host.run(f"""ip route add default via {sandbox.ADDRESS}
            cp /bin/busybox shop/root/bin && chmod +x shop/root/bin/* && git init -q shop
            for name in sh cat grep httpd nc sleep timeout wget; do ln -s busybox shop/root/bin/$name; done
            mkdir -p bin && cp -a shop/root image && cp {sandbox.ROOT}/Tests/Clusters/jobs/engines/registry.py .
            python3 serve.py </dev/null >registry.log 2>&1 &""")
        ingress = acme.images(options.traefik)
        start_docker([host], ingress, "--registry-mirror http://127.0.0.1:5000")
        pebble = world.start_ca([host])
        acme.set_record("add-a", host=STAGING, addresses=[host.address])
        host.run("nomadd init --client")
        host.await_cluster([host], [host])
        host.run(f"nomad ingress init -email you@example.com -domain example.com {pebble.options}")
        self.invitation = re.search(r"ni1\.\S+", host.ask("nomad acl invite -policy deployer -namespace default ci"))[0]
        eventually(lambda: host.run("test -e serving"))

    def write(self, name, text):
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(text + "\n")

    def add(self, *fragments):
        """Writes parts of a Compose file into the application's. A line replaces the one with the same keys."""
        tree = {}
        for text in ((self.folder / "compose.yaml").read_text(), *(each.text for each in fragments)):
            parents = [tree]
            for line in text.splitlines():
                del parents[(len(line) - len(line.lstrip())) // 2 + 1:]
                key = line.partition(":")[0]
                parents[-1][key] = line, parents[-1].get(key, ("", {}))[1]
                parents.append(parents[-1][key][1])

        def lines(branch):
            return [each for line, children in branch.values() for each in (line, *lines(children))]

        self.write("compose.yaml", "\n".join(lines(tree)))

    def run(self, command, status=0, folder="shop", **options):
        output = self.host.run(f"cd {folder}; export NOMAD_INVITATION={self.invitation}\n{command}", status, **options)
        print(f"$ {command}\n{output}")
        return output

    def play(self, block, status=0, values=None, meanwhile=None, **options):
        def run(command, status):
            return self.run(command, status, **options)

        output = reading.play(block, run, status, values, meanwhile)
        expect("hunter2" in output, False)
        return output

    def commit(self, edition):
        return self.run(f"""echo {edition} >edition && git add .
            git -c user.name=a -c user.email=a@example.com commit --allow-empty -qm {edition}
            git rev-parse HEAD""").strip()

    def serves(self, text, name=world.NAME):
        """The build, its secret and its setting."""
        curl = f"curl -fsS -m 9 --noproxy '*' --resolve {name}:443:{self.host.address} https://{name}"
        # Until the certificate is issued, curl fails.
        eventually(lambda: expect(sandbox.shell(f"{curl} || true").strip(), text), 120, 1)

    def instances(self, group, status=None):
        return {each["ID"] for each in self.host.api("/v1/job/shop/allocations")
                if each["TaskGroup"] == group and status in (None, each["ClientStatus"])}

    def await_running(self, group, count):
        eventually(lambda: expect(len(self.instances(group, "running")), count), 90, 1)

    def volumes(self):
        return sorted(each["Name"].removeprefix("default--") for each in self.host.api("/v1/volumes?type=host"))


@STEPS.add
def a_dry_run_makes_nothing(site):
    file, plan = section("compose.md", "Run a Compose file")
    site.write("../site/compose.yaml", file.text)
    site.play(plan, folder="site")
    expect(site.volumes(), [])


@STEPS.add
def deploy(site):
    file, secrets, command = section("deploy.md", "Deploy an application")
    site.write("compose.yaml", file.text)
    site.write(".env", re.sub("=.*", "=hunter2-a", secrets.text))
    site.commit("one")
    site.play(command)
    site.serves("one hunter2-a")


@STEPS.add
def a_fresh_clone_makes_nothing_twice(site):
    before = site.instances("web")
    site.run("git clone -q . ../clone")
    site.play(*section("deploy.md", "Deploy from another checkout"), folder="clone")
    expect((site.instances("web"), site.volumes()), (before, ["shop-data"]))


@STEPS.add
def a_wrong_host_name_is_refused(site):
    site.play(*section("deploy.md", "When a deploy would lose something"), 1)
    site.serves("one hunter2-a")


@STEPS.add
def a_release_and_its_rollback_leave_the_database_alone(site):
    database, commit = site.instances("db"), site.commit("two")
    site.play(*section("deploy.md", "Release a change"))
    site.serves("two hunter2-a")
    expect_in(site.run("nomad job history shop"), commit)
    site.play(*section("deploy.md", "Rollback: go back to the former release"))
    site.serves("one hunter2-a")
    expect(site.instances("db"), database)


@STEPS.add
def a_secret_and_a_setting_change(site):
    site.commit("one")
    secret, setting, command = section("deploy.md", "Change a secret or an environment variable")
    site.run(f"sed -i 's/^SECRET_KEY=.*/{secret.text.split('=')[0]}=hunter2-b/' .env")
    site.add(setting)
    site.play(command)
    site.serves("one hunter2-b debug")


@STEPS.add
def a_migration_runs_first_and_its_failure_costs_nothing(site):
    file, command = section("releases.md", "Run a database migration before each release")
    site.write("compose.yaml", file.text)
    site.commit("three")
    site.play(command)
    site.serves("three hunter2-b")
    web = site.instances("web")
    site.run("sed -i s/hunter2-b$/hunter2-c/ .env")
    site.commit("broken")
    site.play(*section("releases.md", "If the migration fails"), 1)
    limit, command = section("releases.md", "Give the migration a timeout")
    site.add(limit)
    site.run("sed -i 's/timeout 600/timeout 1/' compose.yaml")
    site.commit("slow")
    site.play(command, 1)
    expect(site.instances("web"), web)
    site.serves("three hunter2-b")
    site.run("git reset -q --hard HEAD~2 && sed -i 's/hunter2-c$/hunter2-b/' .env")
    expect_in(site.run("nomad deploy"), "nothing has changed")


@STEPS.add
def a_release_with_a_worker_a_check_and_limits_loses_no_request(site):
    worker, started = section("compose.md", "Add a background worker")
    check, released = section("releases.md", "Zero-downtime releases, health checks and migrations")
    limits, noted = section("compose.md", "Set memory and CPU limits")
    site.add(worker, check, limits)
    # The three pages show parts of one release.
    with world.Visitor([site.host]):
        output = site.play(released)
    for block in (started, noted):
        ((command, shown),) = reading.commands(block)
        expect(command, reading.commands(released)[0][0])
        reading.expect_shown(output, shown, block.place)
    site.await_running("worker", 1)
    site.await_running("web", 1)
    (web,) = site.instances("web", "running")
    expect_in(site.run(f"nomad alloc checks {web}"), "success")
    expect(site.run(f"docker inspect -f '{{{{.HostConfig.Memory}}}}' web-{web}").strip(), str(1 << 30))


@STEPS.add
def commands_a_shell_and_a_port(site):
    site.play(*section("exec.md", "Run one-off and scheduled commands"))
    expect_in(site.play(*section("exec.md", "Open a shell"), answer="cat /edition\n"), "three")
    for block in section("exec.md", "Run a one-off command or a console"):
        expect_in(site.play(block), "a fresh copy has run")
    forward, client = section("exec.md", "Reach the database from your laptop")

    def laptop(command, _):
        # A host has a home of its own, in which it would not find the program.
        password = re.search("DB_PASSWORD=(.*)", (site.folder / ".env").read_text())[1]
        return sandbox.shell(f"PGPASSWORD={password} PATH={site.psql}:{os.environ['PATH']} "
                             f"nsenter --target {site.host.holder.pid} --net {command}")

    site.play(forward, meanwhile=lambda: reading.play(client, laptop))


@STEPS.add
def scale_restart_stop_and_start(site):
    migrations, database = site.instances("migrate"), site.instances("db")
    for block, count in zip(section("jobs.md", "Scale up and down"), (3, 1), strict=True):
        site.play(block)
        site.await_running("web", count)
    before = site.instances("web", "running")
    site.play(*section("jobs.md", "Restart a job"), answer="y\n")
    eventually(lambda: expect(site.instances("web", "running") & before, set()), 90, 1)
    expect(site.instances("db"), database)
    stop, start = section("jobs.md", "Stop and start")
    site.play(stop)
    expect(site.instances("db", "running") | site.instances("web", "running"), set())
    site.play(start)
    site.serves("three hunter2-b")
    expect(site.instances("migrate") - migrations, set())


@STEPS.add
def a_staging_copy_has_its_own_data_until_it_is_removed(site):
    secrets, command = section("deploy.md", "Make a staging copy")
    site.commit("three")
    site.run("git clone -q . ../staging")
    site.write("../staging/.env", secrets.text)
    site.play(command, folder="staging")
    site.serves("three " + re.search("SECRET_KEY=(.*)", secrets.text)[1], STAGING)
    expect(site.volumes(), ["shop-data", "shop-staging-data"])
    expect_in(site.run("echo yes | nomad job remove shop-staging", 1), "nothing was changed")
    # Without a terminal, the answer is not echoed.
    (removal,) = section("deploy.md", "Remove an application")
    removal.text = removal.text.replace("job: shop-staging\n", "job:\n")
    site.play(removal, answer="shop-staging\n")
    expect(site.volumes(), ["shop-data"])
    expect("staging" in site.run("nomad job status; nomad var list"), False)
    site.serves("three hunter2-b")


@STEPS.add
def a_crash_is_explained_and_a_secret_is_set(site):
    site.commit("crashing")
    site.play(*section("releases.md", "When a release fails"), 1)
    site.write("key.txt", "hunter2-d")
    site.play(*section("releases.md", "Change a secret without a checkout"))
    site.serves("three hunter2-d")


@STEPS.add
def an_image_is_pushed_and_a_job_file_is_deployed(site):
    for heading in ("Use your own images without a registry", "List and delete images"):
        site.play(*section("deploy.md", heading))
    site.run("nomad job stop -purge shop")
    file, commands = section("jobs.md", "Run containers and services")
    site.write("../hello/hello.nomad.hcl", file.text)
    site.play(commands, folder="hello")
    file, command = section("concepts.md", "Concepts")
    site.write("../concepts/web.nomad.hcl", file.text)
    site.play(command, folder="concepts")


@marks.docker
@marks.peers("postgres", "traefik", "lego")
@marks.lasts(6)
def test_releasing(package, options):
    in_turn(STEPS, Site(options))
