"""Stand-ins for the APIs and metadata services of six clouds, under their real names and addresses in a sandbox.

Each lists the machines at WANTED on two pages, beside one at OTHER that an entry must not select.
"""
import base64
import functools
import http.server
import json
import os
import pathlib
import ssl
import threading
import urllib.parse

from . import sandbox

SECRET = "hush-hush"
WANTED, OTHER = ["127.0.5.1", "127.0.5.2"], "127.0.5.9"
METADATA = "169.254.169.254"
AZURE_HOST = {
    "compute": {
        "azEnvironment": "AzurePublicCloud", "location": "westeurope", "vmSize": "B2s", "zone": "1", "vmId": "7",
        "name": "vm", "resourceGroupName": "g", "vmScaleSetName": "", "subscriptionId": "s",
        "tagsList": [{"name": "a", "value": "b"}, {"name": "unique.c", "value": "d"}]},
    "network": {"interface": [{"macAddress": "000D", "ipv4": {"ipAddress": [{"privateIpAddress": "10.1.1.1"}]}}]},
}
# By the start of the path: the header that a request needs, and the documents.
DOCUMENTS = {
    "/latest/api/": ("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", {"token": SECRET}),
    "/latest/": ("X-Aws-Ec2-Metadata-Token", {
        "dynamic": {"instance-identity": {"document": {"region": "us-east-1"}}},
        "meta-data": {
            "ami-id": "ami-1", "instance-type": "t3.small", "instance-id": "i-1", "mac": "02:00",
            "placement": {"availability-zone": "us-east-1a"},
            "iam": {"security-credentials": {"": "role", "role": {
                "Code": "Success", "AccessKeyId": "ROLE", "SecretAccessKey": SECRET, "Token": SECRET,
                "Expiration": "2099-01-01T00:00:00Z"}}}}}),
    "/computeMetadata/v1/": ("Metadata-Flavor", {"project": {"project-id": "p"}, "instance": {
        "service-accounts": {"default": {"token": {"access_token": SECRET, "expires_in": 999, "token_type": "Bearer"}}},
        "machine-type": "projects/1/machineTypes/e2-small", "zone": "projects/1/zones/z1", "id": "7", "hostname": "vm",
        "cpu-platform": "Rome", "tags": ["web", "unique.one"], "attributes": {"": {"a": "b", "startup-script": SECRET}},
        "scheduling": {"automatic-restart": "TRUE", "on-host-maintenance": "MIGRATE", "preemptible": "FALSE"},
        "network-interfaces": {"": [{
            "network": "projects/1/networks/n", "ip": "10.1.1.1", "accessConfigs": [{"externalIp": "192.0.2.1"}]}]}}}),
    "/metadata/v1/": ("Host", {"region": "ams3", "id": "7", "hostname": "vm"}),
    "/metadata/": ("Metadata", {"instance": AZURE_HOST, "identity": {"oauth2": {"token": {
        "access_token": SECRET, "expires_in": "999", "expires_on": "4070908800", "token_type": "Bearer"}}}}),
    "/hetzner/v1/metadata/": ("Host", {"availability-zone": "fsn1-dc14", "instance-id": "7"}),
    "/v1/token": ("Metadata-Token-Expiry-Seconds", {"": SECRET}),
    "/v1/": ("Metadata-Token", {"instance": {"id": 7, "region": "eu-west"}}),
}


def metadata(path, fields, headers):
    start = next((start for start in DOCUMENTS if path.startswith(start)), "")
    header, tree = DOCUMENTS[start]
    names = path.removeprefix(start).split("/")
    return header in headers and functools.reduce(lambda at, name: at[int(name) if name == "0" else name], names, tree)


def ec2(path, fields, headers):
    if "Credential=ROLE/" not in headers["Authorization"] or headers["X-Amz-Security-Token"] != SECRET:
        return False
    page = int(fields.get("NextToken") == "a+b=")
    found = f"""<item><reservationId>r-{page}</reservationId>
      <instancesSet><item><instanceId>i-{page}</instanceId><reason/>
      <networkInterfaceSet><item><privateIpAddress>{OTHER}</privateIpAddress></item></networkInterfaceSet>
      <privateIpAddress>{WANTED[page]}</privateIpAddress></item></instancesSet></item>"""
    return f"""<?xml version="1.0"?><DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
      <reservationSet>{found * (fields["Filter.1.Value.1"] == "server")}</reservationSet>
      {"<nextToken>a+b=</nextToken>" * (1 - page)}</DescribeInstancesResponse>"""


def gce(path, fields, headers):
    page = int(fields.get("pageToken", 0))
    machines = [{"status": "RUNNING", "tags": {"items": [tag]}, "networkInterfaces": [{"networkIP": address}]}
                for tag, address in (("server", WANTED[page]), ("web", OTHER))]
    more = {} if page else {"nextPageToken": "1"}
    return {"zones": {"items": [{"name": "z1"}]}, "zones/z1/instances": {"items": machines} | more,
            "aggregated/instances": {"items": {"zones/z0": {}, "zones/z1": {"instances": machines}}} | more,
            }[path.removeprefix("/compute/v1/projects/p/")]


def google_login(path, fields, headers):
    signed, _, signature = fields["assertion"].rpartition(".")
    pathlib.Path(sandbox.HOME, "signature").write_bytes(base64.urlsafe_b64decode(signature + "=="))
    sandbox.shell(f"cd {sandbox.HOME}; printf {signed} | openssl dgst -sha256 -prverify cloud.key -signature signature")
    return {"access_token": SECRET, "token_type": "Bearer", "expires_in": 999}


