"""Stable addresses, behind a real nginx that looks its backend up once. The second host joins after the first steps."""
import json
import pathlib

from harness import Steps, eventually, expect, expect_in, in_turn, marks, sandbox, wait
from harness.images import Image, start_docker

from .site import inside, routed
from .speed import beside

NGINX = "daemon off; user root; pid /tmp/pid; events {{}} http {{ access_log off; server {{ listen 8000; {} }} }}"
FRONT = """location / { proxy_pass http://api:8000; }
    location /asking { resolver 127.0.0.11; set $to api; proxy_pass http://$to:8000; }"""
BACK = 'client_header_timeout 1h; keepalive_timeout 1h; return 200 "VERSION $remote_addr";'
START = """#!/bin/sh
sed s/VERSION/$2/ /$1.conf >/tmp/conf
/bin/udp $2 &
exec nginx -e stderr -c /tmp/conf
"""
# Answers each datagram with its argument.
UDP = r"""#include <netinet/in.h>
#include <string.h>
int main(int count, char **words) {
  struct sockaddr_in peer = {AF_INET, htons(9000)};
  socklen_t size = sizeof peer;
  int own = socket(AF_INET, SOCK_DGRAM, 0);
  bind(own, (void *)&peer, size);
  while (recvfrom(own, 0, 0, 0, (void *)&peer, &size) >= 0)
    sendto(own, words[1], strlen(words[1]), 0, (void *)&peer, size);
}
"""
GROUP = """group "{name}" {{
  {lines}
  network {{
    mode = "{mode}"
    port "http" {{ to = 8000 }}
  }}
  service {{
    name = "{name}"
    port = "http"
    {check}
  }}
  restart {{
    attempts = 30
    delay    = "1s"
  }}
  task "{name}" {{
    driver = "docker"
    config {{
      image = "nginx:1"
      ports = ["http"]
      args  = ["/bin/start", "{role}", "{version}"]
    }}
  }}
}}
"""
CHECK = """check {
  type     = "script"
  task     = "sick"
  command  = "/bin/sh"
  args     = ["-c", "[ ! -e /tmp/sick ] || exit 2"]
  interval = "1s"
  timeout  = "10s"
}"""
LOAD = """import collections, json, os, time, urllib.request
seen = collections.Counter()
while not os.path.exists("enough"):
    try:
        seen[urllib.request.urlopen("http://127.0.0.1:8000", timeout=10).read().decode().split()[0]] += 1
    except OSError as error:
        seen[time.strftime("%T ") + str(error)] += 1
    time.sleep(0.01)
print(json.dumps(seen))
"""
# Keeps a connection, uses it again when told to, and then only waits.
POOL = """import os, socket, sys, time
link = socket.create_connection((sys.argv[1], 8000))
for word in ("connected", "served"):
    link.sendall(b"HEAD / HTTP/1.1\\r\\nHost: db\\r\\n\\r\\n")
    print(link.recv(999) and word, flush=True)
    while not os.path.exists("again"):
        time.sleep(0.05)
link.recv(1)
"""
# Prints how many of its connections were refused.
HAMMER = """import errno, socket, struct, sys, time
end, refused = time.monotonic() + 4, 0
while time.monotonic() < end:
    with socket.socket() as link:
        link.settimeout(0.05), link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        refused += link.connect_ex((sys.argv[1], 8000)) == errno.ECONNREFUSED
print(refused)
"""
# Always the same flow.
DATAGRAM = """import socket, sys
own = socket.socket(type=socket.SOCK_DGRAM)
own.settimeout(2), own.bind(("", 4000)), own.connect((sys.argv[1], 9000)), own.send(b"?")
print(own.recv(9).decode(), end="")
"""

STEPS = Steps()


def group(name, role="back", version=0, lines="", mode="host", check="", on="first"):
    lines += f'\nconstraint {{\nattribute = "${{node.unique.name}}"\nregexp = "{on}"\n}}'
    return GROUP.format(name=name, role=role, version=version, lines=lines, mode=mode, check=check)


def api(version):
    lines = 'count = 2\nspread { attribute = "${node.unique.name}" }\nupdate {\ncanary = 2\nauto_promote = true\n}'
    return group("api", version=version, lines=lines, on=".")


