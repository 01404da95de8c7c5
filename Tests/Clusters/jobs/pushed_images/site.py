"""Hosts without a registry, and a laptop that builds images and has only an invitation and one server's HTTPS port."""
import hashlib
import io
import json
import os
import re
import shutil
import tarfile

from harness import eventually, expect, sandbox
from harness.host import Host

JOB = """job "{name}" {{
  {job}
  group "web" {{
    {group}
    restart {{
      attempts = 100
      delay    = "3s"
      interval = "1h"
    }}
    task "{name}" {{
      driver      = "{driver}"
      kill_signal = "SIGKILL"
      config {{
        image = "{image}"
        {config}
      }}
    }}
  }}
}}
"""
DOCKERFILE = """FROM scratch
COPY base /
COPY www /www
CMD ["/busybox", "httpd", "-fh", "/www"]
"""


def start_docker(hosts, settings=None):
    for host in hosts:
        (host.root / "daemon.json").write_text(json.dumps(settings or {}))
        host.run(f"setsid dockerd --config-file daemon.json </dev/null >{sandbox.HOME}/{host.label}-docker.log 2>&1 &")
    for host in hosts:
        eventually(lambda: host.run("docker version"), 180, 1)


class Site:
    """`engine` is the command with which the laptop builds. Jobs run in the namespace `shop`."""
    engine = driver = "docker"

    def __init__(self, hosts, settings=None, role="client"):
        self.hosts, self.server, self.settings = hosts, hosts[0], settings
        self.laptop = Host("laptop")
        self.start_engines()
        for host in hosts:
            # A pull then fails at once.
            host.run("iptables -A OUTPUT -o eth0 -p udp --dport 53 -j REJECT")
        self.server.run("nomadd init --client")
        for host in hosts[1:]:
            host.join(self.server.token(role), "--client" * (role == "server"))
        self.await_nodes()
        self.invitations = {name: self.invite(name) for name in ("shop", "other")}
        self.laptop.run(f"""mkdir -p app/base app/www && cp {shutil.which("busybox")} app/base
            iptables -A OUTPUT -p tcp -d {self.server.address} --dport 4646 -j ACCEPT
            iptables -A OUTPUT -p tcp --syn -d 10.0.0.0/8 -j REJECT""")
        (self.laptop.root / "app/Dockerfile").write_text(DOCKERFILE)

    def start_engines(self):
        start_docker([*self.hosts, self.laptop], self.settings)

    def await_nodes(self):
        eventually(lambda: expect([each["Status"] for each in self.server.api("/v1/nodes")],
                                  ["ready"] * len(self.hosts)), 180, 1)

    def invite(self, name):
        self.server.ask(f"nomad namespace apply {name}")
        return re.search(r"ni1\.\S+", self.server.ask(f"nomad acl invite -policy deployer -namespace {name} ci"))[0]

    def nomad(self, words, status=0, namespace="shop"):
        return self.laptop.run(
            f"export NOMAD_INVITATION={self.invitations[namespace]} NOMAD_NAMESPACE={namespace}; nomad {words}", status)

    def build(self, text, name="myapp", size=100):
        """The image serves `text` at /web, from a layer of about `size` bytes."""
        (self.laptop.root / "app/www/web").write_text(text)
        (self.laptop.root / "app/www/filler").write_bytes(os.urandom(size))
        self.laptop.run(f"{self.engine} build -q -t {name} app")

    def write(self, name, image="myapp", job="", group="", config=""):
        text = JOB.format(name=name, image=image, job=job, group=group, config=config, driver=self.driver)
        (self.laptop.root / f"{name}.hcl").write_text(text)
        return f"{name}.hcl"

    def images(self):
        return json.loads(self.nomad("image list -json"))

    def await_texts(self, task, texts, hosts=None):
        """Waits until the containers of this task have these texts, by the engines' own word."""
        script = f"for id in $(docker ps -qf name=^{task}-); do docker exec $id /busybox cat /www/web; echo; done"
        eventually(lambda: expect([text for host in hosts or self.hosts for text in host.run(script).split()], texts),
                   180, 1)

    def await_event(self, job, text, namespace="shop"):
        path = f"/v1/job/{job}/allocations?namespace={namespace}"
        eventually(lambda: expect(text in json.dumps(self.server.api(path)), True), 120, 1)

    def write_archive(self, layer, content=None, architecture=None):
        write_archive(self.laptop.root / "image.tar", layer, content, architecture)


def write_archive(file, layer, content=None, architecture=None):
    """Writes an image with one layer. `content` replaces the bytes of the layer."""
    rootfs = {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]}
    architecture = architecture or sandbox.shell("dpkg --print-architecture").strip()
    config = json.dumps({"os": "linux", "architecture": architecture, "rootfs": rootfs}).encode()
    name = hashlib.sha256(config).hexdigest()
    manifest = json.dumps([{"Config": name, "Layers": ["layer"]}]).encode()
    with tarfile.open(file, "w") as archive:
        for path, data in {name: config, "layer": content or layer, "manifest.json": manifest}.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


def blobs(host):
    return sorted(host.data.glob("client/**/pushed-images/*"))


def size(blob):
    """The agent may have renamed or collected the file since it was listed."""
    try:
        return blob.stat().st_size
    except FileNotFoundError:
        return 0
