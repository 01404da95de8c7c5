"""What the recorded calls find on the server: played nodes, jobs, other objects, and a token for each column."""
import itertools
import json
import re
import time
import uuid

from harness import rpc, wait

SETTINGS = """
server {
  enabled = true
  bootstrap_expect = 1
  oidc_issuer = "https://nomad.example"
  min_heartbeat_ttl = "1h"
}
acl {
  enabled = true
  token_min_expiration_ttl = "1s"
}
advertise {
  http = "127.0.0.1"
  rpc = "127.0.0.1"
  serf = "127.0.0.1"
}
"""

CLIENT = """
client {
  enabled = true
  servers = ["127.0.0.1:4647"]
}
acl { enabled = true }
"""

COLUMNS = {
    "nothing": "", "submit-job": 'namespace "default" { capabilities = ["submit-job"] }',
    "other-write": 'namespace "auth-other" { policy = "write" }', "plugin-read": 'plugin { policy = "read" }',
    **{f"ns-{level}": f'namespace "default" {{ policy = "{level}" }}' for level in ("read", "write", "scale")},
    **{f"pool-{level}": f'node_pool "*" {{ policy = "{level}" }}' for level in ("read", "write")},
    **{f"{area}-{level}": f'{area} {{ policy = "{level}" }}'
       for area in ("node", "agent", "operator") for level in ("read", "write")},
}


def rules(capability):
    """The policy that has nothing but one capability, named as in the column `single`."""
    block, _, name = capability.rpartition(":")
    listed = f'capabilities = ["{name}"]'
    return {
        "": f'namespace "default" {{ {listed} }}', "pool": f'node_pool "*" {{ {listed} }}',
        "var": f'namespace "default" {{ variables {{ path "*" {{ {listed} }} }} }}',
        "operator": f"operator {{ {listed} }}" if "-" in name else f'operator {{ policy = "{name}" }}',
    }.get(block, f'{block} {{ policy = "{name}" }}')


