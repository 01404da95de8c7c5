"""Two weeks of an application behind its own nginx, and rarer deploys. Each step builds on the one before.

The everyday ones are in guides/releasing.py.
"""
import json
import re

from harness import acme, eventually, expect, expect_in, marks, sandbox
from harness.current import CurrentHost
from harness.steps import Steps, in_turn
from jobs.compose import make_host
from network.private.stable import nginx_image

FILES = {
    "compose.yaml": """
x-quick: &quick {stop_signal: SIGKILL}
services:
  front:
    <<: *quick
    image: 127.0.0.1:1/nginx:1  # Only the node has it, and its registry refuses at once.
    command: nginx -e stderr -c /etc/nginx/nginx.conf
    ports: ["${PORT:-8080}:80"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro", "uploads:/uploads:ro"]
    depends_on: [web, db]
  web:
    <<: *quick
    build: .
    command: sh /start
    environment: {SECRET_KEY: "${SECRET_KEY}"}
    volumes: ["uploads:/uploads:nocopy"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    build: .
    command: sh /migrate
    volumes: ["data:/data:nocopy"]
  db:
    <<: *quick
    image: 127.0.0.1:5000/store
    restart: always
    command: sh -c 'cat /origin >/data/origin; exec busybox httpd -f -h /data'
    volumes: ["data:/data:nocopy"]
volumes: {data: {}, uploads: {}}
""",
    "nginx.conf": """daemon off; master_process off; user root; pid /tmp/pid; events {}
http { access_log off; server { location / { proxy_pass http://web:8000; } location /db/ { proxy_pass http://db/; } } }
""",
    "Dockerfile": "FROM scratch\nCOPY root /\n",
    "root/start": "echo $(cat /edition) $SECRET_KEY >/index.html; exec httpd -f -p 8000 -h /\n",
    "root/migrate": "echo migrating to $(cat /edition); ! grep -q broken /edition && cat /edition >>/data/log\n",
    "root/edition": "one\n",
    ".env": "SECRET_KEY=hunter2-a\n",
    ".gitignore": ".env\n",
}
# The engine speaks plain HTTP only on its own host's loopback. Each signal publishes the second edition.
REGISTRY = """import pathlib, signal, registry
served = registry.Registry(pathlib.Path.cwd())
signal.signal(signal.SIGUSR1, lambda *_: served.editions.update(store=2))
while True:
    signal.pause()
"""
STEPS = Steps()


class Site:
    def __init__(self, *images):
        self.host = host = make_host([nginx_image(), *images], CurrentHost)
        (host.root / "shop/root/bin").mkdir(parents=True)
        for name, text in FILES.items():
            (host.root / "shop" / name).write_text(text)
        (host.root / "serve.py").write_text(REGISTRY)
        host.run(f"""cp /bin/busybox shop/root/bin
            for name in sh cat grep httpd; do ln -s busybox shop/root/bin/$name; done
            mkdir -p bin && cp -a shop/root image && cp {sandbox.ROOT}/Tests/Clusters/jobs/engines/registry.py .
            python3 serve.py </dev/null >registry.log 2>&1 & echo $! >registry.pid
            docker tag nginx:1 127.0.0.1:1/nginx:1 && git init -q shop && nomadd init --client""")
        host.await_cluster([host], [host])
        self.invitation = re.search(r"ni1\.\S+", host.ask("nomad acl invite -policy deployer -namespace default ci"))[0]

    def run(self, command, status=0):
        output = self.host.run(f"cd shop; export NOMAD_INVITATION={self.invitation}\n{command}", status)
        print(f"$ {command}\n{output}")
        expect("hunter2" in output, False)
        return output

    def commit(self, edition, secret):
        return self.run(f"""echo {edition} >root/edition && echo SECRET_KEY=hunter2-{secret} >.env && git add .
            git -c user.name=a -c user.email=a@example.com commit -qm {edition} && git rev-parse HEAD""").strip()

    def serves(self, text, port=8080):
        """The build and its secret, the database's image, and the migrations that have run."""
        urls = " ".join(f"http://{self.host.address}:{port}/{path}" for path in ("", "db/origin", "db/log"))
        eventually(lambda: expect(sandbox.shell(f"curl -fsS -m 9 --noproxy '*' {urls}").split(), text.split()), 20, 1)

    def instances(self, *groups):
        return {each["ID"] for each in self.host.api("/v1/job/shop/allocations") if each["TaskGroup"] in groups}

    def volumes(self):
        return sorted(each["Name"].removeprefix("default--") for each in self.host.api("/v1/volumes?type=host"))


