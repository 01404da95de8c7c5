"""Django under gunicorn, with PostgreSQL and nginx, through good and broken releases while visitors come.

    pytest Tests/Clusters/jobs/compose/ten_releases.py -s -k ten_releases_under_load

`web` has no check, so a version that stays up without ever serving fails only at its deadline, after five minutes.
"""
import contextlib
import json
import pathlib
import re
import shutil
import statistics
import time

from guides.tutorial.world import postgres_image
from harness import eventually, expect, marks, sandbox
from harness.agent import fetch
from harness.expectations import wait
from harness.images import Image
from harness.traffic import Traffic
from jobs.deploy import REGISTRY

from . import make_host

pytestmark = [marks.docker, marks.manual, marks.peers("postgres", "gunicorn")]

FILES = {
    # Only the node has these images, and their registry refuses at once.
    "compose.yaml": """name: shop
services:
  front:
    image: 127.0.0.1:1/nginx:1
    ports: ["8080:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro", "uploads:/uploads:ro"]
    depends_on: [web]
  web:
    build: .
    environment: &settings
      DB_PASSWORD: ${DB_PASSWORD}
    volumes: ["uploads:/uploads"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    build: .
    command: python -m django migrate
    environment: *settings
    depends_on: {db: {condition: service_healthy}}
  db:
    image: 127.0.0.1:1/postgres:18.6
    restart: always
    environment: {POSTGRES_PASSWORD: "${DB_PASSWORD}", PGDATA: /var/lib/postgresql/data}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 5s, timeout: 20s, retries: 20}
volumes: {data: {}, uploads: {}}
""",
    "nginx.conf": """user root; pid /tmp/pid; events {}
http { access_log off; server { location / { proxy_pass http://web:8000; } location /uploads/ { root /; } } }
""",
    "Dockerfile": """FROM python:3
ENV DJANGO_SETTINGS_MODULE=shop.settings
WORKDIR /app
COPY shop shop
CMD ["python", "-m", "gunicorn", "--bind", "0.0.0.0:8000", "--workers", "2", "shop.wsgi"]
""",
    ".env": "DB_PASSWORD=hunter2\n",
    "shop/__init__.py": "",
    "shop/migrations/__init__.py": "",
    "shop/settings.py": """import os
SECRET_KEY, ALLOWED_HOSTS, INSTALLED_APPS, ROOT_URLCONF, USE_I18N = "x", ["*"], ["shop"], "shop.urls", False
USE_TZ, TIME_ZONE = False, None
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "NAME": "postgres",
                         "USER": "postgres", "PASSWORD": os.environ["DB_PASSWORD"], "CONN_MAX_AGE": None}}
""",
    "shop/urls.py": """from django.db import connection
from django.http import HttpResponse, JsonResponse
from django.urls import path
from shop import EDITION

def visit(request):
    with connection.cursor() as cursor, open("/uploads/log", "a") as log:
        cursor.execute("INSERT INTO visits (edition) VALUES (%s)", [EDITION])
        print(EDITION, file=log)
    return HttpResponse(EDITION)

def visits(request):
    with connection.cursor() as cursor:
        cursor.execute("SELECT edition, count(*) FROM visits GROUP BY edition")
        return JsonResponse(dict(cursor.fetchall()))

urlpatterns = [path("", visit), path("visits", visits)]
""",
    "shop/wsgi.py": """import os, time
from django.core.wsgi import get_wsgi_application
# Loading.
application = get_wsgi_application()
""",
}
MIGRATION = """from django.db import migrations
class Migration(migrations.Migration):
    dependencies, operations = {!r}, [migrations.RunSQL({!r})]
"""
# For each way to break a release: the file, its text and the replacement, and what the command must say about it.
FAULTS = {
    # This registry denies access, as Docker Hub does for a name that it lacks.
    "wrong image": ("compose.yaml", "127.0.0.1:1/nginx", "127.0.0.1:5001/ngnix", "ngnix"),
    "failing migration": ("shop/migrations/{}.py", "TABLE visits", "TABLE vistis", '"vistis" does not exist'),
    "crash at start": ("shop/wsgi.py", "# Loading.", "import smtp_client", "No module named 'smtp_client'"),
    "fails after 15 s": ("shop/wsgi.py", "# Loading.", "time.sleep(15); os.environ['SMTP_URL']", "SMTP_URL"),
    "crash after 20 s": ("Dockerfile", 'CMD ["python", "-m", "gunicorn",',
                         'CMD ["sh", "-c", "sleep 20; echo no licence server; exit 1",', "no licence server"),
    "hangs": ("shop/wsgi.py", "# Loading.", "time.sleep(9999)", "accept"),
    "localhost": ("Dockerfile", "0.0.0.0", "127.0.0.1", "only on localhost"),
}
WHAT_RUNS = "nothing was released|former one runs|web runs version"


