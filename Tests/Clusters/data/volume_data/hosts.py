"""Hosts that `init` and `join` have set up, with a repository, and jobs that write to volumes."""
import concurrent.futures
import contextlib
import json
import pathlib
import re

from guides.recipes import pages
from harness import eventually, expect, expect_in, sandbox, shell, wait
from harness.host import Host, prepare, printed_tokens

PASSWORD = "correct-horse"
CREDENTIALS = "AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=battery-staple"
# The second file is never ahead of the first, nor more than a line behind. A number is printed once it is written.
# While there is a file `linger`, the task does not stop, and says so in that file.
COUNTER = """cd /data; touch a; cp a z; n=$(wc -l <a)
    trap '[ ! -e linger ] || echo >>linger; while [ -e linger ]; do sleep 0.1; done; exit' TERM INT
    while :; do n=$((n+1)); echo $n >>a; echo $n >>z; echo $n; sleep 0.03; done"""


class Site:
    """Two clients, `one` and `two`. Without `servers`, the first is the server too."""

    def __init__(self, options, servers=0, settings=None, old_programs=None):
        prepare(pathlib.Path(options.nomadd).parent, old_programs)
        self.repository = f"{sandbox.HOME}/repository"
        self.clients = self.one, self.two = Host("one"), Host("two")
        for client in self.clients if settings else []:
            (client.config / "more.json").write_text(json.dumps(settings))
        self.servers = [Host(f"server{number}") for number in range(servers)] or [self.one]
        self.operator = self.servers[0]
        role = f"--bootstrap-expect {servers}" if servers else "--client"
        self.greeting = self.operator.run(f"nomadd init {role}")
        printed = printed_tokens(self.greeting)
        for server in self.servers[1:]:
            server.join(printed["s"])
        for client in self.clients[0 if servers else 1:]:
            client.join(self.operator.token("client"))
        self.operator.await_cluster(self.servers, self.clients)
        self.operator.ask("nomad var put -force kept value=precious")

    def nomad(self, line, status=0, **options):
        return self.operator.run(f"nomad {line}", status, **options)

    def follow(self, page, start, values=None, host=None):
        """Runs a transcript of the guide on the volume `db`. `values` replace further examples of the page.

        A question is answered with yes.
        """
        examples = {"shop-data": "db", "shop-copy": "copy", "shop": "db", "uploads": "db",
                    "host1": "one", "host2": "two",
                    "s3:s3.example.com/bucket": self.repository, "openssl rand -hex 16": f"echo {PASSWORD}",
                    "AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...": CREDENTIALS}
        run = (host or self.operator).run
        return pages.block(page, start).follow(lambda lines: run(lines, answer="y\n"), examples | (values or {}))

    def refuses(self, line, *parts):
        expect_in(self.nomad(line, 1), *parts)

    def begin(self, line):
        """Returns the future of the command's status and output."""
        return concurrent.futures.ThreadPoolExecutor().submit(self.operator.attempt, f"nomad {line}")

    def enable(self, flags="-detach", password=PASSWORD, status=0):
        command = f"{CREDENTIALS} RESTIC_PASSWORD={password} nomad volume backup enable"
        # The schedule must not add a backup in the middle of a test.
        command += f" -interval 6h {flags} {self.repository}"
        return self.operator.run(command, status)

    def restic(self, part, line):
        command = f"restic -q --no-lock -r {self.repository}/{part} {line}"
        return self.operator.run(f"{CREDENTIALS} RESTIC_PASSWORD={PASSWORD} {command}")

    def create(self, name, node="one"):
        """Returns the directory."""
        self.nomad("volume create -", answer=f"""type = "host"\nname = "{name}"\nplugin_id = "mkdir"
            node_id = "{node}"\nparameters {{ uid = 65534 }}""")
        return self.directory(name)

    def history(self, name):
        return json.loads(self.nomad(f"volume backup status -json {name}"))

    def host(self, name):
        node = self.operator.api(f"/v1/node/{self.history(name)['Volume']['NodeID']}")
        return next(host for host in self.clients if host.name == node["Name"])

    def directory(self, name):
        return self.host(name).data / "host_volumes" / self.history(name)["Volume"]["ID"]

    def run(self, name, script, **fields):
        """Starts a job on the volume of the same name."""
        task = {"Name": "t", "Driver": "exec", "Config": {"command": "/bin/sh", "args": ["-c", script]},
                "VolumeMounts": [{"Volume": "v", "Destination": "/data"}], "Resources": {"CPU": 10, "MemoryMB": 512}}
        volume = {"Name": "v", "Type": "host", "Source": name, "Sticky": True}
        group = {"Name": "g", "Tasks": [task | fields], "Volumes": {"v": volume}, "Update": {"MinHealthyTime": 1}}
        self.nomad("job run -json -", answer=json.dumps({"Job": {"ID": name, "TaskGroups": [group]}}))

    def start_counter(self, **fields):
        """Fills a volume `db` on the host `two`, and starts its job."""
        directory = self.create("db", "two")
        fill(directory)
        self.volume, self.content = directory.name, listing(directory)
        self.run("db", COUNTER, **fields)

    def activities(self):
        return self.operator.api("/v1/volumes/backups")["Activities"]

    def running(self, name):
        return [each for each in self.operator.api(f"/v1/job/{name}/allocations") if each["ClientStatus"] == "running"]

    def back_up(self, name):
        """Returns the snapshot's ID."""
        return re.search(r"Snapshot (\w+) is saved", self.nomad(f"volume backup now {name}"))[1]

    def says(self, *parts):
        eventually(lambda: expect_in(self.nomad("status"), *parts), 120, 1)

    def await_counting(self, name):
        """Waits until the job writes to the volume's current copy, and no other node offers one. Returns its host."""
        def check():
            volume = self.history(name)["Volume"]
            users = [(each["NodeID"], each["DesiredStatus"]) for each in self.running(name)]
            expect(users, [(volume["NodeID"], "run")])
            nodes = [node for node in self.operator.api("/v1/nodes")
                     if node["Status"] == "ready" and name in (node["HostVolumes"] or {})]
            expect([node["ID"] for node in nodes], [volume["NodeID"]])
            return volume, next(host for host in self.clients if host.name == nodes[0]["Name"])

        volume, home = eventually(check, 120, 1)
        await_growth(home.data / "host_volumes" / volume["ID"] / "a")
        return home


def await_growth(file):
    size = eventually(file.stat).st_size
    wait("the task to write", lambda: file.stat().st_size > size)


@contextlib.contextmanager
def holding(host, program, pattern):
    """Holds up the host's runs of a program whose arguments match. Yields a file that appears then."""
    held, wrapper = host.root / "held", host.root.parent / "bin" / program
    held.unlink(missing_ok=True)
    wrapper.write_text(f"""#!/bin/sh
        case "$*" in *{pattern}*) touch {held}; while [ -e {wrapper} ]; do sleep 0.1; done; esac
        exec /usr/bin/{program} "$@"\n""")
    wrapper.chmod(0o755)
    try:
        yield held
    finally:
        wrapper.unlink()


def fill(directory):
    shell(f"""cd {directory}; mkdir -m 750 still still/empty; cd still; head -c 3000000 /dev/urandom >big
        ln big hard; ln -s /etc link; mkfifo pipe; echo x >'#odd name'; chown 7:8 big; chmod 4711 big""")


def listing(directory):
    return shell(f"""cd {directory}; stat -c '%a %u' .; find still -printf '%p %y %m %U:%G %n %l\\n' | sort
        cat still/big still/*name | cksum""")