@STEPS.add
def the_owner_starts_it_with_one_command(site):
    site.commit("one", "a")
    expect_in(site.run("nomad deploy -dry-run"), "default--shop-data")
    expect(site.volumes(), [])
    expect_in(site.run("unset NOMAD_INVITATION; nomad deploy"), "migrating to one", "port 8080")
    site.serves("one hunter2-a store 1 one")


@STEPS.add
def a_new_agent_finds_the_pushed_image_in_the_engine(site):
    """With the containerd store of Docker 28.5.2, an image's ID is not the digest of its configuration."""
    (web,) = site.instances("web")
    site.host.run("systemctl restart nomadd")
    site.host.ask(f"nomad alloc restart {web}")

    def check():
        events = site.host.api(f"/v1/allocation/{web}")["TaskStates"]["web"]["Events"]
        kinds = [each["Type"] for each in events]
        expect((kinds[-1], "Restarting" in kinds), ("Started", True))
        return events[kinds.index("Restarting"):]

    expect("pushed image" in json.dumps(eventually(check)), False)
    site.serves("one hunter2-a store 1 one")


@STEPS.add
def a_fresh_clone_makes_nothing_twice(site):
    site.run("kill -USR1 $(cat ../registry.pid); git clone -q . ../clone")
    before = site.instances("front", "web", "migrate", "db")
    expect_in(site.run("nomad deploy ../clone", 1), "-name shop")
    expect_in(site.run("nomad deploy -name shop ../clone"), ".env is not here", "nothing has changed")
    expect(site.instances("front", "web", "migrate", "db"), before)
    expect(site.volumes(), ["shop-data", "shop-uploads"])


@STEPS.add
def a_slip_in_another_checkout_changes_nothing(site):
    def state():
        return site.host.api("/v1/job/shop")["Version"], site.run("nomad var list -out json | cksum")

    before = state()
    for slip, loss in {
            "echo SECRET_KEY=change-me >.env": "SECRET_KEY",
            "sed -i 's/data:.data/.\\/store:\\/data/' compose.yaml": "default--shop-data",
            "sed -i 's/\"..nginx.conf:[^ ]* //' compose.yaml": "front:/etc/nginx/nginx.conf",
            "rm -rf .git; git init -q; git -c user.name=b -c user.email=b@b commit -qm b --allow-empty; "
            "echo SECRET_KEY=its-own >.env": "shop",
    }.items():
        output = site.run(f"git clone -q . ../slip; cd ../slip; {slip}; nomad deploy -name shop", 1)
        expect_in(output, f"add -lose {loss}")
        site.run("rm -rf ../slip")
    expect(state(), before)
    expect_in(site.run("cd ../clone; rm nginx.conf; nomad deploy -name shop"), "nothing has changed")


@STEPS.add
def a_release_replaces_only_what_has_changed(site):
    before, commit = site.instances("front", "db"), site.commit("two", "b")
    # The folder has set the secret, and an archive is another checkout.
    command = "git archive --add-file=.env HEAD | nomad deploy -name shop"
    expect_in(site.run(f"{command} -", 1), "add -lose SECRET_KEY")
    site.run(f"{command} -lose SECRET_KEY -")
    site.serves("two hunter2-b store 1 one two")
    expect(site.instances("front", "db"), before)
    expect_in(site.run("nomad job history shop"), commit)


@STEPS.add
def a_broken_release_costs_nothing(site):
    before = site.instances("front", "web", "db")
    site.commit("broken", "c")
    expect_in(site.run("nomad deploy -lose SECRET_KEY", 1), "migrating to broken")
    site.serves("two hunter2-b store 1 one two")
    expect_in(site.run("git reset -q --hard HEAD~ && rm .env && nomad deploy"), "nothing has changed")
    expect(site.instances("front", "web", "db"), before)