def python_image(options):
    python = pathlib.Path(options.gunicorn).with_name("python")
    script = "import sysconfig; print(sysconfig.get_path('stdlib'), sysconfig.get_path('purelib'))"
    library, packages = sandbox.shell(f'{python} -c "{script}"').split()
    image = Image("python:3", "ENV PYTHONPATH=/packages").add_program(python.resolve())
    image.place("/usr/bin/python").symlink_to(python.resolve())
    unused = shutil.ignore_patterns("test", "site-packages", "config-*", "idlelib", "ensurepip", "*.opt-?.pyc", "pip",
                                    "setuptools", "contrib", "LC_MESSAGES")
    shutil.copytree(library, image.place(library), ignore=unused)
    shutil.copytree(packages, image.place("/packages"), ignore=unused)
    listing = sandbox.shell(f"ldd {library}/lib-dynload/*.so {packages}/psycopg2/*.so")
    for file in set(re.findall(r"=> (/\S+)", listing)):
        if not file.startswith(packages):
            shutil.copy(file, image.place(file))
    sandbox.shell(f"{python} -m compileall -q -s {image.root} -p / {image.root}/packages")
    return image


class Site:
    def __init__(self, options):
        nginx = Image("127.0.0.1:1/nginx:1", 'CMD ["nginx", "-e", "stderr", "-g", "daemon off;"]')
        nginx.add_program("/usr/sbin/nginx").add_text("/etc/passwd", "root:x:0:0::/:/bin/sh\n")
        nginx.add_text("/etc/group", "root:x:0:\n").place("/var/lib/nginx/body")
        postgres = postgres_image(options)
        postgres.name = "127.0.0.1:1/" + postgres.name
        self.host = host = make_host([nginx, postgres, python_image(options)])
        self.url, self.editions = f"http://{host.address}:8080/", []
        (host.root / "serve.py").write_text(REGISTRY)
        host.run(f"""mkdir -p bin image && cp {sandbox.ROOT}/Tests/Clusters/jobs/engines/registry.py .
            python3 serve.py </dev/null >registry.log 2>&1 &
            nomadd init --client""")
        host.await_cluster([host], [host])
        status, output = self.release("e0")
        assert status == 0, output
        eventually(lambda: expect(fetch(self.url), "e0"))

    def release(self, edition, fault=None):
        """Deploys the good editions and this one, each with a migration. Returns the exit code and the output."""
        files = FILES | {"shop/__init__.py": f"EDITION = {edition!r}\n"}
        before = []
        for name in [*self.editions, edition]:
            statement = f"ALTER TABLE visits ADD IF NOT EXISTS {name} int" if before else \
                "CREATE TABLE visits (edition text)"
            files[f"shop/migrations/{name}.py"] = MIGRATION.format(before, statement)
            before = [("shop", name)]
        if fault:
            path, text, replacement, _ = FAULTS[fault]
            files[path.format(edition)] = files[path.format(edition)].replace(text, replacement)
        else:
            self.editions.append(edition)
        folder = self.host.root / "shop"
        shutil.rmtree(folder, ignore_errors=True)
        (folder / "shop/migrations").mkdir(parents=True)
        for name, text in files.items():
            (folder / name).write_text(text)
        # A release may take longer than a host waits for a command.
        log, status = self.host.root / f"{edition}.log", self.host.root / f"{edition}.status"
        self.host.run(f"cd shop; (set +e; nomad deploy; echo $? >{status}) </dev/null >{log} 2>&1 &")
        code = int(eventually(lambda: wait("the release", status.read_text), 900))
        print(f"$ nomad deploy  # {edition}, {fault or 'good'}\n{log.read_text()}[{code}]")
        return code, log.read_text()


