"""The base of the test clusters whose agents are asked over HTTP."""
from .expectations import Failure, eventually, expect


class Cluster:
    """Servers and clients, each a list of `Agent`. A subclass configures and starts the agents."""

    def __init__(self, servers=None, clients=None):
        # The lists are not copied, because some tests replace a server in the list that they have passed.
        self.servers = [] if servers is None else servers
        self.clients = [] if clients is None else clients

    @property
    def agents(self):
        return self.servers + self.clients

    @property
    def agent(self):
        """The agent that receives the requests of `ask`."""
        return self.servers[0]

    def ask(self, *arguments, **options):
        return self.agent.ask(*arguments, **options)

    def bootstrap_acls(self):
        """Returns the secret of the first management token, as soon as there is a leader."""
        return eventually(lambda: self.servers[0].ask("acl/bootstrap", {}))["SecretID"]

    def node_id(self, name):
        for node in self.ask("nodes"):
            if node["Name"] == name:
                return node["ID"]
        raise Failure(f"there is no node named {name}")

    def check_clients(self):
        """Fails unless the nodes are exactly the clients, and all are ready."""
        expect(sorted((node["Name"], node["Status"]) for node in self.ask("nodes")),
               sorted((client.name, "ready") for client in self.clients))

    def start_clients(self):
        """Returns when all clients are ready."""
        for client in self.clients:
            client.start()
        eventually(self.check_clients, 60, 0.1)

    def kill(self):
        for agent in self.agents:
            agent.kill()
