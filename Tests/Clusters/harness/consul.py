"""A real Consul: one agent that is its own server, and keeps its data across restarts."""
import contextlib
import http.server
import json
import pathlib
import subprocess
import threading

from . import sandbox
from .agent import fetch, request
from .expectations import Failure, eventually, expect


class Consul:
    """It listens at `url`. `settings` are added to its configuration, and `token` goes with every request."""

    def __init__(self, program, settings=None, token="", has_leader=True, name="one"):
        self.program, self.token, self.process, self.name = program, token, None, name
        self.url = f"http://127.0.0.1:{(settings or {}).get('ports', {}).get('http', 8500)}"
        self.data = pathlib.Path(sandbox.HOME, "consul" if name == "one" else name)
        self.file = self.data.with_suffix(".json")
        self.file.write_text(json.dumps({
            "server": True, "bootstrap": True, "data_dir": str(self.data), "bind_addr": "127.0.0.1", "node_name": name,
            "disable_update_check": True, "performance": {"raft_multiplier": 1}} | (settings or {})))
        self.start(has_leader)

    def start(self, has_leader=True):
        self.process = subprocess.Popen([self.program, "agent", "-config-file", self.file],
                                        **sandbox.log(self.data.name))
        path, key = ("catalog/nodes", "Node") if has_leader else ("agent/members", "Name")
        eventually(lambda: expect(sum(each[key] == self.name for each in self.ask(path)), 1))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ask(self, path, body=None):
        text = fetch(f"{self.url}/v1/{path}", body, None if body is None else "PUT",
                     headers={"X-Consul-Token": self.token})
        return json.loads(text or "null")

    def instances(self, service):
        return self.ask(f"health/service/{service}")

    def local_checks(self, service):
        """The checks as the agent has them now. The catalogue, which the other methods read, follows a moment later."""
        return [each for each in self.ask("agent/checks").values() if each["ServiceName"] == service]

    def healthy(self, service):
        return self.ask(f"health/service/{service}?passing")


def start_proxy_for_nomad(consul, intercept=lambda method, path, token, body: None, host="127.0.0.1"):
    """Returns an address at which Consul 1.7.3 passes for 1.8.3.

    Nomad 1.11.3 places no service beside an older Consul, and sends empty fields that 1.7.3 refuses as unknown.
    `intercept` sees each request, and may return a status and a text to answer it in Consul's place.
    """
    def without_empty(value):
        if isinstance(value, list):
            return [without_empty(each) for each in value]
        if isinstance(value, dict):
            return {key: without_empty(each) for key, each in value.items() if each}
        return value

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            body = without_empty(json.loads(body)) if body.startswith(b"{") else body
            token = self.headers.get("X-Consul-Token", "")
            try:
                if answer := intercept(self.command, self.path, token, body):
                    status, headers, data = answer[0], {}, answer[1].encode()
                else:
                    status, headers, data = request(
                        consul.url + self.path, body, self.command, {"X-Consul-Token": token}, timeout=600)
            except Failure:
                return self.send_error(502)
            self.send_response(status)
            for name, value in headers.items():
                if name.startswith("X-Consul"):
                    self.send_header(name, value)
            # Nomad abandons its blocking queries.
            with contextlib.suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(data.replace(b'"1.7.3"', b'"1.8.3"'))

        do_POST = do_PUT = do_GET

        def log_message(self, *arguments):
            pass

    server = http.server.ThreadingHTTPServer((host, 0), Proxy)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{host}:{server.server_port}"
