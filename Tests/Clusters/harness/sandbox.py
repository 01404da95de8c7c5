"""Network, process and mount namespaces that vanish with the test, so that nothing outlives it or meets another.

conftest.py starts each test in one. There `HOME` is its directory.
"""
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile

from .expectations import Failure

HOME = os.environ.get("NOMADD_SANDBOX")
# The test's own address, as seen by the machines of `add_machine`.
ADDRESS = "10.0.0.254"
ROOT = pathlib.Path(__file__).resolve().parents[3]


def shell(commands):
    """Runs lines of the shell until one fails, and returns what they printed."""
    return subprocess.run(["sh", "-ec", commands], check=True, stdout=subprocess.PIPE, text=True).stdout


def make_home():
    return tempfile.mkdtemp(prefix="nomadd-test-")


def control_group(home):
    """The path of the cgroup v2 for the hosts of a sandbox that boot systemd; None if this machine has no such tree."""
    mounts = [line.split() for line in pathlib.Path("/proc/mounts").read_text().splitlines()]
    return next((f"{path}/{os.path.basename(home)}" for _, path, kind, *_ in mounts if kind == "cgroup2"), None)


def start(home, command, variables=None, **options):
    """Starts the words of `command` in a new sandbox, and returns the process. `options` are those of Popen."""
    os.makedirs(home, exist_ok=True)
    # Tasks of other users have their directories below.
    os.chmod(home, 0o755)
    # When this process exits for any reason, so does everything in the namespaces.
    words = ["setpriv", "--pdeathsig", "KILL", "unshare", *(["--map-root-user"] if os.geteuid() else [])]
    words += ["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    # The shell stays as process 1, and reaps the orphans of killed agents.
    words += ["sh", "-c", 'mount -t tmpfs run /run && ip link set lo up && "$@"; exit', "sh"]
    environment = {**os.environ, "NOMADD_SANDBOX": str(home), **(variables or {})}
    return subprocess.Popen([*words, *command], env=environment, **options)


def call(home, function, *arguments):
    """Calls a function of a module in a further sandbox. Arguments and result are JSON; `home`.json keeps the last."""
    module, result = function.__module__, pathlib.Path(f"{home}.json")
    code = f"""import json, pathlib, {module}
pathlib.Path({str(result)!r}).write_text(json.dumps({module}.{function.__name__}(*{arguments!r})))"""
    if start(home, [sys.executable, "-uc", code], cwd=ROOT / "Tests/Clusters").wait():
        raise Failure(f"{function.__name__}{arguments} has failed; its logs are in {home}")
    return json.loads(result.read_text())


def add_machine(name, address):
    """Adds a network namespace whose eth0 has `address`, in 10.0.0.0/24. Returns the words that run a program in it.

    Its cable is the interface of the same name. Agents on such machines are not trusted for being local.
    """
    if not os.path.exists("/run/netns"):
        shell(f"""ip link add switch address 02:00:00:00:00:01 up type bridge
            ip address add {ADDRESS}/24 dev switch""")
    shell(f"""ip netns add {name}
        ip link add {name} up master switch type veth peer name eth0 netns {name}
        ip -n {name} link set lo up
        ip -n {name} link set eth0 up
        ip -n {name} address add {address}/24 dev eth0""")
    return ["nsenter", f"--net=/run/netns/{name}"]


def log(name):
    """The options of Popen that append all output to a file of the sandbox."""
    return {"stdout": open(f"{HOME}/{name}.log", "a"), "stderr": subprocess.STDOUT}


def make_image():
    """Returns a directory that holds a root file system."""
    shell(f"mkdir -p {HOME}/image/bin {HOME}/image/tmp && cd {HOME}/image && cp /bin/busybox bin")
    shell(f"cd {HOME}/image && bin/busybox --install bin")
    return f"{HOME}/image"


def processes():
    """The command line of each process in the sandbox, by PID."""
    found = {}
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        # A process may exit while it is read.
        with contextlib.suppress(OSError):
            found[int(path.name)] = (path / "cmdline").read_text().replace("\0", " ")
    return found


def processor_seconds():
    """What the processes of the sandbox have used so far, with their children that have ended."""
    ticks = 0
    for path in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            # These are utime, stime, cutime and cstime of proc(5). The name before them may hold any bytes.
            ticks += sum(map(int, path.read_bytes().rpartition(b")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