@STEPS.add
def a_revert_brings_back_the_build_and_its_secret(site):
    expect_in(site.run("nomad job revert shop"), "to version 0")
    site.serves("one hunter2-a store 1 one two")
    plan = site.run("nomad deploy -dry-run -pull")
    expect_in(plan, ".env is not here", "upgraded to")
    expect("SECRET_KEY" in plan, False)


@STEPS.add
def a_copy_has_its_own_data(site):
    command = "PORT=0.0.0.0:8081 SECRET_KEY=other nomad deploy -name staging -host web:8000=staging.example.com"
    expect_in(site.run("unset NOMAD_INVITATION; " + command, 2), "nomad ingress init")
    site.serves("two other store 2 two", 8081)
    expect_in(site.run("nomad deploy -name staging", 1), "had SECRET_KEY")


@STEPS.add
def data_goes_only_after_its_question(site):
    expect_in(site.run("echo yes | nomad job remove staging", 1), "default--staging-data", "nothing was changed")
    expect_in(site.run("nomad job remove staging </dev/null", 1), "no answer", "-yes")
    site.run("echo | nomad job remove staging")
    expect(len(site.volumes()), 4)
    site.run("echo staging | nomad job remove staging")
    expect(site.volumes(), ["shop-data", "shop-uploads"])
    expect("staging" in site.run("nomad job status; nomad var list"), False)


@marks.core
@marks.docker
@marks.peers("current_host")
@marks.lasts(3)
def test_deploy(package):
    in_turn(STEPS, Site())


RARER = Steps()
JOB = """job "notes" {
  group "notes" {
    volume "data" {
      type   = "host"
      source = "default--notes"
    }
    task "notes" {
      driver = "docker"
      config {
        image = "notes:1"
        args  = ["httpd", "-f"]
      }
    }
  }
}
"""


@RARER.add
def two_first_deploys_make_one_application(site):
    output = site.run("docker build -q .; for each in 1 2; do nomad deploy -detach & done; wait")
    expect_in(output, "The servers release it")
    site.run("nomad deploy")
    expect(site.volumes(), ["shop-data", "shop-uploads"])
    site.serves("one hunter2-a store 1 one")


@RARER.add
def a_secret_that_was_set_in_the_cluster_stays(site):
    site.run("nomad var set nomad/jobs/shop SECRET_KEY=rotated")
    expect_in(site.run("nomad deploy"), "keeps the value", "nothing has changed")
    expect_in(site.run(f"curl -s --noproxy '*' {site.host.address}:8080"), "one rotated")


@RARER.add
def an_interrupted_deploy_is_repeated(site):
    site.commit("two", "b")
    output = site.run("for limit in 0.05 0.1 0.2 0.5 1 2 3; do timeout -s INT $limit nomad deploy || true; done")
    expect("is running" in output, False)
    site.run("nomad deploy")
    answers = sandbox.shell(f"curl -s --noproxy '*' '{site.host.address}:8080/{{,db/log}}'")
    expect_in(answers, "two hunter2-b")
    expect(answers.count("two"), 2)


@RARER.add
def an_interrupt_says_that_the_release_goes_on(site):
    site.commit("three", "b")
    (site.host.root / "interrupt.py").write_text("""import signal, subprocess
signal.signal(signal.SIGINT, signal.default_int_handler)
deploy = subprocess.Popen(["nomad", "deploy"], stdout=subprocess.PIPE, text=True)
next(line for line in deploy.stdout if line.startswith("migrate: "))
deploy.send_signal(signal.SIGINT)
print("status", deploy.wait())
""")
    expect_in(site.run("python3 ../interrupt.py 2>&1"), "cancelled nothing", "status -2")
    expect_in(site.run("nomad deploy"), "is running")


@RARER.add
def a_wrong_image_or_build_releases_nothing(site):
    version = site.host.api("/v1/job/shop")["Version"]
    expect_in(site.run("sed -i s/:5000/:5001/ compose.yaml; nomad deploy", 1), "nothing was released")
    expect_in(site.run("git checkout -q .; echo COPY none / >>Dockerfile; nomad deploy", 1), "nothing was released")
    site.run("git checkout -q .")
    expect(site.host.api("/v1/job/shop")["Version"], version)


