"""Releases of applications that are not one web service before a database, judged by visitors and by the programs."""
import pathlib
import shutil
import time

from guides.tutorial import world
from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, side_by_side
from harness.images import Image
from network.private.stable import nginx_image

from .visited import Site, Visitor

VISITED, OTHERS = Steps(), Steps()
HOST = f"x-host: {world.NAME}"
CHECK = "healthcheck: {test: 'test ! -e /ill && wget -qO- 127.0.0.1:8000/health', interval: 1s, retries: %d}"
NGINX = """daemon off; master_process off; user root; pid /tmp/pid; events {}
http { access_log off; server { location / { proxy_pass http://app:8000; } } }
"""


def web(edition, name="web", retries=3, bind="8000", more=""):
    return f"""  {name}: {{image: "site:1", command: sh /serve, expose: [8000], {HOST}, {CHECK % retries},
    environment: {{EDITION: "{edition}", BIND: "{bind}"}}, {more}}}\n"""


def script(name, text, more="", image="site:1"):
    return f"""  {name}: {{image: "{image}", command: [sh, -c, "{text.replace("$", "$$")}"], {more}}}\n"""


@VISITED.add
def visitors_switch_once(site):
    replicas = "deploy: {replicas: 3}"
    site.deploy("shop", web("a", more=replicas))
    site.await_certificate()
    with Visitor(site) as visitor:
        expect("will mix" in site.deploy("shop", web("b", more=replicas)), False)
        site.serves("b")
        site.run("nomad job revert shop")
        site.serves("a")
        time.sleep(1)  # The visitor must get to see it too.
    visitor.saw("a", "b", "a")


@VISITED.add
def visitors_switch_once_behind_an_own_web_server(site):
    def application(edition, bind="8000"):
        return web(edition, "app", bind=bind, more="deploy: {replicas: 2}").replace(HOST + ",", "") + f"""  front:
    {{image: "nginx:1", command: nginx -e stderr -c /nginx.conf, volumes: ["./nginx.conf:/nginx.conf:ro"],
      expose: [80], {HOST}, depends_on: [app]}}"""

    (site.host.root / "shop/nginx.conf").write_text(NGINX)
    output = site.deploy("shop", application("k"))
    expect(("app is one address" in output, "exited" in output), (True, False))
    with Visitor(site) as visitor:
        site.write("shop", application("x", "127.0.0.1:8000"))
        expect_in(site.run("cd shop; timeout 25 nomad deploy", 124), "only on localhost")
        site.deploy("shop", application("l"))
        # A web server with a pool of connections would still use those to a former instance.
        expect(sum(each["ClientStatus"] == "running" for each in site.host.api("/v1/job/shop/allocations")
                   if each["TaskGroup"] == "app"), 2)
        time.sleep(1)
    visitor.saw("k", "l")


@VISITED.add
def a_renamed_service_stops_after_its_successor_serves(site):
    site.deploy("shop", web("a"), options="-yes")
    with Visitor(site) as visitor:
        site.deploy("shop", web("c", "app"))
        site.serves("c")
        eventually(lambda: expect(site.running("shop", "web"), set()))
        time.sleep(1)
    visitor.saw("a", "c")


@VISITED.add
def a_removed_service_outlives_a_release_that_fails(site):
    cache = script("cache", "exec httpd -f", "stop_signal: SIGKILL, restart: always")
    site.deploy("shop", web("d") + cache)
    before = site.running("shop", "cache")
    after = "depends_on: {migrate: {condition: service_completed_successfully}}"
    site.deploy("shop", web("e", more=after) + script("migrate", "exit 1"), status=1)
    expect(site.running("shop", "cache"), before)
    site.serves("d")
    site.deploy("shop", web("d"))
    expect(site.running("shop", "cache"), set())


@VISITED.add
def a_check_on_localhost_is_not_enough(site):
    site.write("shop", web("f", bind="127.0.0.1:8000"))
    with Visitor(site) as visitor:
        expect_in(site.run("cd shop; timeout 25 nomad deploy", 124), "only on localhost")
        site.deploy("shop", web("d", retries=8))
    visitor.saw("d")


@VISITED.add
def an_instance_is_withdrawn_after_its_retries(site):
    with Visitor(site) as visitor:
        site.run("nomad job exec shop web sh -c 'touch /ill; sleep 4; rm /ill'")
    visitor.saw("d")
    site.run("nomad job exec shop web touch /ill")
    eventually(lambda: expect_in(site.host.run(f"curl -sk --noproxy '*' https://{world.NAME}"), "no available"), 40)
    site.run("nomad job exec shop web rm /ill")
    eventually(lambda: site.serves("d"), 10)


