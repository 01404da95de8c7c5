"""Three guests that are servers and clients, an application with two volumes, and its clients."""
import itertools
import json
import subprocess
import threading
import time

from harness import Failure, eventually, expect, wait
from harness.guest import Guest
from harness.host import printed_tokens

POSTGRES = "/usr/lib/postgresql/15/bin"
DATABASE = f"""export PATH={POSTGRES}:$PATH PGDATA=/data/pg
if [ ! -e /data/ready ]; then
  rm -rf $PGDATA; initdb -N -U test -A trust; echo host all all all trust >>$PGDATA/pg_hba.conf
  echo 'create table orders (id int)' | postgres --single postgres; sync -f /data; touch /data/ready
fi
exec postgres -h '*' -k '' -c shared_buffers=16MB -c max_wal_size=64MB -c min_wal_size=32MB"""
JOB = f"""job "shop" {{
  group "db" {{
    volume "data" {{
      type   = "host"
      source = "data"
    }}
    volume "files" {{
      type   = "host"
      source = "files"
    }}
    task "db" {{
      driver      = "exec"
      kill_signal = "SIGINT"
      config {{
        command = "/bin/sh"
        args    = ["-ec", {json.dumps(DATABASE)}]
      }}
      volume_mount {{
        volume      = "data"
        destination = "/data"
      }}
      volume_mount {{
        volume      = "files"
        destination = "/files"
      }}
    }}
  }}
}}
"""


def sql(host, statement, port=5432):
    """None if the host does not answer."""
    words = [f"{POSTGRES}/psql", "-qAt", f"host={host.address} port={port} user=test dbname=postgres connect_timeout=3"
             " sslmode=disable keepalives_idle=2 keepalives_interval=1 keepalives_count=3 tcp_user_timeout=5000"]
    done = subprocess.run([*words, "-c", statement], capture_output=True, text=True)
    return None if done.returncode else done.stdout


def await_write(acknowledged):
    """Waits for a write that begins after now. `acknowledged` has the start and the end of each."""
    since = time.monotonic()
    wait("a write", lambda: any(start > since for start, _ in list(acknowledged.values())), 300)


def outage(acknowledged, accident):
    """Returns the longest time without an acknowledged write, from before the accident until there is one."""
    await_write(acknowledged)
    start = max(end for _, end in list(acknowledged.values()))
    accident()
    await_write(acknowledged)
    ends = sorted(end for _, end in list(acknowledged.values()) if end >= start)
    return max(later - earlier for earlier, later in zip(ends, ends[1:]))


class Site:
    def __init__(self, kind=Guest):
        self.hosts, self.failures = [kind(f"host{number}") for number in (1, 2, 3)], 0
        # The time of each acknowledged write, by its number.
        self.acknowledged, self.numbers, self.is_over = {}, itertools.count(), threading.Event()

    def __enter__(self):
        for host in self.hosts:
            host.power_on()
        for host in self.hosts:
            host.await_boot()
        self.form()
        self.hosts[0].await_cluster(self.hosts, self.hosts)
        for name in ("data", "files"):
            self.create_volume(name, self.hosts[0])
        self.start_application()
        await_write(self.acknowledged)
        return self

    def form(self):
        first, *others = self.hosts
        token = printed_tokens(first.run("nomadd init --bootstrap-expect 3 --client --private-network off"))["s"]
        for host in others:
            host.join(token, "--client")

    def start_application(self):
        self.run_job(JOB)
        for host in self.hosts:
            threading.Thread(target=self.write, args=(host,), daemon=True).start()

    def __exit__(self, *_):
        self.is_over.set()
        for host in self.running():
            host.save_journal()

    def create_volume(self, name, host, more=""):
        self.nomad(f"""volume create - <<'END'\ntype = "host"\nname = "{name}"\nplugin_id = "mkdir"
            node_id = "{host.name}"\n{more}\nparameters {{ mode = "0777" }}\nEND""")

    def run_job(self, text):
        self.nomad(f"job run -detach - <<'END'\n{text}END")

    def write(self, host, port=5432):
        """A write that waits for a frozen host keeps waiting, so that it is recorded if it ever succeeds."""
        while not self.is_over.wait(0.2):
            number, start = next(self.numbers), time.monotonic()
            if sql(host, f"insert into orders values ({number})", port) is None:
                self.failures += 1
            else:
                self.acknowledged[number] = (start, time.monotonic())

    def outage(self, accident):
        return outage(self.acknowledged, accident)

    def running(self):
        return [host for host in self.hosts if host.kernel]

    def asked(self):
        """A host whose agent knows the leader."""
        def find():
            for host in self.running():
                if host.attempt("nomad operator raft list-peers")[0] == 0:
                    return host
            raise Failure("no leader")

        return eventually(find, 120)

    def nomad(self, words, status=0):
        return self.asked().run(f"nomad {words}", status)

    def volume(self, name):
        return json.loads(self.nomad(f"volume status -type host -json {name}"))

    def instances(self):
        found = self.asked().api("/v1/job/shop/allocations")
        return {each["ID"]: each["TaskStates"]["db"]["Restarts"] for each in found if each["ClientStatus"] == "running"}

    def status_of(self, host):
        return next(each["Status"] for each in self.asked().api("/v1/nodes") if each["Name"] == host.name)

    def pair(self):
        """The primary and the mirror."""
        names = {each["ID"]: each["Name"] for each in self.asked().api("/v1/nodes")}
        volume = self.volume("data")
        return tuple(next(host for host in self.hosts if host.name == names[node])
                     for node in (volume["NodeID"], volume["Mirror"]["NodeID"]))

    def make_leader(self, host):
        def leads():
            if host.address not in host.api("/v1/status/leader"):
                host.run(f"nomad operator raft transfer-leadership -peer-address {host.address}:4647")
                raise Failure("another server leads")

        eventually(leads, pause=1)

    def boot(self, host):
        host.power_on()
        host.await_boot()
        host.start()

    def check(self, is_mirrored=True):
        """Waits until all is well, and reads every acknowledged write back."""
        def read():
            if is_mirrored:
                expect([self.volume(name)["Mirror"]["Phase"] for name in ("data", "files")], ["equal"] * 2)
            wanted = set(self.acknowledged)
            answers = [rows for host in self.running() if (rows := sql(host, "select id from orders")) is not None]
            expect(len(answers), 1)
            return wanted - set(map(int, answers[0].split()))

        await_write(self.acknowledged)
        expect(eventually(read, 400, 2), set())