def nginx_image():
    image = Image("nginx:1").add_program("/usr/sbin/nginx").add_text("/bin/start", START)
    image.add_text("/front.conf", NGINX.format(FRONT)).add_text("/back.conf", NGINX.format(BACK))
    image.add_text("/etc/passwd", "root:x:0:0::/:/bin/sh\n").add_text("/etc/group", "root:x:0:\n")
    image.place("/var/lib/nginx/body")
    pathlib.Path(sandbox.HOME, "udp.c").write_text(UDP)
    sandbox.shell(f"musl-gcc -static -o {image.root}/bin/udp {sandbox.HOME}/udp.c")
    return image


class Shop:
    def __init__(self):
        self.first, self.second = hosts = routed("first", "second")
        start_docker(hosts, [nginx_image()])
        for host in hosts:
            (host.config / "cpu.hcl").write_text("client {\ncpu_total_compute = 8000\nmemory_total_mb = 8000\n}\n")
        for name, text in dict(load=LOAD, pool=POOL, datagram=DATAGRAM, hammer=HAMMER).items():
            (self.first.root / f"{name}.py").write_text(text)
        self.first.run("nomadd init --client")
        self.groups = {}
        self.release(api=api(0), sick=group("sick", check=CHECK))
        self.release(front=group("front", "front"), bridged=group("bridged", "front", mode="bridge"))

    def release(self, options="", **groups):
        self.groups.update(groups)
        text = 'job "shop" {\nupdate { min_healthy_time = "1s" }\n' + "".join(self.groups.values()) + "}\n"
        self.first.run(f"timeout 120 nomad job run {options} -", answer=text)

    def lookup(self, name):
        return self.first.run(f"{beside('front')} dig +short @127.0.0.11 {name}").split()

    def get(self, task, place):
        """The version that answers, and the address that it sees."""
        return self.first.run(f"{inside(task)} timeout 10 busybox wget -qO- http://{place}").split()

    def begin(self, script, argument=""):
        """Starts a script in the network of nginx, and returns the file with its output."""
        output = self.first.root / f"{script}{argument}.out"
        output.write_text("")
        self.first.run(f"setsid {beside('front')} python3 {script}.py {argument} </dev/null >{output.name} 2>&1 &")
        return output


@STEPS.add
def a_single_host_translates_for_containers_groups_and_itself(shop):
    stable, = shop.lookup("api")
    instances = shop.lookup("api.service.nomad")
    expect((len(instances), stable in instances), (2, False))
    for task in ("front", "bridged"):
        for path in ("", "asking"):
            expect(shop.get(task, f"127.0.0.1:8000/{path}"), ["0", *shop.lookup(f"{task}.service.nomad")])
    expect(shop.get(None, f"{stable}:8000"), ["0", "10.92.0.1"])
    for task in ("sick", "bridged"):
        expect(shop.get(task, f"{shop.lookup(task)[0]}:8000")[0], "0")


@STEPS.add
def replacing_the_table_refuses_no_connection(shop):
    """The fault shows only while both programs have a processor, so they get priority."""
    refused = shop.first.run(f"""(echo delete table inet nomadd; nft list table inet nomadd) >table
        {beside('front')} nice -n -19 python3 hammer.py {shop.lookup('api')[0]} >refused 2>&1 &
        until [ -s refused ]; do nice -n -19 nft -f table; done
        cat refused""")
    expect(refused.strip(), "0")


@STEPS.add
def an_unhealthy_instance_still_serves_its_own_job(shop):
    shop.first.run(f"{inside('sick')} touch /tmp/sick")
    eventually(lambda: expect(shop.lookup("sick.service.nomad"), []), 30)
    expect(shop.get("front", "sick:8000")[0], "0")
    shop.release(sick="")


@STEPS.add
def releases_lose_no_request_and_udp_follows(shop):
    shop.second.join(shop.first.token("client"))
    eventually(lambda: shop.first.run("busybox ping -c 1 -W 1 10.92.2.1"))
    ask = f"{beside('front')} python3 datagram.py {shop.lookup('api')[0]}"
    expect(shop.first.run(ask), "0")
    output = shop.begin("load")
    try:
        for version in range(1, 11):
            shop.release(api=api(version))
            eventually(lambda: expect(shop.first.run(ask), str(version)), 20)
    finally:
        shop.first.run("touch enough")
    seen = json.loads(wait("the load's end", output.read_text))
    print("requests by version:", seen)
    expect(set(seen), {str(version) for version in range(11)})