@VISITED.add
def what_fits_nowhere_fails_and_what_fits_once_is_replaced_in_turn(site):
    def reserving(edition, megabytes, replicas):
        return web(edition, more=f"mem_reservation: {megabytes}m, deploy: {{replicas: {replicas}}}")

    before = site.running("shop", "web")
    expect_in(site.deploy("shop", reserving("g", 5000, 1), status=1), "web fits nowhere", "reserve less")
    expect(site.running("shop", "web"), before)
    site.deploy("shop", reserving("g", 1400, 3))
    with Visitor(site) as visitor:
        expect_in(site.deploy("shop", reserving("h", 1400, 3)), "versions will mix")
        site.serves("h")
    expect(visitor.failures, [])
    expect_in(site.deploy("huge", script("all", "sleep 9", "mem_reservation: 5000m"), status=1), "fits nowhere")


@VISITED.add
def a_secret_that_breaks_a_worker_reaches_no_visitor_and_is_mended_after_a_rollback(site):
    def application(edition):
        secret = 'API_SECRET: "${API_SECRET}"'
        return web(edition + "${API_SECRET}").replace("EDITION:", secret + ", EDITION:") + script(
            "worker", "test $API_SECRET != badsecret && exec sleep 999",
            f"stop_signal: SIGKILL, environment: {{{secret}}}, deploy: {{restart_policy: {{max_attempts: 0}}}}")

    (site.host.root / "shop/.env").write_text("API_SECRET=goodsecret\n")
    site.deploy("shop", application("n"))
    site.deploy("shop", application("o"))
    setting = "nomad var set nomad/jobs/shop API_SECRET="
    with Visitor(site) as visitor:
        expect_in(site.run(setting + "badsecret 2>&1", 1), "set the former one")
    visitor.saw("ogoodsecret")
    site.run("nomad rollback -yes shop", 1)
    site.run(setting + "goodsecret")
    site.serves("ogoodsecret")
    (site.host.root / "shop/.env").unlink()


@VISITED.add
def a_migration_runs_again_when_its_release_returns_after_a_rollback(site):
    def release(schema):
        mounted = "volumes: ['data:/data:nocopy']"
        after = "depends_on: {migrate: {condition: service_completed_successfully}}"
        services = script("migrate", f"echo {schema} >>/data/runs", mounted) + script(
            "app", f"exec sleep 99{schema}", f"stop_signal: SIGKILL, restart: always, {mounted}, {after}")
        return site.deploy("notes", services, "volumes: {data: {}}")

    release(1)
    release(2)
    site.run("nomad rollback notes")
    release(2)
    expect_in(release(2), "nothing has changed")
    site.run("nomad rollback -yes notes")
    expect(site.run("nomad exec notes app cat /data/runs").split(), ["1", "2", "2"])
    # The same holds for an earlier release that is deployed again.
    release(3)
    release(1)
    expect(site.run("nomad exec notes app cat /data/runs").split(), ["1", "2", "2", "3", "1"])
    site.run("nomad remove -yes notes")


@VISITED.add
def a_count_that_does_not_fit_is_refused_at_once(site):
    idle = "stop_signal: SIGKILL, restart: always"
    site.deploy("crowd", script("db", "sleep 999", f"{idle}, volumes: ['data:/data']")
                + script("heavy", "sleep 999", f"{idle}, mem_reservation: 300m, depends_on: [db]"),
                "volumes: {data: {}}")
    for command in ("scale crowd db=2", "job scale crowd db 2"):
        expect_in(site.run(f"timeout 60 nomad {command} </dev/null", 1), "allows one writer", "replicas: 2")
    expect_in(site.run("timeout 60 nomad scale crowd heavy=90", 1), "heavy stays at 1", "memory", "add a host")
    expect_in(site.run("nomad scale crowd heavy=2"), "Version 1 is running")
    site.run("nomad remove -yes crowd")


@VISITED.add
def scalings_push_no_release_out(site):
    site.deploy("shop", web("i"))
    site.deploy("shop", web("j"))
    for count in (2, 1) * 4:
        site.run(f"nomad job scale shop web {count}")
    site.run("nomad job revert shop")
    site.serves("i")


