"""The commands and jobs of database.md and volumes.md, run in Docker on a cluster that `init` has made.

No registry is needed: both images are made here around a real PostgreSQL. The database's starts as the official one
does, by giving its directory to an ordinary user and initialising it with POSTGRES_PASSWORD.
"""
import os
import pathlib
import subprocess

from guides.recipes.pages import block
from harness import Failure, eventually, expect, fetch, marks, passed, sandbox, wait
from harness.engines import Engine
from harness.secure import SecureServer
from monitoring.health import is_green
from monitoring.page.cluster import running

CLIENT = 'client {\n enabled = true\n cpu_total_compute = 4000\n}\n'
FILES = {
    "etc/passwd": "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n",
    "bin/database": """#!/bin/sh -e
        export PGDATA=/var/lib/postgresql/data
        if [ "$(id -u)" = 0 ]; then chown postgres $PGDATA; chmod 700 $PGDATA; exec su -m postgres -c /bin/database; fi
        if [ ! -e $PGDATA/PG_VERSION ]; then
          echo "${POSTGRES_PASSWORD:?}" >/tmp/password
          /pg/bin/initdb -N --pwfile /tmp/password
          echo host all all all scram-sha-256 >>$PGDATA/pg_hba.conf
        fi
        exec /pg/bin/postgres -h '*'""",
    "www/health": "",
    "www/cgi-bin/order": """#!/bin/sh
        printf 'Content-Type: text/plain\\r\\n\\r\\n'
        /pg/bin/psql -U postgres -Atqc 'create table if not exists orders (); insert into orders default values;
          select count(*) from orders'""",
}


def make_images(engine, postgres):
    root, prefix = pathlib.Path(sandbox.HOME, "image"), pathlib.Path(postgres).parents[1]
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    # The programs have the place of their time zones built in.
    sandbox.shell(f"""cp -a {prefix} {root}/pg && chmod 1777 {root}/tmp
        mkdir -p {root}{prefix.parent} && ln -s /pg {root}{prefix}
        ldd {postgres} {prefix}/bin/psql | grep -oP '\\s\\K/lib\\S+' | sort -u | xargs cp --parents -t {root}""")
    engine.add_image("postgres:15", 'CMD ["/bin/database"]')
    engine.add_image("shop:1", 'CMD ["/bin/httpd", "-f", "-p", "8000", "-h", "/www"]')
    sandbox.shell("docker tag shop:1 example/shop:1")


def order(server):
    """Stores an order through each instance of the application, and returns how many the database then has."""
    instances = server.ask("service/web")
    answers = [fetch(f"http://{each['Address']}:{each['Port']}/cgi-bin/order").strip() for each in instances]
    expect([each.isdigit() for each in answers], [True, True])
    return int(answers[-1])


def await_database(server, postgres):
    """Returns its address. Its port is open, and so passes a TCP check, before PostgreSQL accepts queries."""
    words = [pathlib.Path(postgres).with_name("pg_isready"), "--quiet", "--host"]
    return wait("the database", lambda: [
        each["Address"] for each in server.ask("service/db") if subprocess.call([*words, each["Address"]]) == 0
    ], 180, 0.5)[0]


@marks.docker
@marks.peers("postgres")
@marks.lasts(2)
def test_database(options):
    sandbox.shell(f"ip link add switch up type bridge && ip address add {sandbox.ADDRESS}/24 dev switch")
    engine = Engine()
    engine.add_image("busybox:1.37")
    for program in ("psql", "pg_dump"):
        pathlib.Path(sandbox.HOME, "image/bin", program).symlink_to(f"/pg/bin/{program}")
    make_images(engine, options.postgres)
    server = SecureServer(options.nomadd, "one", sandbox.ADDRESS, CLIENT).start()
    wait("the node", lambda: server.ask("nodes")[0]["Drivers"]["docker"]["Healthy"])
    server.await_root_key()
    environment = {"PATH": f"{options.bin}:{os.environ['PATH']}", "NOMAD_ADDR": server.url,
                   "NOMAD_TOKEN": server.token, "NOMAD_CACERT": server.config / "tls/ca.pem"}

    def shell(lines, status=0):
        done = subprocess.run(["sh", "-ec", lines], text=True, env=environment, cwd=sandbox.HOME, timeout=400,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        print(f"$ {lines}\n{done.stdout}", file=sandbox.log("commands")["stdout"], flush=True)
        if done.returncode != status:
            raise Failure(f"`{lines}` ended with {done.returncode}: {done.stdout}")
        return done.stdout

    for page, name in (("database.md", "db"), ("database.md", "web"), ("volumes.md", "files")):
        pathlib.Path(sandbox.HOME, f"{name}.nomad.hcl").write_text(block(page, f'job "{name}"').text)
    for start in ("nomad var put", "…nomad acl policy apply"):
        shell(block("database.md", start).text)
    block("database.md", "$ nomad deploy").follow(shell)
    shell("nomad deploy web.nomad.hcl")
    await_database(server, options.postgres)
    expect(order(server), 2)
    passed("The application finds the database and knows its password")

    first = running(server, "db")[0]["ID"]
    instances = {each["ID"] for each in running(server, "web")}
    shell("nomad job stop -detach db; nomad deploy db.nomad.hcl")
    expect(running(server, "db")[0]["ID"] == first, False)
    address = await_database(server, options.postgres)
    # Asking the database itself adds no order, as failed attempts through the application might.
    password = server.ask("var/shop/db")["Items"]["password"]
    psql = f"PGPASSWORD={password} {os.path.dirname(options.postgres)}/psql -h {address} -U postgres"
    expect(sandbox.shell(f"{psql} -Atc 'select count(*) from orders'"), "2\n")
    eventually(lambda: order(server), 180, 2)
    is_green(server, "web")
    expect({each["ID"] for each in running(server, "web")}, instances)
    passed("The data outlives the database's allocation, and the application recovers by itself")

    importing, dump = block("database.md", "$ nomad exec db psql"), pathlib.Path(sandbox.HOME, "dump.sql")
    dump.write_text("create table customers (name text);\ncopy customers from stdin;\nAda\nBob\n\\.\nnonsense;\n")
    shell(importing.steps()[0][1], status=3)
    dump.write_text(dump.read_text().replace("nonsense;", ""))
    importing.follow(shell)
    expect(sandbox.shell(f"{psql} -Atc 'select name from customers'"), "Ada\nBob\n")
    passed("A dump is imported wholly or not at all")

    dump.unlink()
    block("database.md", "$ nomad exec db pg_dump").follow(shell)
    sandbox.shell(f"{psql} -c 'delete from customers'")
    shell(importing.steps()[0][1])
    expect(sandbox.shell(f"{psql} -Atc 'select name from customers'"), "Ada\nBob\n")
    passed("An exported dump brings deleted rows back")

    block("volumes.md", "$ nomad deploy").follow(shell)
    shell("mkdir old-uploads; head -c 1000000 /dev/urandom >old-uploads/cat.jpg")
    block("volumes.md", "$ tar").follow(shell)
    volume = next(each["ID"] for each in server.ask("volumes?type=host") if each["Name"] == "uploads")
    shell(f"diff -r old-uploads {server.ask(f'volume/host/{volume}')['HostPath']}")
    block("volumes.md", "$ nomad exec files tar").follow(shell)
    shell("mkdir exported; tar -xC exported -f uploads.tar; diff -r old-uploads exported")
    passed("Files are imported into the volume that `nomad deploy` has made, and exported again")
