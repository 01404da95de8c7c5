import Agent
import Base
import Region

/// What the virtual name service answers for a name, and how late.
struct VirtualName {
  /// Without any, the lookup fails.
  var hosts: [IPAddress] = []
  var delay = Interval.zero
}

/// A round-robin TCP balancer for all ports.
struct VirtualBalancer {
  var backends: [VirtualAgent]
  /// Whether it leaves out the backends that do not run.
  var checksHealth: Bool
  var turn = 0
}

/// The ways from a configured entry to a host.
extension Simulation {
  /// Answers an agent's `.resolve`, after a while.
  func resolve(_ query: NameQuery, for agent: VirtualAgent) {
    let (answer, delay) = lookUp(query, for: agent)
    after(delay + random.interval(.zero, .milliseconds(3))) { [self, life = agent.life] in
      turn(agent, life: life) { $0.resolved(query, answer, at: $1) }
    }
  }

  private func lookUp(_ query: NameQuery, for agent: VirtualAgent) -> (answer: AddressLookup, delay: Interval) {
    if let found = agent.joinSource?() {
      return (AddressLookup(found.addresses, failures: found.failure.map { [$0] } ?? []), found.delay)
    }
    switch query {
    case .joinEntry(let position):
      let entries = agent.plan.server?.joinNames ?? []
      let slowest = waitsForSlowestEntry ? entries.compactMap { names[$0]?.delay }.max() ?? .zero : .zero
      guard position < entries.count else {
        return (AddressLookup(agent.plan.server?.join ?? [], names: agent.plan.server?.names ?? []), slowest)
      }
      let (answer, delay) = lookUp(entries[position], port: AgentPlan.gossipPort)
      return (answer, max(delay, slowest))
    case .join(_, let texts), .setServers(_, let texts):
      return (AddressLookup(texts.compactMap { SocketAddress($0) }), .zero)
    case .clientServer(let name):
      if names[name] != nil { return lookUp(name, port: AgentPlan.rpcPort) }
      return (AddressLookup(agent.plan.client?.names[name] ?? []), .zero)
    }
  }

  private func lookUp(_ name: String, port: UInt16) -> (answer: AddressLookup, delay: Interval) {
    let record = names[name] ?? VirtualName()
    let addresses = record.hosts.map { SocketAddress($0, port: port) }
    let failures = addresses.isEmpty ? ["\(name): no such host"] : []
    return (AddressLookup(addresses, names: [addresses], failures: failures), record.delay)
  }

  /// Where a connection to this address ends, if it is a balancer's.
  func balanced(_ address: SocketAddress) -> SocketAddress {
    guard let balancer = balancers[address.host] else { return address }
    let running = balancer.backends.filter(\.isRunning)
    let backends = balancer.checksHealth && !running.isEmpty ? running : balancer.backends
    balancers[address.host]?.turn += 1
    return SocketAddress(backends[balancer.turn % backends.count].plan.host, port: address.port)
  }
}