def play(site, faults):
    """Releases once for each fault, where None is a good release, and judges them all at the end."""
    table, problems = [f"{'release':22} exit  seconds  requests  failed  serves"], []
    answered = 0
    for number, fault in enumerate(faults, 1):
        edition, start = f"e{number}", time.monotonic()
        with contextlib.ExitStack() as stack:
            visitors = [stack.enter_context(Traffic(site.url, 0.75, 15)) for _ in range(3)]
            status, output = site.release(edition, fault)
            seconds = time.monotonic() - start
            # What follows the command's last word is the release's doing too.
            time.sleep(5)
        failures = sorted(failure for each in visitors for failure in each.failures)
        count = sum(each.count for each in visitors)
        answered += count - len(failures)
        served = eventually(lambda: fetch(site.url), 400, 1)
        table.append(f"{edition:4}{fault or 'good':18} {status:4} {seconds:8.0f} {count:9} {len(failures):7}  {served}")
        print(table[-1], *(f"at {at - start:.1f} s: {text[:120]!r}" for at, text in failures[:20]), sep="\n")
        wanted = {"exits as it should": bool(status) == bool(fault), "loses no request": not failures,
                  "leaves the last good edition": served == site.editions[-1]}
        if fault:
            wanted["says why"] = FAULTS[fault][3] in output
            wanted["ends with what runs"] = re.search(WHAT_RUNS, output.splitlines()[-1])
        problems += [f"{edition} ({fault or 'good'}): not true that it {what}" for what in wanted if not wanted[what]]
    rows, lines = json.loads(fetch(site.url + "visits")), fetch(site.url + "uploads/log").split()
    print(*table, f"{answered} answers, {sum(rows.values())} rows, {len(lines)} lines", *problems, sep="\n")
    expect((set(rows), set(lines)), (set(site.editions), set(site.editions)))
    assert min(sum(rows.values()), len(lines)) >= answered
    expect(problems, [])


@marks.lasts(15)
def test_ten_releases_under_load(package, options):
    play(Site(options), [None, "fails after 15 s", None, "wrong image", "failing migration", None, "crash at start",
                         None, "crash after 20 s", None])


@marks.lasts(15)
def test_versions_that_stay_up_and_never_serve(package, options):
    play(Site(options), ["hangs", "localhost"])


@marks.peers("compose")
@marks.lasts(4)
def test_speed_of_an_unchanged_deploy(package, options):
    """It takes no longer than Compose, with the same builder. With --keep, deploy.trace shows where its time goes."""
    host = Site(options).host
    shutil.copy(options.compose, host.root)
    host.run("cp -a shop twin && sed -i 's/^name: shop/name: twin/; s/8080:/8081:/' twin/compose.yaml")
    # Both use the classic builder, because Compose refuses the buildx of conda-forge, which tells no version.
    commands = {"nomad deploy": "cd shop; nomad deploy",
                "Compose": "cd twin; DOCKER_BUILDKIT=0 ../docker-compose up -d --build"}
    seconds, replaced = {name: [] for name in commands}, []
    for turn in range(6):
        for name, command in commands.items():
            start = time.monotonic()
            output = host.run(command)
            # The first turn starts the twin.
            if turn:
                seconds[name].append(time.monotonic() - start)
                if "Recreate" in output or name != "Compose" and "nothing has changed" not in output:
                    replaced.append(output)
    for name, each in seconds.items():
        print(f"{name}: median {statistics.median(each):.2f} s of", *(f"{one:.2f}" for one in each))
    if shutil.which("strace"):
        host.run(f"cd shop; strace -f -b execve -tt -T -s 100 -o {sandbox.HOME}/deploy.trace nomad deploy")
    expect(replaced, [])
    assert statistics.median(seconds["nomad deploy"]) <= statistics.median(seconds["Compose"])