@STEPS.add
def the_address_outlasts_the_agent_and_the_rules(shop):
    stable = shop.lookup("api")
    shop.first.kill()
    try:
        expect(shop.lookup("api"), stable)
        shop.get("front", "127.0.0.1:8000")
        shop.first.run("nft delete table inet nomadd")
    finally:
        shop.first.start()
    expect(shop.lookup("api"), stable)
    eventually(lambda: shop.get("front", "127.0.0.1:8000"), 20)
    shop.first.await_cluster([shop.first], [shop.first, shop.second])


@STEPS.add
def while_rules_cannot_be_loaded_the_former_stay_and_no_task_starts(shop):
    host = shop.first
    host.run("cat >/run/bin/nft && chmod +x /run/bin/nft", answer='#!/bin/sh\n[ $1 != -f ] && exec /usr/sbin/nft "$@"')
    try:
        # Other changes need no program, but a service's fifth instance needs new rules.
        shop.release("-detach", db=group("db", lines="count = 5", on="second"))
        eventually(lambda: expect_in(host.run("nomad status"), "nft has failed"), 60, 1)
        host.run("docker kill $(docker ps -qf name=^bridged-)")
        eventually(lambda: expect_in(str(host.api("/v1/job/shop/allocations")), "private network: "), 30, 1)
        expect(host.run("docker ps -qf name=^bridged-"), "")
        shop.get("front", "api:8000")
    finally:
        host.run("rm /run/bin/nft")
    eventually(lambda: shop.get("bridged", "127.0.0.1:8000"))


@STEPS.add
def a_crashed_container_refuses_until_it_is_back(shop):
    shop.release(frail=group("frail", on="second").replace('"1s"', '"8s"'))
    shop.get("front", "frail:8000")
    shop.second.run("docker kill $(docker ps -qf name=^frail-)")
    connect = f"{inside('front')} busybox nc -w 2 frail 8000 </dev/null"
    eventually(lambda: expect_in(shop.first.run(connect, 1), "refused"), 6)
    expect(shop.second.run("docker ps -qf name=^frail-"), "")
    eventually(lambda: shop.get("front", "frail:8000"), 30)
    shop.release("-detach", frail="")


def pools(shop):
    """The outputs of a connection to the stable address of `db`, and of one to its own."""
    shop.first.run("rm -f again")
    outputs = [shop.begin("pool", *shop.lookup(name)) for name in ("db", "db.service.nomad")]
    await_in(outputs, "connected")
    return outputs


def await_in(outputs, word, seconds=45):
    eventually(lambda: [expect_in(each.read_text(), word) for each in outputs], seconds)


@STEPS.add
def a_connection_lasts_while_its_instance_drains_and_no_longer(shop):
    shop.release(db=group("db", lines='shutdown_delay = "8s"', on="second"))
    # An earlier step has left five instances, and the release does not wait for the surplus to end.
    eventually(lambda: expect(len(shop.second.run("docker ps -qf name=^db-").split()), 1))
    outputs = pools(shop)
    shop.release("-detach", db=group("db", version=1, on="second"))
    eventually(lambda: expect(shop.lookup("db.service.nomad"), []))
    shop.first.run("touch again")
    await_in(outputs, "served")
    # Now the instance cannot close its connections itself.
    shop.second.run(f"{beside('db')} ip route delete default")
    await_in(outputs, "ConnectionAbortedError")
    eventually(lambda: expect(shop.get("front", "db:8000")[0], "1"))


@STEPS.add
def connections_to_a_host_without_power_are_reset_when_it_is_given_up(shop):
    stable, = shop.lookup("db")
    outputs = pools(shop)
    shop.first.run("touch again")
    await_in(outputs, "served")
    shop.second.run("ip link set eth0 down")
    await_in(outputs, "ConnectionAbortedError", 120)
    eventually(lambda: expect_in(shop.first.run(f"{inside('front')} timeout 5 busybox nc {stable} 8000", 1), "refused"))


@marks.docker
@marks.lasts(3)
def test_stable_addresses(package):
    in_turn(STEPS, Shop())
