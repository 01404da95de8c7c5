import Base
import Client
import Configuration
import Diagnostics
import Wire
import Workload

/// Keeps the node's name and addresses current when interfaces appear late, or leases, tunnels and host names change.
extension AgentShell {
  func checkHost() {
    guard var node = agent.client?.configuration.node else { return }
    var present = HostFacts.current
    // Ignore link-local addresses, which come and go with the interfaces of containers.
    present.interfaces.removeAll { !HostDescription.isNotLinkLocal($0.address) }
    guard present.hostName != lastHostFacts?.hostName || present.interfaces != lastHostFacts?.interfaces else { return }
    lastHostFacts = present
    // Discard the warnings about the configuration; they were logged at startup.
    var quiet = Effects(seed: 0)
    let host = HostFacts.forClient(in: configuration.clientDirectory, &quiet)
    let formerName = node.attributes.first { $0.name == "unique.hostname" }?.value
    guard var advertised = SocketAddress(node.httpAddress) else { return }
    let isRenamed = formerName != host.hostName && node.name == formerName
    // Only rereading the configuration shows whether the name and the address are derived from the host, and how.
    if isRenamed || configuration.isOutdated(advertised.host, on: host), case .run(let fresh, _) = reread() {
      if isRenamed, fresh.name == host.hostName { node.name = fresh.name }
      if case .address(let address) = fresh.advertise.http, !address.host.isLoopback, fresh.bind == configuration.bind {
        advertised = address
      }
    }
    let former = node.network
    node.network = HostDescription.network(of: advertised.host, among: host.interfaces)
    do throws(StartFailure) { try configuration.applyNetworks(to: &node, on: host, &quiet) } catch {
      return agent.effects.log.log(.warn, "client", "cannot describe the network", ["error": error.sentence])
    }
    node.network?.groupModes = former?.groupModes ?? configuration.groupNetworks.modes
    // A link that is down usually comes back with the same addresses, and running tasks have ports on them.
    if node.network?.addresses.isEmpty ?? true { node.network = former }
    node.httpAddress = "\(advertised)"
    node.setAttribute("unique.hostname", host.hostName)
    node.setAttribute("nomad.advertise.address", node.httpAddress)
    node.setAttribute("unique.advertise.address", node.httpAddress)
    if let address = node.network?.addresses.first { node.setAttribute("unique.network.ip-address", "\(address)") }
    agent.setHost(node, at: loop.moment)
    networkLink?.describeNode()
  }

  /// Tells the servers which addresses of allocations the host has lost, so that they replace those allocations.
  func reportLostAddresses() {
    guard let used = agent.client?.portAddresses, let host = lastHostFacts else { return }
    // The host's facts leave out a bridge that has no port yet.
    let present = host.interfaces.map(\.address) + (agent.client?.configuration.node.network?.addresses ?? [])
    guard lostAddresses.update(missing: used.subtracting(present), at: loop.now) else { return }
    let text = lostAddresses.text
    if !text.isEmpty {
      agent.effects.log.log(.warn, "client", "allocations have ports on addresses that are gone", ["addresses": text])
    }
    agent.setAttributes(
      text.isEmpty ? [] : [NodeAttribute(LostAddresses.attribute, text)], of: .addresses, at: loop.moment)
  }
}

extension NodeDescription {
  fileprivate mutating func setAttribute(_ name: String, _ value: String) {
    guard let position = attributes.firstIndex(where: { $0.name == name }) else {
      return attributes.append(NodeAttribute(name, value))
    }
    attributes[position].value = value
  }
}
