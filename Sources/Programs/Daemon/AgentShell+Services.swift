import Agent
import Base
import Client
import Configuration
import Reactor
import Runner
import Wire
import Workload

/// The agent starts itself with this command to run a program in a container.
public func runContainerRelay(arguments: ArraySlice<String>) -> Int32 { ContainerRelay.run(Array(arguments)) }

/// How the client's tasks are connected and found: bridge networks, Consul and DNS.
extension AgentShell {
  func configureEngineAndNetworks(_ settings: inout RunnerSettings) throws(TaskFailure) {
    let options = configuration.options
    try settings.docker.apply(options)
    try settings.docker.findEngine(endpoint: options["docker.endpoint"], environment: ProcessEnvironment.all)
    settings.network = configuration.groupNetworks
    settings.trustedPorts = configuration.localNeighbours
    for sentence in settings.limitations { agent.effects.log.log(.info, "client", sentence) }
  }

  /// `host` is where the HTTP API listens.
  func publishServices(at host: IPAddress) throws(StartFailure) {
    guard let nodeID = agent.client?.persisted.nodeID else { return }
    runner?.watchFailures { [unowned self] in agent.effects.log.log(.warn, "client", $0) }
    if ProcessEnvironment.all["CONSUL_HTTP_SSL"]?.isOptionOn == true {
      agent.effects.log.log(
        .warn, "client", "services are not registered with Consul: CONSUL_HTTP_SSL asks for TLS, which nomadd lacks")
    } else if !configuration.callsConsul {
      agent.effects.log.log(.info, "client", "not looking for Consul; with ACLs or TLS that needs consul.address")
    } else if let address = configuration.consul.address {
      let given = configuration.consul.token
      let token = given.isEmpty ? ProcessEnvironment.all["CONSUL_HTTP_TOKEN"] : given
      runner?.consul = ConsulAgent(at: address, token: token ?? "", nodeID: nodeID, on: loop) { [unowned self] in
        agent.effects.log.log(.info, "client", "registering services with Consul", ["address": "\(address)"])
        agent.setAttributes($0, of: .consul, at: loop.moment)
      } warn: { [unowned self] in
        agent.effects.log.logSparingly(.warn, "client", "error calling Consul", ["error": $0], at: loop.now)
      }
    }
    names = NameServer(on: loop) { [unowned self] service, namespace in
      // With ACLs, a node's signed identity may read the catalogue.
      let token = agent.client?.ownToken ?? ""
      let body = DNSQuery.request(for: service, namespace: namespace, region: configuration.region, token: token)
      return agent.call(.serviceRegistrationGetService, body, at: loop.moment)
    }
    // A query has no token, so with ACLs other machines get the catalogue only if the operator says so.
    let staysLocal = host.isUnspecified || (configuration.acl.isEnabled && !host.isLoopback)
    let usual = SocketAddress(staysLocal ? .loopback : host, port: AgentConfiguration.defaultDNSPort)
    for address in configuration.dnsAddresses ?? [usual] {
      do throws(LoopError) { try names?.listen(at: address) } catch {
        guard configuration.dnsAddresses == nil else { throw StartFailure(sentence: "dns_addresses: \(error)") }
        // Several clients may share a machine, and their files were written for an agent without this port.
        agent.effects.log.log(.info, "client", "not answering DNS queries", ["reason": "\(error)"])
      }
    }
  }
}

extension AgentConfiguration {
  fileprivate var callsConsul: Bool { consul.isCalled || ProcessEnvironment.all["CONSUL_HTTP_TOKEN"]?.isEmpty == false }

  /// The Consul and the Vault on this machine that the operator has named. The agent sends them secrets.
  fileprivate var localNeighbours: [PortHolder] {
    var found: [PortHolder] = []
    if consul.isNamed, let address = consul.address { found.append(PortHolder(address, name: "the agent's Consul")) }
    if client.rules.vault.isEnabled, let vault = VaultAddress(client.rules.vault.address), let port = vault.port,
      let host = vault.host == "localhost" ? IPAddress.loopback : IPAddress(vault.host)
    {
      found.append(PortHolder(SocketAddress(host, port: port), name: "the agent's Vault"))
    }
    return found.filter { holder in
      holder.address.host.isLoopback || HostFacts.current.interfaces.contains { $0.address == holder.address.host }
    }
  }
}