@RARER.add
def a_deployer_gets_the_url_and_keeps_it(site):
    site.host.run("nomad ingress init -email you@example.com -domain example.com -acme-server https://127.0.0.1:1/dir")
    for command in ("nomad deploy -host shop.example.com", "nomad deploy"):
        expect_in(site.run(command), "https://shop.example.com")
    site.run("nomad deploy -detach -host wrong.example.com -lose shop.example.com")
    expect_in(site.run("nomad job revert shop </dev/null", 1), "-lose wrong.example.com")
    site.run("nomad job revert -lose wrong.example.com shop")
    expect_in(site.run("nomad deploy"), "nothing has changed", "https://shop.example.com")
    expect_in(site.run("nomad deploy -name copy -host shop.example.com", 1), "the job shop has the route")


@RARER.add
def mounts_stay_what_they_are(site):
    def service(name, *mounts):
        return f"""  {name}: {{build: ., command: httpd -f -h /, stop_signal: SIGKILL, restart: always,
          volumes: [{", ".join(mounts)}]}}\n"""

    def deploy(*services):
        (site.host.root / "wiki/compose.yaml").write_text("name: wiki\nservices:\n" + "".join(services))
        return site.run("nomad deploy ../wiki")

    site.run("mkdir ../wiki; cp -a root ../wiki; (cat Dockerfile; echo VOLUME /store) >../wiki/Dockerfile")
    web = service("web", "/srv/web/data:/data", "./data/uploads:/uploads")
    deploy(web)
    site.run("nomad job exec wiki web sh -c 'echo own >/data/a; echo shared >/uploads/a'")
    deploy(service("search", "/srv/search/data:/data", "./data:/backup:ro"), web)
    expect(site.run("nomad job exec wiki search sh -c 'cat /backup/uploads/a; echo /data/*'"), "shared\n/data/*\n")
    expect_in(site.run("nomad job exec wiki web cat /data/a"), "own")
    site.run("nomad job exec wiki web sh -c 'echo stored >/store/a'; echo new >../wiki/root/edition")
    site.run("nomad deploy ../wiki")
    expect(site.run("nomad job exec wiki web cat /edition /store/a"), "new\nstored\n")


@RARER.add
def what_git_lacks_belongs_to_its_checkout(site):
    def run(folder, command, status=0):
        return site.run(f"cd ../{folder}; {command}", status)

    site.run("""mkdir -p ../blog/conf; cp -a root Dockerfile ../blog; cd ../blog; git init -q
        echo 'name: blog
services: {web: {build: ., command: httpd -f, stop_signal: SIGKILL, restart: always, volumes: ["./conf:/conf:ro"],
  environment: {MODE: "${MODE:-dev}", API_KEY: "${API_KEY:-change-me}"}}}' >compose.yaml
        printf '.env\\nconf/local\\n*.override.yaml\\n' >.gitignore; echo shared >conf/shared; echo live >conf/local
        printf 'MODE=live\\nAPI_KEY=hunter2-k\\n' >.env
        git add . && git -c user.name=a -c user.email=a@example.com commit -qm first; nomad deploy""")
    for slip, loss in {
            "sed s/live/dev/ ../blog/.env >.env": ".env",
            "echo dev >conf/local": "conf",
            "echo 'services: {web: {command: httpd -fv}}' >compose.override.yaml": "compose.override.yaml",
            "export CI=true API_KEY=": "API_KEY",
    }.items():
        output = run("blog", f"rm -rf ../his; git clone -q . ../his; cd ../his; {slip}; nomad deploy", 1)
        expect_in(output, f"add -lose {loss}")
    run("blog", "sed -i s/live/wrong/ .env; nomad deploy; nomad job revert blog")
    expect_in(run("his", "nomad deploy"), "nothing has changed")
    expect(run("his", "nomad job exec blog web sh -c 'echo $MODE; cat /conf/local'"), "live\nlive\n")


