"""Stand-ins for the APIs that the failover hook calls. They follow the providers' documentation, not recordings."""
import http.server
import json
import re
import threading
import urllib.parse

from harness import sandbox

TOKEN, PORT = "hush-hush", 8480
URL = f"http://{sandbox.ADDRESS}:{PORT}"


class Providers(http.server.ThreadingHTTPServer):
    """One account at each. The machines have the IDs from 1, other names than their nodes, and 60 strangers first."""

    def __init__(self, hosts, floating, name):
        super().__init__((sandbox.ADDRESS, PORT), Handler)
        self.floating, self.name = floating, name
        self.machines = [(100 + number, f"192.0.2.{number}") for number in range(60)]
        self.machines += list(enumerate((host.address for host in hosts), 1))
        self.assigned = {"hetzner": None, "digitalocean": None}
        self.records, self.fewest_records = {"old": "192.0.2.200"}, 1
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def holder(self, provider):
        return dict(self.machines).get(self.assigned[provider])

    def answer(self, request, query, body):
        def page(key, rows):
            size, number = min(int(query.get("per_page", 20)), 50), int(query.get("page", 1))
            return {key: rows[(number - 1) * size:number * size]}

        floating = {"id": 7, "ip": self.floating, "server": self.assigned["hetzner"]}
        reserved, zone = f"/digitalocean/v2/reserved_ips/{self.floating}", "/cloudflare/zones/z1/dns_records"
        if request == "GET /hetzner/servers":
            return page("servers", [{"id": id, "public_net": {"ipv4": None, "ipv6": None}, "private_net": [{"ip": ip}]}
                                    for id, ip in self.machines])
        if request == "GET /hetzner/floating_ips":
            return page("floating_ips", [floating])
        if request == "GET /hetzner/floating_ips/7":
            return {"floating_ip": floating}
        if request == "POST /hetzner/floating_ips/7/actions/assign":
            self.assigned["hetzner"] = body["server"]
            return {"action": {"id": 1, "status": "running"}}
        if request == "GET /digitalocean/v2/droplets":
            return page("droplets", [{"id": id, "networks": {"v4": [{"ip_address": ip, "type": "private"}], "v6": []}}
                                     for id, ip in self.machines])
        if request == f"GET {reserved}":
            droplet = self.assigned["digitalocean"]
            return {"reserved_ip": {"ip": self.floating, "droplet": droplet and {"id": droplet}}}
        if request == f"POST {reserved}/actions" and body["type"] == "assign":
            self.assigned["digitalocean"] = body["droplet_id"]
            return {"action": {"id": 1, "status": "in-progress"}}
        if request == "GET /cloudflare/zones":
            return page("result", [{"id": "z0", "name": "ample.com"}, {"id": "z1", "name": "example.com"}])
        if request == f"GET {zone}" and (query["name"], query["type"]) == (self.name, "A"):
            return page("result", [{"id": id, "content": ip, "proxied": False} for id, ip in self.records.items()])
        if request == f"POST {zone}" and (body["name"], body["type"]) == (self.name, "A"):
            self.records[body["content"].replace(".", "")] = body["content"]
            return {"success": True}
        if found := re.fullmatch(rf"DELETE {zone}/(\w+)", request):
            del self.records[found[1]]
            self.fewest_records = min(self.fewest_records, len(self.records))
            return {"success": True}
        return None


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        url = urllib.parse.urlsplit(self.path)
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
        status, answer = 401, {"error": {"code": "unauthorized"}}
        if self.headers["Authorization"] == f"Bearer {TOKEN}":
            answer = self.server.answer(f"{self.command} {url.path}", dict(urllib.parse.parse_qsl(url.query)), body)
            status = 200 if answer else 404
        data = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass
