"""What the drill breaks. A round breaks one thing, yields a pattern for what the overview must say, and repairs it."""
import os
import pathlib
import signal

from harness import sandbox
from monitoring.page.cluster import job_file, run

from .site import POLICY

ROUNDS = {}


def breakage(function):
    ROUNDS[function.__name__] = function
    return function


def with_file(folders, name, pattern, then=lambda: None):
    for folder in folders:
        (folder / name).touch()
    then()
    yield pattern
    for folder in folders:
        (folder / name).unlink()


def with_release(site, job, old, new, pattern):
    site.run(job, old, new)
    yield pattern
    site.run(job)


def with_sql(site, harm, repair, pattern):
    site.sql(harm)
    yield pattern
    site.sql(repair)


def frozen(site, job, pattern):
    site.signal(job, signal.SIGSTOP)
    yield pattern
    site.signal(job, signal.SIGCONT)


def without(agents, pattern):
    for agent in agents:
        agent.kill()
    yield pattern
    for agent in agents:
        agent.start()


def with_disk(site, option, repair, pattern):
    folder = site.nodes["ash"].data / "alloc"
    # On a full disk the client collects ended allocations, which must not be enough to make room.
    sandbox.shell(f"mkdir {folder}/ballast && cd {folder}/ballast && fallocate -l 100M 0 && seq 20000 | xargs touch")
    sandbox.shell(f"mount -o remount,{option(os.statvfs(folder))} {folder}")
    yield pattern
    sandbox.shell(f"mount -o remount,{repair} {folder} && rm -r {folder}/ballast")


def with_backup(site, script, pattern):
    top = 'type = "batch"\nperiodic {\n crons = ["*/2 * * * * * *"]\n prohibit_overlap = true\n}'
    once = "restart { attempts = 0 }\nreschedule { attempts = 0 }"
    run(site.desk, job_file("backup", script, top=top, group=once))
    yield pattern
    run(site.desk, job_file("backup", f"{site.postgres}/pg_dump -s -h /run -U admin postgres", top=top, group=once))
    for job in site.ask("jobs?prefix=backup/"):
        if job["Status"] != "dead":
            site.ask(f"job/{job['ID']}", method="DELETE")


@breakage
def app_fails(site):
    return with_file(site.folders("web"), "bug", "web: .*2 instances.*HTTP status 500.*a bug in")


@breakage
def one_instance_fails(site):
    return with_file(site.folders("web")[:1], "bug", "web: 1 of 2 instances.*ash")


@breakage
def app_hangs(site):
    return frozen(site, "web", "web: .*checks.*no answer within")


@breakage
def app_crashes(site):
    return with_file(site.folders("web"), "crash", "web: .*with code 3", lambda: site.signal("web", signal.SIGTERM))


@breakage
def app_is_killed(site):
    site.signal("web", signal.SIGKILL)
    yield "web: .*SIGKILL"


@breakage
def release_lacks_program(site):
    return with_release(site, "web", "/bin/sh", "/bin/absent", "web: .*start.*/bin/absent")


@breakage
def release_has_wrong_port(site):
    return with_release(site, "web", "exec ", "NOMAD_PORT_http=81 exec ", "web: .*refused")


@breakage
def release_is_too_large(site):
    return with_release(site, "web", "memory = 256", "memory = 99999", "web: .*placed.*memory")


@breakage
def database_is_stopped(site):
    site.ask("job/db", method="DELETE")
    yield "web: .*database.*refused"
    site.run("db")


@breakage
def database_hangs(site):
    return frozen(site, "db", "web: .*database: timed out")


@breakage
def database_has_bad_setting(site):
    file = pathlib.Path(sandbox.HOME, "pgdata/postgresql.auto.conf")
    file.write_text("shared_bufers = 1GB\n")
    site.signal("db", signal.SIGINT)
    yield "db: .*code 1.*shared_bufers"
    file.write_text("")