@RARER.add
def files_are_taken_from_a_container_that_the_engine_cannot_open(site):
    """Recent engines copy nothing from a container with a mount inside a read-only one."""
    site.run("""mkdir -p ../nested/conf; cp -a root ../nested; cd ../nested; echo 1 | tee conf/a conf/b >b
        printf 'FROM scratch\\nCOPY root /\\nCOPY . /app\\n' >Dockerfile
        echo 'name: nested' >compose.yaml
        echo 'services: {web: {build: ., command: httpd -f, stop_signal: SIGKILL, restart: always,
          volumes: ["./conf:/conf:ro", "./b:/conf/b:ro"]}}' >>compose.yaml
        nomad deploy; nomad restart -yes nested; nomad exec nested web sh -c 'echo written >/app/new'
        sed -i 's|volumes: .|&".:/app", |' compose.yaml; nomad deploy </dev/null""")
    expect(site.run("nomad exec nested web cat /app/new"), "written\n")
    site.run("nomad remove -yes -erase nested")


@RARER.add
def a_job_file_gets_its_build_and_its_volume(site):
    (site.host.root / "shop/notes.nomad.hcl").write_text(JOB)
    expect_in(site.run("nomad deploy notes.nomad.hcl"), "new build", "default--notes")
    expect_in(site.run("nomad deploy notes.nomad.hcl"), "nothing has changed")


BUILT = {
    ".env": "COMPOSE_FILE=main.yaml\nNPM_TOKEN=hunter2-n\nHOST_KEY=tcp://hunter2:1\nLOGIN=\"hunter2 'l'\"\n",
    "main.override.yaml": "services: {development: {image: none}}\n",
    "main.yaml": """
name: built
services:
  app:
    build:
      context: app
      args: {NPM_TOKEN: $NPM_TOKEN, HOST_KEY: $HOST_KEY}
      secrets: [login]
      additional_contexts: {common: ./common, parent: "service:base"}
    command: httpd -f
    stop_signal: SIGKILL
  base: {build: base, scale: 0}
secrets: {login: {environment: LOGIN}}
""",
    "base/Dockerfile": "FROM scratch\nCOPY root /\n",
    "common/note": "shared\n",
    "app/Dockerfile": """FROM built-base
COPY --from=common note /note
COPY --from=parent edition /edition-of-base
ARG NPM_TOKEN
ARG HOST_KEY
RUN --mount=type=secret,id=login echo $NPM_TOKEN $HOST_KEY $(cat /run/secrets/login /note) >/seen
""",
}


@RARER.add
def a_build_gets_its_secrets_and_its_base(site):
    for name, text in BUILT.items():
        path = site.host.root / "built" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    site.run("cp -a root ../built/base && cd ../built && docker buildx version && nomad deploy")
    expect_in(site.run("nomad deploy ../built"), "nothing has changed")
    seen = site.host.ask("nomad job exec built app cat /seen")
    expect(seen.strip(), "hunter2-n tcp://hunter2:1 hunter2 'l'shared")
    expect(sorted(group["Name"] for group in site.host.api("/v1/job/built")["TaskGroups"]), ["app", "base"])


@RARER.add
def a_script_gets_only_json_and_replaces_no_other_application(site):
    site.run("""mkdir ../api && cp -a root Dockerfile ../api && cd ../api
        echo 'services: {srv: {build: ., command: httpd -f, stop_signal: SIGKILL}}' >compose.yaml""")
    for edition, is_changed in (("one", True), ("two", True), ("two", False)):
        site.run(f"echo {edition} >../api/root/edition")
        plan = json.loads(site.run("nomad deploy -json ../api 2>../log || ! cat ../log"))
        expect((plan["Changed"], len(plan["Builds"])), (is_changed, 1))
    other = "cp -a ../api ../news; cd ../news; sed -i s/srv/app/ compose.yaml; nomad deploy -name api"
    expect_in(site.run(other, 1), "seems to be another application")
    site.run("nomad remove -yes api")


@RARER.add
def an_archive_reads_only_itself(site):
    site.run("""mkdir ../linked && cd ../linked && ln -s $PWD/../shop/.env note.txt
        echo 'services: {a: {image: a, volumes: [./note.txt:/note.txt]}}' >compose.yaml""")
    expect_in(site.run("tar -cC ../linked . | nomad deploy -name linked -", 1), "note.txt leads out of the archive")


@marks.docker
@marks.peers("traefik", "lego", "current_host")
@marks.lasts(6)
def test_rarer_deploys(package, options):
    in_turn(RARER, Site(*acme.images(options.traefik)))
