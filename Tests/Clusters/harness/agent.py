"""An agent of either program, its HTTP API and its command."""
import base64
import contextlib
import http.client
import json
import os
import pathlib
import subprocess
import urllib.parse

from . import sandbox
from .expectations import Failure, eventually, wait
from .websocket import Closed, WebSocket


class Refusal(Failure):
    """An answer with an HTTP status of 400 or more."""

    def __init__(self, url, status, text):
        super().__init__(f"{url}: {status} {text}")
        self.status, self.text = status, text


def request(url, body=None, method=None, headers=None, timeout=20, context=None, is_stream=False):
    """Returns the status, the headers and the bytes of an answer; of a stream, only the first bytes.

    A body that is not bytes or text is sent as JSON. Without an answer it raises Failure, from the cause.
    """
    parts = urllib.parse.urlsplit(url)
    if parts.scheme == "https":
        connection = http.client.HTTPSConnection(parts.netloc, timeout=timeout, context=context)
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=timeout)
    if not isinstance(body, (bytes, str, type(None))):
        body = json.dumps(body)
    try:
        target = url.partition(parts.netloc)[2] or "/"
        connection.request(method or ("GET" if body is None else "POST"), target, body, headers or {})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read1() if is_stream else answer.read()
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise Failure(f"{url}: {error}") from error
    finally:
        connection.close()


def fetch(url, body=None, method=None, **options):
    """Returns the text of a successful answer, or raises Refusal."""
    status, _, data = request(url, body, method, **options)
    if status >= 400:
        raise Refusal(url, status, data.decode(errors="replace"))
    return data.decode()


def favour(pid):
    """Lets the main thread of a process, which is nomadd's loop, run before others. Its threads and tasks gain nothing.

    A leader that gets no processor for half a second steps down, and tests that run side by side can cause that.
    """
    # Only root may do this, and an agent that refuses to start may have exited already.
    with contextlib.suppress(PermissionError, ProcessLookupError):
        os.sched_setscheduler(pid, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, pid, -10)


class Agent:
    """`program` is the words that start it: nomadd, or Nomad and `agent`, perhaps behind words that wrap it.

    `settings` is HCL, or a dictionary for JSON, besides the name, the address and the data directory.
    """
    # For the servers of a test that an election would fail. Linux may share the processors between sessions first, so
    # they get a session each as well as `favour`. Busy agents must not have this, or they would starve other tests.
    is_favoured = False

    def __init__(self, program, name, address, settings=""):
        self.program, self.name, self.address, self.settings = program, name, address, settings
        self.data, self.log = pathlib.Path(sandbox.HOME, name), pathlib.Path(sandbox.HOME, f"{name}.log")
        self.process = None
        # For an agent with ACLs, and one with HTTPS: a secret, and an ssl.SSLContext.
        self.token, self.context = None, None

    @property
    def url(self):
        return f"{'https' if self.context else 'http'}://{self.address}:4646"

    @property
    def runs(self):
        return self.process is not None and self.process.poll() is None

    def write_settings(self):
        """Returns the configuration file."""
        own = {"name": self.name, "data_dir": str(self.data), "bind_addr": self.address, "disable_update_check": True}
        if isinstance(self.settings, dict):
            file, text = self.log.with_suffix(".json"), json.dumps(own | self.settings)
        else:
            lines = [f"{key} = {json.dumps(value)}" for key, value in own.items()]
            file, text = self.log.with_suffix(".hcl"), "\n".join([*lines, self.settings, ""])
        file.write_text(text)
        return file

    def start(self, environment=None):
        """Returns when the agent listens or has exited. It may not have a leader or a registered node yet."""
        offset = self.log.stat().st_size if self.log.exists() else 0
        self.launch(environment)
        # Both programs print this once their ports are open. A probe of a port would show in logs and metrics.
        wait(f"{self.name} to start",
             lambda: not self.runs or b"Log data will stream" in self.log.read_bytes()[offset:], 180, 0.02)
        return self

    def launch(self, environment=None):
        """Returns at once, for a test that is about the agent's first moments."""
        file = self.write_settings()
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [*self.program, "-config", file], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment,
                start_new_session=self.is_favoured)
        if self.is_favoured:
            favour(self.process.pid)
        return self

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def request(self, path, body=None, method=None, headers=None, **options):
        """As the function `request`, for a path that begins with a slash."""
        headers = ({"X-Nomad-Token": self.token} if self.token else {}) | (headers or {})
        return request(self.url + path, body, method, headers, context=self.context, **options)

    def ask(self, path, body=None, method=None, **options):
        """Returns the JSON of a successful answer for a path below /v1/, or raises Failure."""
        status, _, data = self.request(f"/v1/{path}", body, method, **options)
        if status >= 400:
            raise Refusal(f"{self.name}: {path}", status, data.decode(errors="replace"))
        return json.loads(data or "null")

    def await_root_key(self):
        """The first variable needs a new RSA key, which can take a busy machine longer than a request waits."""
        eventually(lambda: self.ask("var/root-key", {"Items": {"is": "there"}}, "PUT"))
        eventually(lambda: self.ask("var/root-key", method="DELETE"))

    def converse(self, path, messages, headers=None):
        """Sends short JSON messages over a WebSocket of `alloc exec`. Returns the output, and why it closed."""
        with contextlib.closing(WebSocket(self.address, path, headers, self.context)) as socket:
            socket.send(*messages)
            output = b""
            try:
                while True:
                    output += base64.b64decode(socket.receive().get("stdout", {}).get("data", ""))
            except Closed as end:
                return output.decode() + end.reason

    def begin(self, command, words, output=subprocess.PIPE, environment=None):
        """Starts `command`, which is either program's `nomad`, against this agent."""
        own = {"PATH": os.environ["PATH"], "NOMAD_ADDR": self.url} | ({"NOMAD_TOKEN": self.token} if self.token else {})
        return subprocess.Popen(["timeout", "120", command, *words], env=own | (environment or {}), text=True,
                                stdin=subprocess.PIPE, stdout=output, stderr=subprocess.STDOUT)

    def run(self, command, words, text="", status=0, environment=None):
        """Returns what the command prints when given `text`. It must end with `status`."""
        process = self.begin(command, words, environment=environment)
        output = process.communicate(text)[0]
        if process.returncode != status:
            raise Failure(f"{self.name}: `nomad {' '.join(words)}` ended with {process.returncode}: {output[-600:]}")
        return output
