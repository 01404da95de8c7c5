"""A connection between two hosts ends at both ends or at neither, whichever of them is cut off for a while."""
import contextlib
import types

from guides.tutorial.world import postgres_image
from harness import Steps, cable, eventually, expect, expect_in, in_turn, marks
from harness.images import start_docker

from .site import routed
from .speed import beside
from .stable import Shop, await_in, group

STEPS = Steps()
# No instance is given up for a missed heartbeat, unless a step says so.
PATIENT = 'disconnect {\nlost_after = "1h"\nreplace = false\n}'


def connections(host, task):
    return host.run(f"{beside(task)} ss -tnH state established sport 8000").splitlines()


@contextlib.contextmanager
def cut_off(shop):
    """Cuts the second host off. Yields a function that waits until the leader has missed its heartbeats."""
    def await_status(status):
        nodes = "/v1/nodes?filter=Name==second"
        eventually(lambda: expect_in(status, shop.first.api(nodes)[0]["Status"]), 120, 1)

    shop.second.run("nft add table ip cut; nft add chain ip cut in '{ type filter hook prerouting priority -500; }'"
                    "; nft add chain ip cut out '{ type filter hook postrouting priority 500; }'"
                    "; nft add rule ip cut in iif eth0 drop; nft add rule ip cut out oif eth0 drop")
    try:
        yield lambda: await_status(["down", "disconnected"])
    finally:
        shop.second.run("nft delete table ip cut")
    await_status(["ready"])


def connect(shop):
    """A connection to the instance of `db` on the second host, which is used again once the file `again` exists."""
    shop.first.run("rm -f again")
    output = shop.begin("pool", *shop.lookup("db"))
    await_in([output], "connected")
    expect(len(connections(shop.second, "db")), 1)
    return output


@STEPS.add
def forwarding_that_was_turned_off_comes_back(shop):
    shop.second.join(shop.first.token("client"))
    shop.release(db=group("db", lines=PATIENT, on="second"))
    shop.second.run("sysctl -qw net.ipv4.ip_forward=0")
    eventually(lambda: expect(shop.second.run("sysctl -n net.ipv4.ip_forward"), "1\n"), 20)
    eventually(lambda: shop.get("front", "db:8000"))


@STEPS.add
def a_connection_to_the_only_instance_outlasts_an_outage(shop):
    output = connect(shop)
    with cut_off(shop) as await_loss:
        await_loss()
        shop.first.run("touch again")
    await_in([output], "served", 120)
    expect("Error" in output.read_text(), False)
    shop.first.run("pkill -f ^python3.pool.py --ns $(docker inspect -f {{.State.Pid}} $(docker ps -qf name=^front-))"
                   " --nslist net")
    eventually(lambda: expect(connections(shop.second, "db"), []))


@STEPS.add
def a_host_that_returns_learns_which_connections_were_aborted(shop):
    output = connect(shop)
    shop.first.run("touch again")
    await_in([output], "served")
    spare = group("spare", version=1).replace('name = "spare"', 'name = "db"')
    shop.release(spare=spare)
    with cut_off(shop):
        await_in([output], "ConnectionAbortedError")
        expect(shop.get("front", "db:8000")[0], "1")
        expect(len(connections(shop.second, "db")), 1)
    eventually(lambda: expect(connections(shop.second, "db"), []))


@STEPS.add
def an_instance_is_rid_of_a_caller_whose_host_has_died(shop):
    shop.release(caller=group("caller", on="second"))
    hold = f"sleep 999 | busybox nc {shop.lookup('sick')[0]} 8000"
    shop.second.run(f"setsid {beside('caller')} sh -c '{hold}' </dev/null >/dev/null 2>&1 &")
    eventually(lambda: expect(len(connections(shop.first, "sick")), 1))
    with cut_off(shop) as await_loss:
        await_loss()
        eventually(lambda: expect(connections(shop.first, "sick"), []))


@STEPS.add
def callers_prefer_a_near_instance_and_fall_back_on_a_far_one(shop):
    def versions():
        return {shop.get("front", "db:8000")[0] for _ in range(20)}

    shop.release(db=group("db", version=2, lines=PATIENT, on="second"))
    eventually(lambda: expect(versions(), {"1", "2"}), 120)
    cable.lengthen(shop.second)
    eventually(lambda: expect(versions(), {"1"}), 120)
    del shop.groups["spare"]
    shop.release()
    eventually(lambda: expect(shop.get("front", "db:8000")[0], "2"))


@marks.docker
@marks.lasts(5)
def test_outages(package):
    in_turn(STEPS, Shop())


DATABASE = """job "db" {{
  group "db" {{
    {patient}
    constraint {{
      attribute = "${{node.unique.name}}"
      value     = "second"
    }}
    network {{
      port "sql" {{ to = 5432 }}
    }}
    service {{
      name = "db"
      port = "sql"
    }}
    task "db" {{
      driver = "docker"
      env {{
        PGDATA            = "/tmp/data"
        POSTGRES_PASSWORD = "secret"
      }}
      config {{
        image      = "postgres:18.6"
        entrypoint = ["sh", "-c", "mkdir /tmp/data; exec /bin/database"]
        ports      = ["sql"]
      }}
    }}
  }}
}}
"""


@marks.docker
@marks.peers("postgres")
@marks.lasts(4)
def test_transaction_through_outages(package, options):
    """The caller is psql in a container of the first host, and the database's only instance is on the second."""
    first, second = hosts = routed("first", "second")
    start_docker(hosts, [postgres_image(options)])
    first.run("nomadd init --client")
    second.join(first.token("client"))
    first.ask("cat >db.hcl <<'END'\n" + DATABASE.format(patient=PATIENT) + "END\nnomad job run db.hcl")
    caller = DATABASE.format(patient="").replace('"db"', '"caller"').replace("second", "first")
    first.run("nomad job run -", answer=caller)
    psql = "docker exec -i -e PGPASSWORD=secret $(docker ps -qf name=^caller-) psql -qAt -U postgres -h db"
    first.ask(f"{psql} -c 'create table t as select 0 as n'")
    for count, seconds in enumerate((10, 60), 1):
        first.run(f"""rm -f again; exec >session 2>&1; (echo 'begin; update t set n = n + 1; select 42;'
            until [ -e again ]; do sleep 0.1; done; echo 'commit; select 43;') | {psql} &""")
        await_in([first.root / "session"], "42")
        with cut_off(types.SimpleNamespace(first=first, second=second)):
            first.run(f"touch again; sleep {seconds}")
        await_in([first.root / "session"], "43", 180)
        expect(first.run(f"{psql} -c 'select n from t for update nowait'"), f"{count}\n")