class World:
    def __init__(self, agent, capabilities, context=None):
        """`context` has the certificate of the played nodes, if the server demands one."""
        self.agent, self.context, self.numbers, self.fresh, self.records = agent, context, itertools.count(), {}, {}
        agent.token = agent.ask("acl/bootstrap", method="PUT")["SecretID"]
        self.tokens = {"none": "", "unknown": str(uuid.uuid4()), "garbled": "nonsense", "management": agent.token}
        for name, text in (COLUMNS | {f"single {each}": rules(each) for each in capabilities}).items():
            self.tokens[name] = self.token(self.policy(text, "auth-" + re.sub(r"\W", "-", name)))["SecretID"]
        self.tokens["expired"] = self.put("acl/token", Type="management", ExpirationTTL="1s")["SecretID"]
        expiry = time.monotonic() + 1.1
        self.things = {"pool": self.pool("auth-pool"), "namespace": self.namespace("auth-other"), "var": self.var()}
        for name, pool in (("node", "default"), ("peer", "default"), ("stranger", "auth-pool")):
            self.things[name], self.tokens[name], self.tokens[f"{name}-jwt"] = self.register(pool)
        self.add_jobs()
        self.things |= {"policy": "auth-ns-read", "accessor": self.token()["AccessorID"], "role": self.role()}
        self.things["key"] = agent.ask("operator/keyring/keys")[0]["KeyID"]
        self.rule()
        time.sleep(max(0, expiry - time.monotonic()))

    def add_jobs(self):
        job = self.job(count=1)
        allocation = self.allocation(job)
        self.things |= {
            "job": job, "alloc": allocation["ID"], "eval": allocation["EvalID"], "scaled": self.job(),
            "deployment": self.agent.ask(f"job/{job}/deployment")["ID"],
            "periodic": self.job(Type="batch", Periodic={"Spec": "0 0 1 1 *", "SpecType": "cron"}),
            "parameterized": self.job(Type="batch", ParameterizedJob={"Payload": "optional"}),
        }
        self.things["scaling"] = self.agent.ask("scaling/policies")[0]["ID"]
        report = {"ID": allocation["ID"], "NodeID": self.things["node"], "ClientStatus": "running"}
        self.as_node("Node.UpdateAlloc", Alloc=[report])
        whole = self.as_node("Alloc.GetAllocs", AllocIDs=[allocation["ID"]])["Allocs"][0]
        self.tokens["workload"] = whole["SignedIdentities"]["t"]
        self.service()

    def fill(self, text):
        """Replaces `<x>` by what exists, and `<+x>` by a thing that lasts until `use_up`."""
        def replace(match):
            name = match[2]
            if name.endswith("-spec"):
                return json.dumps(self.specification(self.things["scaled"] if name == "own-spec" else self.name()))
            if match[1] and name not in self.fresh:
                self.fresh[name] = self.make(name)
            return (self.fresh if match[1] else self.things)[name]

        return re.sub(r"<(\+?)([a-z-]+)>", replace, text)

    def use_up(self):
        self.fresh = {}

    def make(self, kind):
        if kind == "deployment":
            job = self.job(count=1)
            return wait("a deployment", lambda: self.agent.ask(f"job/{job}/deployment"), pause=0.01)["ID"]
        others = {
            "alloc": lambda: self.allocation(self.job(count=1))["ID"], "node": lambda: self.register("default")[0],
            "token": lambda: self.token()["AccessorID"],
        }
        return others.get(kind, getattr(self, kind, None))()

    def put(self, path, **body):
        return self.agent.ask(path, body, "PUT")

    def as_node(self, method, **fields):
        return rpc.call(self.agent.address, method, self.tokens["node"], self.context, **fields)

    def name(self):
        return f"auth-x{next(self.numbers)}"

    def named(self, path, name=None, **fields):
        name = name or self.name()
        self.put(f"{path}/{name}", Name=name, **fields)
        return name

    def policy(self, text="", name=None):
        return self.named("acl/policy", name, Rules=text)

    def pool(self, name=None):
        return self.named("node/pool", name)

    def namespace(self, name=None):
        return self.named("namespace", name)

    def var(self):
        return self.named("var", Items={"a": "b"})

    def token(self, policy="auth-nothing"):
        return self.put("acl/token", Name="auth", Type="client", Policies=[policy])

    def role(self):
        return self.put("acl/role", Name=self.name(), Policies=[{"Name": "auth-nothing"}])["ID"]

    def method(self):
        return self.put("acl/auth-method", Name=self.name(), Type="JWT", TokenLocality="local", MaxTokenTTL="1h",
                        Config={"JWKSURL": "http://127.0.0.1:1/"})["Name"]

    def rule(self):
        return self.put("acl/binding-rule", AuthMethod=self.method(), BindType="policy", BindName="auth-nothing")["ID"]

    def service(self):
        service = {
            "ID": self.name(), "ServiceName": "auth-web", "Namespace": "default", "NodeID": self.things["node"],
            "Datacenter": "dc1", "JobID": self.things["job"], "AllocID": self.things["alloc"], "Address": "10.0.0.1",
            "Port": 80,
        }
        self.as_node("ServiceRegistration.Upsert", Services=[service])
        return service["ID"]

    def specification(self, name, count=0, **fields):
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Identity": {"Env": True}}
        group = {"Name": "g", "Count": count, "Tasks": [task], "Scaling": {"Min": 0, "Max": 5}}
        bound = {"LTarget": "${node.unique.id}", "Operand": "=", "RTarget": self.things["node"]}
        return {"ID": name, "Datacenters": ["*"], "Constraints": [bound], "TaskGroups": [group]} | fields

    def job(self, **fields):
        name = self.name()
        self.put("jobs", Job=self.specification(name, **fields))
        return name

    def allocation(self, job):
        return wait("an allocation", lambda: self.agent.ask(f"job/{job}/allocations"), pause=0.01)[0]

    def record(self, pool):
        node, secret = str(uuid.uuid4()), str(uuid.uuid4())
        cores = [{"ID": 0, "BaseSpeed": 100000, "MaxSpeed": 100000, "Grade": True}]
        return {
            "ID": node, "SecretID": secret, "Name": self.name(), "Datacenter": "dc1", "NodePool": pool,
            "Status": "initializing", "HTTPAddr": "127.0.0.1:1",
            "Attributes": {"kernel.name": "linux", "driver.raw_exec": "1", "nomad.version": "1.11.3"},
            "Drivers": {"raw_exec": {"Detected": True, "Healthy": True}},
            "NodeResources": {
                "Cpu": {"CpuShares": 100000}, "Processors": {"Topology": {"Nodes": [0], "Cores": cores}},
                "Memory": {"MemoryMB": 100000}, "Disk": {"DiskMB": 1000000},
                "Networks": [{"Mode": "host", "Device": "lo", "IP": "127.0.0.1", "CIDR": "127.0.0.1/32"}],
            },
        }

    def register(self, pool):
        """Plays a node that keeps no connection. Returns its ID, its secret and its signed identity."""
        record = self.record(pool)
        node, secret = record["ID"], record["SecretID"]
        self.records[node] = record
        identity = rpc.call(self.agent.address, "Node.Register", "", self.context, Node=record).get("SignedIdentity")
        rpc.call(self.agent.address, "Node.UpdateStatus", secret, self.context, NodeID=node, Status="ready")
        return node, secret, identity
