"""Cloud auto-join, `platform.*` attributes and tokens for groups. EC2 is moto; the rest is harness/clouds.py."""
import json
import os
import pathlib
import re
import subprocess
import time
import urllib.parse

import pytest

from forming import joining
from harness import Agent, Steps, eventually, expect, expect_in, fetch, in_turn, sandbox, shell, wait
from harness.clouds import METADATA, OTHER, SECRET, WANTED, Clouds

ENTRIES = [
    "provider=aws tag_key=role tag_value=server",
    "provider=gce tag_value=server",
    f"provider=gce project_name=p zone_pattern=z.* tag_value=server credentials_file={sandbox.HOME}/account.json",
    f"provider=azure tag_name=role tag_value=server subscription_id=s tenant_id=t client_id=c "
    f"secret_access_key={SECRET}",
    "provider=azure resource_group=g vm_scale_set=v subscription_id=s",
    f"provider=digitalocean region=r tag_name=server api_token={SECRET}",
    f"provider=linode region=r tag_name=server api_token={SECRET}",
    f"provider=hcloud location=r label_selector=role=server api_token={SECRET}",
]
# A file of the firmware, its text, and an attribute that follows.
FIRMWARE = {
    "aws": ("sys_vendor", "Amazon EC2", "placement.availability-zone", "us-east-1a"),
    "gce": ("product_name", "Google Compute Engine", "machine-type", "e2-small"),
    "azure": ("chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77", "tag.a", "b"),
    "digitalocean": ("sys_vendor", "DigitalOcean", "region", "ams3"),
    "hcloud": ("sys_vendor", "Hetzner", "availability-zone", "fsn1-dc14"),
    "linode": ("sys_vendor", "Linode", "region", "eu-west"),
}

STEPS = Steps()


def agent(program, address, **settings):
    return Agent(program, f"at-{address}", address,
                 {"advertise": dict.fromkeys(("http", "rpc", "serf"), address)} | settings)


def searching(entry, **more):
    return {"enabled": True, "server_join": {"retry_join": [entry], "retry_interval": "1s"}} | more


