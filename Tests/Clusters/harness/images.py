"""Container images around real programs, and a Docker for each `Host`, without a registry."""
import pathlib
import re
import shutil

from . import sandbox
from .current import CurrentHost
from .expectations import eventually


class Image:
    """A root file system with busybox. `changes` are lines of a Dockerfile."""

    def __init__(self, name, *changes):
        self.name, self.changes = name, changes
        self.root = pathlib.Path(sandbox.HOME, "images", name.replace("/", "-"))
        sandbox.shell(f"""mkdir -p {self.root} && cd {self.root} && mkdir -p bin usr/bin usr/local/bin
            mkdir -m 1777 tmp && cp /bin/busybox bin && bin/busybox --install bin""")

    def place(self, path):
        target = self.root / str(path).lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        return target

    def add_text(self, path, text):
        self.place(path).write_text(text)
        self.place(path).chmod(0o755)
        return self

    def add_program(self, path):
        """Copies a program and its libraries to their own paths, and links it into /usr/local/bin."""
        # For a program that needs only the dynamic loader, ldd does not list that.
        listing = sandbox.shell(f"ldd {path} 2>&1 || true; readelf -p .interp {path} 2>/dev/null")
        libraries = re.findall(r"\s(/\S+)(?= \(|$)", listing, re.M)
        for file in (path, *libraries):
            shutil.copy(file, self.place(file))
        self.place(f"/usr/local/bin/{pathlib.Path(path).name}").symlink_to(path)
        return self


def start_docker(hosts, images, flags=""):
    """Starts a Docker with these images on each host. Importing is slow, so the others share the first one's layers."""
    def start(host):
        if isinstance(host, CurrentHost):
            return host.start_docker()
        host.run(f"setsid dockerd {flags} </dev/null >{sandbox.HOME}/{host.label}-docker.log 2>&1 &")
        return eventually(lambda: host.run("docker version >/dev/null; docker info -f '{{.Driver}}'"), 180).strip()

    first, *others = hosts
    driver = start(first)
    for image in images:
        changes = " ".join(f"--change '{change}'" for change in image.changes)
        first.run(f"tar -cC {image.root} . | docker import {changes} - {image.name}")
        shutil.rmtree(image.root)
    source = first.data.parent / "docker"
    for host in others:
        target = host.data.parent / "docker"
        if isinstance(host, CurrentHost):
            first.share_images(host)
        else:
            sandbox.shell(f"mkdir {target} && cp -a {source}/image {target} && cp -al {source}/{driver} {target}")
        start(host)
