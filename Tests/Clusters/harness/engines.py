"""The real container engines, each with directories of its own in the sandbox, and with the image busybox:1.

Either listens at /run/docker.sock, where the agent and the `docker` command look first. With
PODMAN_FIREWALL=nftables in the environment, Podman 5 writes its rules with `nft`.
"""
import http.client
import json
import os
import pathlib
import socket
import subprocess

from . import sandbox
from .expectations import Failure, wait

SOCKET = "/run/docker.sock"


class Engine:
    """`program` is the path or name of `dockerd` or `podman`. `zone` is the time zone in which it runs."""

    def __init__(self, program="dockerd", zone="UTC"):
        self.program, self.process = program, None
        self.is_podman = os.path.basename(program) == "podman"
        self.home = pathlib.Path(sandbox.HOME, "engine")
        self.home.mkdir()
        os.environ.pop("DOCKER_HOST", None)
        self.environment = {**os.environ, "TZ": zone}
        self.words = self.podman_words() if self.is_podman else self.docker_words()
        self.start()
        self.version = self.ask("/version")["Version"]
        self.add_image("busybox:1")

    def docker_words(self):
        # Without live-restore, Docker ends all containers when it starts.
        return [self.program, "--data-root", f"{self.home}/data", "--storage-driver", "vfs", "--live-restore"]

    def podman_words(self):
        self.environment |= configure_podman(self.program, self.home)
        return [self.program, "system", "service", "--time", "0", f"unix://{SOCKET}"]

    def start(self):
        # Docker does not start while the number in this file is that of any process.
        pathlib.Path("/run/docker.pid").unlink(missing_ok=True)
        pathlib.Path(SOCKET).unlink(missing_ok=True)
        # Podman's monitor leaves a file `oom` in its working directory.
        self.process = subprocess.Popen(self.words, env=self.environment, cwd=self.home, **sandbox.log("engine"))
        wait("the engine", lambda: self.ask("/version"), 180)

    def kill(self):
        """Its containers go on."""
        self.process.kill()
        self.process.wait()

    def request(self, path, body=None, method=None):
        """Returns the status and the bytes of the answer. A body that is not bytes is sent as JSON."""
        connection = http.client.HTTPConnection("docker", timeout=180)
        connection.sock = socket.socket(socket.AF_UNIX)
        headers = {"Content-Type": "application/x-tar" if isinstance(body, bytes) else "application/json"}
        try:
            connection.sock.connect(SOCKET)
            data = body if isinstance(body, (bytes, type(None))) else json.dumps(body)
            connection.request(method or ("GET" if body is None else "POST"), path, data, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()
        except (OSError, http.client.HTTPException) as error:
            raise Failure(f"the engine: {path}: {error}") from error
        finally:
            connection.close()

    def ask(self, path, body=None, method=None):
        """Returns the JSON of a successful answer, or of its last line."""
        status, data = self.request(path, body, method)
        if status >= 400:
            raise Failure(f"the engine: {path}: {status} {data.decode()}")
        return json.loads((data.strip() or b"null").splitlines()[-1])

    def add_image(self, name, *changes):
        """Imports busybox under this name. `changes` are lines of a Dockerfile."""
        root = f"{sandbox.HOME}/image"
        if not os.path.exists(root):
            sandbox.make_image()
        options = [word for change in changes for word in ("--change", change)]
        archive = subprocess.run(["tar", "-cC", root, "."], check=True, stdout=subprocess.PIPE).stdout
        program = [self.program] if self.is_podman else ["docker"]
        subprocess.run([*program, "import", *options, "-", f"docker.io/library/{name}"], input=archive, check=True,
                       env=self.environment, **sandbox.log("engine"))

    def containers(self):
        """The names of all containers."""
        return sorted(each["Names"][0].lstrip("/") for each in self.ask("/containers/json?all=1"))

    def volumes(self):
        return sorted(each["Name"] for each in self.ask("/volumes")["Volumes"] or [])


def configure_podman(program, home):
    """Writes the settings of a Podman that keeps its data in `home`, and returns its environment variables."""
    # Podman uses these places whatever its settings say. Of conda-forge's build that is true for the last one too.
    for place in ("/dev/shm", "/var/lib/cni", "/var/lib/containers", "/etc/containers"):
        sandbox.shell(f"mkdir -p {place} && mount -t tmpfs podman {place}")
    # To tell its version, Podman searches Debian's packages for its helpers, which is slow on a busy machine.
    sandbox.shell("[ ! -e /usr/bin/dpkg-query ] || mount --bind /bin/false /usr/bin/dpkg-query")
    beside = pathlib.Path(program).parent
    helpers = [str(beside / "../lib/podman"), "/usr/lib/podman"]
    files = {
        "CONTAINERS_CONF": f"""
            [containers]
            default_ulimits = []
            init_path = "/usr/bin/tini-static"
            [network]
            network_config_dir = "{home}/networks"
            cni_plugin_dirs = ["/usr/lib/cni"]
            firewall_driver = "{os.environ.get("PODMAN_FIREWALL", "iptables")}"
            [engine]
            cgroup_manager = "cgroupfs"
            events_logger = "file"
            runtime = "runc"
            conmon_path = {json.dumps([str(beside / "conmon"), "/usr/bin/conmon"])}
            helper_binaries_dir = {json.dumps(helpers)}""",
        "CONTAINERS_STORAGE_CONF": f"""
            [storage]
            driver = "vfs"
            graphroot = "{home}/data"
            runroot = "/run/containers/storage" """,
    }
    pathlib.Path("/etc/containers/policy.json").write_text('{"default": [{"type": "insecureAcceptAnything"}]}')
    pathlib.Path("/etc/containers/registries.conf").write_text(
        "".join(f'[[registry]]\nlocation = "127.0.0.1:{port}"\ninsecure = true\n' for port in (5000, 5001)))
    for variable, text in files.items():
        pathlib.Path(home, variable.lower()).write_text(text)
    return {variable: f"{home}/{variable.lower()}" for variable in files}