def discover(nomadd, entry, environment):
    return subprocess.run([nomadd, "operator", "discover", entry], env=environment, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout


def with_firmware(file, text, *_):
    script = f"mount -t tmpfs class /sys/class; mkdir -p /sys/class/dmi/id; echo {text} >/sys/class/dmi/id/{file}"
    return ["unshare", "--mount", "sh", "-ec", script + '; exec "$@"', "sh"]


def platform(program, clouds, **options):
    """Starts a client of the server at the first of WANTED, and returns its attributes from the cloud, and its log."""
    number = len(list(pathlib.Path(sandbox.HOME).glob("at-127.0.6.*.log"))) + 1
    client = agent(program, f"127.0.6.{number}", client={
        "enabled": True, "servers": WANTED[:1], "network_interface": "lo", "options": options})
    client.start(clouds.environment)
    node = wait("the node", lambda: [each["ID"] for each in client.ask("nodes") if each["Name"] == client.name])[0]
    attributes = client.ask(f"node/{node}")["Attributes"]
    client.kill()
    return {name: value for name, value in attributes.items() if "platform." in name}, client.log.read_text()


@STEPS.add
def each_cloud_lists_the_machines_that_match(nomadd, clouds):
    for entry in ENTRIES:
        text = discover(nomadd, entry, clouds.environment | {"http_proxy": "http://127.0.0.1:1"})
        expect_in(text, *(f"{address}:4648" for address in WANTED))
        expect([word for word in (OTHER, SECRET) if word in text], [])
        if "=server" in entry:
            expect_in(discover(nomadd, entry.replace("=server", "=sever"), clouds.environment), "=sever: no ", "0 of 0")
        if SECRET in entry:
            text = discover(nomadd, entry + "-not", clouds.environment)
            expect(("status 401" in text, SECRET in text), (True, False))
    expect({SECRET in line for line in clouds.command_lines}, {False})
    expect_in(discover(nomadd, ENTRIES[-1], {"PATH": os.environ["PATH"]}), "certificate is not valid")


@STEPS.add
def agents_serve_while_the_cloud_is_silent_and_then_form(nomadd, clouds):
    clouds.is_answering.clear()
    clouds.asked.clear()
    agents = [agent([nomadd], address, log_level="trace", server=searching(ENTRIES[-1], bootstrap_expect=2))
              for address in WANTED]
    agents.append(agent([*with_firmware("sys_vendor", "QEMU"), nomadd], "127.0.5.3", client=searching(ENTRIES[5])))
    try:
        for each in agents:
            each.start(clouds.environment)
        wait("the lookups", lambda: len(clouds.asked) >= 3)
        shown = json.dumps([each.ask("agent/self", timeout=15) for each in agents])
    finally:
        clouds.is_answering.set()
    eventually(lambda: expect([node["Status"] for node in agents[0].ask("nodes")], ["ready"]))
    expect(SECRET in shown + "".join(each.log.read_text() for each in agents), False)
    answer = agents[0].request("/v1/agent/join?address=" + urllib.parse.quote(ENTRIES[0]), method="PUT")[2]
    expect_in(answer.decode(), "allowed only in the agent")
    expect(METADATA in clouds.asked, False)


@STEPS.add
def a_search_asks_at_most_once_a_second(nomadd, clouds):
    clouds.asked.clear()
    start = time.monotonic()
    server = agent([nomadd], "127.0.5.4", server=searching(ENTRIES[6] + "-not regoin=r")).start(clouds.environment)
    wait("four lookups", lambda: clouds.asked.count("api.linode.com") >= 4)
    expect(time.monotonic() - start > 3, True)
    server.kill()
    expect_in(server.log.read_text(), "status 401", "ignored: regoin")


@STEPS.add
def only_hosts_in_a_cloud_ask_its_metadata_service(nomadd, clouds):
    on_aws = [*with_firmware(*FIRMWARE["aws"]), nomadd]
    clouds.asked.clear()
    expect(platform([*with_firmware("sys_vendor", "Microsoft Corporation"), nomadd], clouds)[0], {})
    expect(platform(on_aws, clouds, **{"fingerprint.denylist": "env_aws"})[0], {})
    expect(METADATA in clouds.asked, False)
    for cloud, (file, text, name, value) in FIRMWARE.items():
        found = platform([*with_firmware(file, text), nomadd], clouds)[0]
        expect(found.get(f"platform.{cloud}.{name}"), value)
        expect([each for each in found.items() if f"platform.{cloud}." not in each[0] or SECRET in each], [])
    shell(f"ip address del {METADATA}/32 dev lo")
    expect_in(platform(on_aws, clouds)[1], "this node has no platform.aws attributes")


def test_stand_ins(options):
    in_turn(STEPS, f"{options.bin}/nomadd", Clouds())


@pytest.mark.root
@pytest.mark.peers("nomad")
def test_nomad_accepts_the_stand_ins(options):
    clouds, nomadd, nomad = Clouds(), f"{options.bin}/nomadd", [options.nomad, "agent"]
    first = agent([nomadd], WANTED[0], server={"enabled": True, "bootstrap_expect": 1}).start()
    theirs, ours = platform(nomad, clouds)[0], {}
    for cloud in ("aws", "gce", "azure", "digitalocean"):
        ours |= platform([*with_firmware(*FIRMWARE[cloud]), nomadd], clouds)[0]
    expect(ours.items() ^ theirs.items(), {("platform.gce.attr.startup-script", SECRET)})
    # Nomad does not know the last one. A region for each keeps the killed servers out of the quorum.
    for number, entry in enumerate(ENTRIES[:-1], 1):
        server = agent(nomad, f"127.0.7.{number}", region=f"r{number}", server=searching(entry))
        server.start(clouds.environment)
        wait(entry, lambda: server.address in [member["Addr"] for member in first.ask("agent/members")["Members"]])
        server.kill()


class Moto:
    """AWS with a user whose signatures it checks."""
    URL = f"http://{sandbox.ADDRESS}:5000"

    def __init__(self, program):
        subprocess.Popen([program, "-H", sandbox.ADDRESS], **sandbox.log("moto"),
                         env={"PATH": os.environ["PATH"], "MOTO_EC2_LOAD_DEFAULT_AMIS": "false"})
        self.id, self.secret = "any", "any"
        eventually(lambda: fetch(f"{self.URL}/moto-api/"), 300)
        self.call("iam", "CreateUser", UserName="u")
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
        self.call("iam", "PutUserPolicy", UserName="u", PolicyName="p", PolicyDocument=json.dumps(policy))
        keys = self.call("iam", "CreateAccessKey", UserName="u")
        self.id, self.secret = (re.search(f"<{name}>(.*?)<", keys)[1] for name in ("AccessKeyId", "SecretAccessKey"))
        shell(f"curl -sf --noproxy '*' -H 'Content-Type: text/plain' -d 0 {self.URL}/moto-api/reset-auth")

    def call(self, service, action, **fields):
        version = {"iam": "2010-05-08", "ec2": "2016-11-15"}[service]
        form = urllib.parse.urlencode({"Action": action, "Version": version} | fields)
        return shell(f"curl -sSf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:{service} -u '{self.id}:{self.secret}' "
                     f"-d '{form}' {self.URL}/")

    def run_instance(self, address, role):
        tag = {"ResourceType": "instance", "Tag.1.Key": "role", "Tag.1.Value": role}
        answer = self.call("ec2", "RunInstances", ImageId="ami-1", MinCount=1, MaxCount=1, PrivateIpAddress=address,
                           **{f"TagSpecification.1.{name}": value for name, value in tag.items()})
        return re.search("<instanceId>(.*?)<", answer)[1]


@pytest.mark.peers("moto")
@pytest.mark.lasts(1)
def test_a_group_joins_through_ec2(options):
    joining.PROGRAMS = options.bin
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    first, second, early, late, refused = (joining.Machine(f"m{number}", number) for number in range(1, 6))
    moto = Moto(options.moto)
    entry = (f"provider=aws region=us-east-1 tag_key=role tag_value=server endpoint={moto.URL} "
             f"access_key_id={moto.id} secret_access_key={moto.secret}")
    # A machine that is no server has the tag too.
    moto.run_instance(refused.address, "server")
    instance = moto.run_instance(first.address, "server")
    moto.run_instance(early.address, "client")
    first.set_up("init")
    eventually(lambda: first.nomad("var", "put", "-force", "root-key", "is=there"))
    expect_in(first.run("nomadd", "operator", "discover", entry), "1 of 2 addresses answer")
    expect_in(first.run("nomadd", "operator", "discover", entry + "x", status=1), "(AuthFailure)")

    *notes, token = first.token("client", "--group", "--address", entry).splitlines()
    expect_in(first.run("nomadd", "join-token", "server", "--group", *first.directories, status=1), "only for clients")
    refused.is_refused(token.replace("=server", "=sever"), "tag_value=sever: no running machine matches")
    early.set_up("join", token)
    late.set_up("join", joining.via(token, "10.0.0.5"), "--retry-join", f"exec=/bin/echo {first.address}")
    joining.await_cluster(first, 1, 2)
    late.stop()

    changed = joining.changed(token, 8)
    expect_in(first.run("nomadd", "join-token", "--revoke", changed, *first.directories, status=1), "was changed")
    expect_in(first.run("nomadd", "join-token", "--revoke", "0" * 20, *first.directories, status=1), "typo")
    first.token("--revoke", notes[-1].split()[-1])
    refused.is_refused(token, "the token was revoked")
    expect_in(first.token("--revoke", token), notes[-1].split()[-1])

    # While a client is off, a new server takes over the tag, and the only one that it knows goes out of its reach.
    early.stop()
    second.set_up("join", joining.via(first.token("server"), entry))
    expect_in(second.file("options.hcl"), entry)
    wait("two voters", lambda: second.nomad("operator", "raft", "list-peers").count("true") == 2, 120, 1)
    moto.run_instance(second.address, "server")
    moto.call("ec2", "TerminateInstances", **{"InstanceId.1": instance})
    shell(f"ip -n {early.name} route add unreachable {first.address}")
    early.start("--config", str(early.config))
    eventually(lambda: early.nomad("node", "status", NOMAD_TOKEN=first.file("management.token").strip()))
    expect([each.name for each in (first, second, early) if moto.secret in each.log.read_text()], [])
    first.stop()
    expect_in(first.run("nomadd", "join-token", "--revoke", token, *first.directories, status=1), "may still be valid")