def azure(path, fields, headers):
    page = int(fields.get("page", 0))
    others = {"providers/Microsoft.Network": [("web", OTHER)],
              "resourceGroups/g/providers/microsoft.Compute/virtualMachineScaleSets/v": [],
              }[path.removeprefix("/subscriptions/s/").removesuffix("/networkInterfaces")]
    return {"nextLink": None if page else f"https://management.azure.com{path}?page=1", "value": [
        {"id": address, "tags": {"role": tag},
         "properties": {"ipConfigurations": [{"properties": {"privateIPAddress": address}}]}}
        for tag, address in [("server", WANTED[page]), *others]]}


def azure_login(path, fields, headers):
    is_valid = (path, fields["client_id"], fields["client_secret"]) == ("/t/oauth2/token", "c", SECRET)
    return is_valid and DOCUMENTS["/metadata/"][1]["identity"]["oauth2"]["token"]


def digitalocean(path, fields, headers):
    page, link = int(fields["page"]), f"https://api.digitalocean.com{path}?page=2"
    return {"links": {"pages": {"next": link, "last": link} if page == 1 else {}}, "droplets": [
        {"region": {"slug": region}, "networks": {"v4": [
            {"type": "public", "ip_address": OTHER}, {"type": "private", "ip_address": address}]}}
        for region, address in (("r", WANTED[page - 1]), ("far", OTHER)) if fields["tag_name"] == "server"]}


def linode(path, fields, headers):
    if path.endswith("/ips"):
        return {"ipv4": {"public": [{"address": OTHER}], "private": [{"address": WANTED[int(path[-5]) - 1]}]}}
    page, matches = int(fields.get("page", 1)), json.loads(headers["X-Filter"]) == {"region": "r", "tags": "server"}
    return {"page": page, "pages": 2, "data": [{"id": page, "status": "running"}] * matches}


def hcloud(path, fields, headers):
    page = int(fields.get("page", 1))
    return {"meta": {"pagination": {"next_page": 2 if page == 1 else None}}, "servers": [
        {"location": {"name": place}, "private_net": [{"ip": address}], "public_net": {"ipv4": {"ip": OTHER}}}
        for place, address in (("r", WANTED[page - 1]), ("far", OTHER)) if fields["label_selector"] == "role=server"]}


WITH_TOKEN = {"compute.googleapis.com": gce, "management.azure.com": azure, "api.digitalocean.com": digitalocean,
              "api.linode.com": linode, "api.hetzner.cloud": hcloud}
APIS = WITH_TOKEN | {
    "ec2.us-east-1.api.aws": ec2, "login.microsoftonline.com": azure_login, "oauth2.googleapis.com": google_login}


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self):
        clouds, host, (path, _, query) = self.server.clouds, self.headers["Host"], self.path.partition("?")
        body = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
        clouds.asked.append(host)
        clouds.command_lines.update(line for line in sandbox.processes().values() if line.startswith("curl"))
        clouds.is_answering.wait()
        try:
            found = APIS.get(host, metadata)(path, dict(urllib.parse.parse_qsl(f"{query}&{body}")), self.headers)
            is_refused = found is False or host in WITH_TOKEN and self.headers["Authorization"] != f"Bearer {SECRET}"
            status, found = (401, f"bad: {self.headers} {body}") if is_refused else (200, found)
        except KeyError:
            status, found = 404, "not found"
        data = (found if isinstance(found, str) else json.dumps(found)).encode()
        self.send_response(status)
        for header in {"Content-Type": "application/json", "Content-Length": len(data), "Metadata-Flavor": "Google",
                       "X-Aws-Ec2-Metadata-Token-Ttl-Seconds": 300}.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_PUT = do_POST = answer

    def log_message(self, *_):
        pass


class Clouds:
    """`asked` has the host of each request. `environment` lets a program trust the stand-ins."""

    def __init__(self):
        self.asked, self.command_lines, self.is_answering = [], set(), threading.Event()
        self.is_answering.set()
        home = pathlib.Path(sandbox.HOME)
        sandbox.shell(f"""cd {home}
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=clouds -keyout cloud.key -out cloud.pem \
              -addext subjectAltName={",".join(f"DNS:{name}" for name in APIS)} 2>/dev/null
            printf '127.0.0.1 localhost {" ".join(APIS)}\\n{METADATA} metadata.google.internal\\n' >hosts
            mount --bind hosts /etc/hosts
            ip address add {METADATA}/32 dev lo""")
        (home / "account.json").write_text(json.dumps({
            "type": "service_account", "client_email": "a@example.com", "private_key": (home / "cloud.key").read_text(),
            "token_uri": "https://oauth2.googleapis.com/token"}))
        self.environment = {"PATH": os.environ["PATH"], "SSL_CERT_FILE": str(home / "cloud.pem")}
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(home / "cloud.pem", home / "cloud.key")
        api, local = (http.server.ThreadingHTTPServer(place, Handler) for place in (("127.0.0.1", 443), (METADATA, 80)))
        api.socket = context.wrap_socket(api.socket, server_side=True)
        for server in (api, local):
            server.clouds = self
            threading.Thread(target=server.serve_forever, daemon=True).start()