@VISITED.add
def a_restore_ends_when_visitors_are_served(site):
    mounted = 'deploy: {replicas: 3}, volumes: ["files:/files:nocopy"]'
    site.deploy("shop", web("m", more=mounted), "volumes: {files: {}}")
    site.run(f"""RESTIC_PASSWORD=a-long-enough-password nomad volume backup enable {sandbox.HOME}/repository
        nomad volume backup now default--shop-files; nomad volume restore -yes default--shop-files""")
    site.serves("m")


@VISITED.add
def a_restore_ends_when_a_service_without_a_check_has_started(site):
    site.deploy("quiet", script("db", "sleep 999", "stop_signal: SIGKILL, restart: always, volumes: ['data:/data']"),
                "volumes: {data: {}}")
    site.run(f"""RESTIC_PASSWORD=a-long-enough-password nomad volume backup enable {sandbox.HOME}/repository
        nomad volume backup now default--quiet-data; nomad volume restore -yes default--quiet-data
        nomad exec quiet db true""")


@marks.docker
@marks.peers("traefik", "lego")
@marks.lasts(4)
def test_visitors(package, options):
    in_turn(VISITED, Site(options, 2, [nginx_image()]))


@OTHERS.add
def members_whose_checks_need_each_other_are_released(site):
    def members(level):
        peers = ",".join(f"{name}=http://{name}:2380" for name in "abc")
        return "".join(f"""  {name}:
    image: etcd:1
    command: >-
      etcd --name {name} --data-dir /data/member --initial-cluster {peers} --listen-peer-urls http://0.0.0.0:2380
      --initial-advertise-peer-urls http://{name}:2380 --listen-client-urls http://0.0.0.0:2379
      --advertise-client-urls http://{name}:2379
    environment: {{LEVEL: "{level}"}}
    healthcheck: {{test: etcdctl endpoint health, interval: 2s, timeout: 10s}}
    volumes: ["{name}:/data:nocopy"]
""" for name in "abc")

    volumes = "volumes: {a: {}, b: {}, c: {}}"
    site.deploy("etcd", members(1), volumes)
    site.run("nomad job exec etcd a etcdctl put kept precious")
    site.deploy("etcd", members(2), volumes)
    expect_in(site.run("nomad job exec etcd c etcdctl get kept"), "precious")
    site.remove("etcd")


@OTHERS.add
def canaries_find_each_other_when_their_predecessors_are_down(site):
    def pair(level):
        return "".join(script(name, "echo ok >/up; httpd -f -h / & wait; exec sleep 999", f"""stop_signal: SIGKILL,
    environment: {{LEVEL: "{level}"}}, deploy: {{update_config: {{order: start-first}}}},
    healthcheck: {{test: 'wget -qO- 127.0.0.1/up && wget -qO- {other}/up', interval: 1s}}""")
                       for name, other in ("xy", "yx"))

    site.deploy("pair", pair(1))
    site.run("for name in x y; do nomad job exec pair $name killall httpd; done")
    site.deploy("pair", pair(2))
    site.remove("pair", has_data=False)


@OTHERS.add
def a_program_finds_its_data_under_its_host_name(site):
    control = "nomad job exec mq mq rabbitmqctl -q"
    site.deploy("mq", """  mq: {image: "rabbitmq:1", command: rabbitmq-server, ports: ["5672:5672"],
    volumes: ["data:/data:nocopy"]}""", "volumes: {data: {}}")
    site.run(f"{control} add_vhost precious; nomad job restart -yes -rolling mq")
    expect_in(site.run(f"{control} list_vhosts"), "precious")
    site.remove("mq")


@OTHERS.add
def a_worker_may_end_and_start_again(site):
    always = "restart: always, init: true"
    site.deploy("ticks", script("tick", "echo tick", always) + script("tock", "sleep 2", always))
    before = site.running("ticks", "tick")
    eventually(lambda: expect(min(6, site.host.run("nomad job logs -group tick ticks").count("| tick")), 6), 90, 2)
    expect(site.running("ticks", "tick"), before)
    expect([each["Summary"] for each in site.host.api("/v1/overview")["Verdicts"] if each["JobID"] == "ticks"], [])
    expect_in(site.deploy("ticks", script("tick", "sleep 2; exit 3", always), status=1), "exited with code 3")
    site.remove("ticks", has_data=False)