@breakage
def database_is_read_only(site):
    return with_sql(site, "alter user shop set default_transaction_read_only = on", "alter user shop reset all",
                    "web: .*read-only transaction")


@breakage
def database_lacks_table(site):
    return with_sql(site, "alter table orders rename to old", "alter table old rename to orders",
                    "web: .*orders. does not exist")


@breakage
def database_lacks_connections(site):
    return with_sql(site, "alter user shop connection limit 0", "alter user shop connection limit -1",
                    "web: .*too many connections")


@breakage
def cache_is_killed(site):
    site.signal("cache", signal.SIGKILL)
    yield "cache: .*SIGKILL"


@breakage
def cache_is_full(site):
    command = f"{os.path.dirname(site.options.redis)}/redis-cli config set maxmemory"
    sandbox.shell(f"{command} 1")
    yield "web: .*cache.*maxmemory"
    sandbox.shell(f"{command} 0")


@breakage
def secret_is_wrong(site):
    site.set_secret(password="wrong")
    yield "web: .*password authentication failed"
    site.set_secret(password="right")


@breakage
def secret_is_deleted(site):
    site.ask("var/shop/db", method="DELETE")
    site.replace("web")
    yield "web: .*shop/db does not exist"
    site.set_secret(password="right")


@breakage
def secret_is_forbidden(site):
    site.ask("acl/policy/shop", method="DELETE")
    site.replace("web")
    yield "web: .*may not read the variable shop/db"
    site.ask("acl/policy/shop", POLICY)


@breakage
def disk_is_full(site):
    return with_disk(site, lambda disk: f"nr_blocks={disk.f_blocks - disk.f_bfree + 4}", "size=4g", "ash: .*disk is")


@breakage
def disk_lacks_inodes(site):
    return with_disk(site, lambda disk: f"nr_inodes={disk.f_files - disk.f_ffree + 1}", "nr_inodes=1m", "ash: .*disk")


@breakage
def backup_fails(site):
    return with_backup(site, f"{site.postgres}/pg_dump -h /run -U admin shpo", "backup: .*shpo. does not exist")


@breakage
def backup_hangs(site):
    return with_backup(site, "exec sleep 999", "backup: A run is still going")


@breakage
def engine_is_killed(site):
    site.engine.kill()
    yield "cedar: The driver docker is not healthy"
    site.engine.start()


@breakage
def engine_loses_container(site):
    site.engine.ask(f"/containers/{site.engine.containers()[0]}?force=1", method="DELETE")
    yield "assets: .*(137|SIGKILL)"


@breakage
def engine_lacks_image(site):
    return with_release(site, "assets", "busybox:1", "127.0.0.1:5000/absent:1", "assets: .*absent:1")


@breakage
def network_blocks_database(site):
    with site.firewall(site.desk, "tcp dport 5432 reject with tcp reset"):
        yield "db: .*refused"


@breakage
def network_loses_node(site):
    sandbox.shell("ip link set birch down")
    yield "birch: The host (does not answer|is down)"
    sandbox.shell("ip link set birch up")


@breakage
def network_cuts_off_server(site):
    server = site.servers_by_rank()[1]
    with site.firewall(server, "drop"):
        yield f"Cluster: .*{server.name}"


@breakage
def node_agent_is_killed(site):
    return without([site.nodes["ash"]], "ash: The host (does not answer|is down)")


@breakage
def node_is_drained(site):
    path = f"node/{site.node_id('cedar')}/drain"
    site.ask(path, {"DrainSpec": {"Deadline": -1}})
    yield "(assets|cache|db): .*cannot be placed.*cedar"
    site.ask(path, {"DrainSpec": None, "MarkEligible": True})


@breakage
def leader_is_killed(site):
    leader = site.servers_by_rank()[0]
    return without([leader], f"Cluster: .*{leader.name}")


@breakage
def quorum_is_lost(site):
    return without(site.servers_by_rank()[:2], "Cluster: There is no leader")
