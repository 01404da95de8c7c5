import Agent
import Base
import Client
import Configuration
import Reactor
import Runner
import Wire
import Workload

/// The entry point of the subprocess that the agent starts to run a program in a container.
public func runContainerRelay(arguments: ArraySlice<String>) -> Int32 { ContainerRelay.run(Array(arguments)) }

/// The entry point of the subprocess that carries one connection of `nomad port-forward`.
public func runPortRelay(arguments: ArraySlice<String>) -> Int32 { PortRelay.run(Array(arguments)) }

/// Configures the client's container engine, its bridge networks and its connection to Consul.
extension AgentShell {
  func configureEngineAndNetworks(_ settings: inout RunnerSettings) throws(TaskFailure) {
    let options = configuration.options
    try settings.docker.apply(options)
    try settings.docker.findEngine(endpoint: options["docker.endpoint"], environment: ProcessEnvironment.all)
    settings.network = configuration.groupNetworks
    settings.trustedPorts = configuration.localEndpoints
    for sentence in settings.limitations { agent.effects.log.log(.info, "client", sentence) }
  }

  func syncServicesWithConsul() {
    guard let consul else {
      return agent.effects.log.log(
        .info, "client", "not looking for Consul; after `nomadd init` or `nomadd join` that needs consul.address")
    }
    let address = configuration.client.rules.consul.addressText
    runner?.consul = ConsulAgent(consul, on: loop) { [unowned self] event in
      switch event {
      case .attributes(let attributes): agent.setAttributes(attributes, of: .consul, at: loop.moment)
      case .statuses(let id, let statuses):
        // An empty task name addresses the allocation as a whole.
        agent.handleTask(TaskID(allocation: id, task: ""), .consulStatuses(statuses), at: loop.moment)
      case .connected:
        forwardConsulDomain()
        agent.effects.log.log(.info, "client", "registering services with Consul", ["address": address])
      case .warning(let text):
        agent.effects.log.logRateLimited(
          .warn, "client", "error calling Consul", ["address": address, "error": text], at: loop.now)
      case .serviceLost(let id):
        agent.effects.log.logRateLimited(
          .warn, "client", "a service has disappeared from Consul; check that no Nomad client uses this Consul agent",
          ["address": address, "service_id": id], at: loop.now)
      case .registered: break
      }
    }
  }
}

extension AgentConfiguration {
  /// The configured Consul and Vault endpoints that are on this host. The agent sends secrets to them, or passes
  /// their DNS answers on to all tasks.
  fileprivate var localEndpoints: [PortHolder] {
    var found: [PortHolder] = []
    if client.rules.consul.isConfigured, let consul = client.rules.consul.address, let port = consul.port {
      // A Consul agent runs on every host, so a DNS name is assumed to resolve to one of this host's addresses.
      let host = consul.host == "localhost" ? IPAddress.loopback : IPAddress(consul.host) ?? .any4
      found.append(PortHolder(SocketAddress(host, port: port), name: "the agent's Consul"))
    }
    if client.rules.consul.isConfigured {
      found.append(PortHolder(consulDNSAddress, name: "the DNS server of the agent's Consul"))
    }
    if client.rules.vault.isEnabled, let vault = EndpointAddress(client.rules.vault.address), let port = vault.port,
      let host = vault.host == "localhost" ? IPAddress.loopback : IPAddress(vault.host)
    {
      found.append(PortHolder(SocketAddress(host, port: port), name: "the agent's Vault"))
    }
    return found.filter { holder in
      let host = holder.address.host
      return host.isLoopback || host.isUnspecified || HostFacts.current.interfaces.contains { $0.address == host }
    }
  }
}