@OTHERS.add
def a_worker_stops_before_its_store(site):
    finish = "sleep 5; redis-cli -h store incr results; exit"
    store = """  store: {image: "redis:1", command: redis-server --protected-mode no --appendonly yes --dir /data,
    volumes: ["data:/data:nocopy"]}\n"""
    needs = "depends_on: [store], deploy: {replicas: 2}"
    worker = script("worker", f"trap '{finish}' TERM; sleep 999 & wait", needs, "redis:1")
    site.deploy("queue", store + worker, "volumes: {data: {}}")
    site.run("nomad job stop -yes queue; nomad job start queue")
    eventually(lambda: expect(site.host.run("nomad job exec queue store redis-cli get results").strip(), "2"))
    site.run("echo | nomad job remove queue; cd queue; nomad deploy")
    expect(site.host.run("nomad job exec queue store redis-cli get results").strip(), "4")
    site.remove("queue")


@OTHERS.add
def a_revert_keeps_the_image_that_has_converted_its_files(site):
    def application(version, code):
        convert = "v=$(cat /version); [ $v -ge $(cat /data/v || echo 0) ] || exit 9; echo $v >/data/v; exec httpd -f"
        store = 'stop_signal: SIGKILL, volumes: ["data:/data:nocopy"], restart: always'
        return script("db", convert, store, f"store:{version}") + script(
            "app", code, "init: true, restart: always, depends_on: {db: {condition: service_healthy}}")

    volumes = "volumes: {data: {}}"
    site.deploy("wiki", application(1, "sleep 999"), volumes)
    output = site.deploy("wiki", application(2, "exit 1"), volumes, status=1)
    expect_in(output, "db may have converted its data, and keeps its new image", "the former one runs again")
    expect_in(site.run("nomad job exec wiki db cat /version"), "2")
    expect_in(site.host.attempt("nomad status")[1], "The new image of db stays")
    expect_in(site.run("nomad job revert wiki 0 </dev/null", 1), "db goes back to store:1", "-lose db")
    site.remove("wiki")


@OTHERS.add
def a_revert_that_fails_names_what_is_down_and_both_ways(site):
    def store(version, then):
        convert = f"[ {version} -ge $(cat /data/v || echo 0) ] || exit 9; echo {version} >/data/v; {then}"
        return script("db", convert, 'init: true, volumes: ["data:/data:nocopy"], restart: "on-failure:1"')

    volumes = "volumes: {data: {}}"
    site.deploy("notes", store(1, "exec httpd -f"), volumes)
    expect_in(site.deploy("notes", store(2, "exit 1"), volumes, status=1), "Now db is down")
    expect_in(site.host.attempt("nomad status")[1], "Going back has failed too", "db is down", "To go forward",
              "nomad volume restore default--notes-data")
    site.deploy("notes", store(2, "exec httpd -f"), volumes)
    site.remove("notes")


def rabbitmq_image(options):
    prefix = pathlib.Path(options.rabbitmq).parents[1]
    image = Image("rabbitmq:1", f"ENV PATH={prefix}/lib/rabbitmq/sbin:{prefix}/bin:/bin", "ENV HOME=/data",
                  "ENV RABBITMQ_MNESIA_BASE=/data/nodes", "ENV RABBITMQ_LOGS=-", "ENV LANG=C.UTF-8")
    for folder in ("bin", "lib"):
        shutil.copytree(prefix / folder, image.place(prefix / folder), symlinks=True,
                        ignore=shutil.ignore_patterns("perl5", "*.a", "src", "doc", "examples"))
    for library in ("libc.so.6", "libm.so.6", "libdl.so.2", "librt.so.1", "libutil.so.1", "libpthread.so.0"):
        source = next(pathlib.Path("/lib").glob(f"*-linux-gnu/{library}"))
        shutil.copy(source, image.place(source))
    image.place("/usr/bin/env").symlink_to("/bin/busybox")
    return image.add_program("/usr/bin/getconf")


@marks.docker
@marks.peers("traefik", "lego", "etcd", "rabbitmq", "redis")
@marks.lasts(4)
def test_shapes(package, options):
    def with_tool(image, program, tool):
        return Image(image).add_program(program).add_program(pathlib.Path(program).with_name(tool))

    images = [with_tool("etcd:1", options.etcd, "etcdctl"), with_tool("redis:1", options.redis, "redis-cli"),
              rabbitmq_image(options), *(Image(f"store:{each}").add_text("/version", f"{each}\n") for each in (1, 2))]
    side_by_side(OTHERS, Site(options, 2, images), at_once=3)
