import Agent
import Base
import Client
import Configuration
import Durable
import Reactor
import Region
import Server

/// Restarts an agent that has no cluster yet, when its join addresses turn out to lie in another of the host's networks
/// than the one it has started in. A name may resolve late, and a VPN may come up after the agent.
final class JoinNetworkWatch {
  private unowned let shell: AgentShell
  private let network: JoinNetwork
  /// The latest addresses of each entry that has been looked up.
  private var answers: [NameQuery: [IPAddress]] = [:]
  private var timer: DelayedCall?

  /// Nil if the agent's network is decided. A server's own client follows the server.
  init?(_ shell: AgentShell) {
    self.shell = shell
    network = JoinNetwork(shell.configuration)
    if let started = shell.configuration.joinNetwork, started != network.saved { save(started) }
    guard shell.configuration.leavesNetworkOpen, !network.entries.isEmpty, !hasCluster else { return nil }
    scheduleCheck()
  }

  /// Takes the answer of a lookup. Returns true if the agent restarts, so that no peer should learn its address now.
  func restarts(after query: NameQuery, _ lookup: AddressLookup) -> Bool {
    switch query {
    case .clientServer where shell.configuration.isServer, .join, .setServers: return false
    case .joinEntry, .clientServer: answers[query] = lookup.addresses.map(\.host)
    }
    return check()
  }

  func cancel() { timer.take()?.cancel() }

  private var hasCluster: Bool {
    if let client = shell.agent.client, client.status.isRegistered || !client.persisted.servers.isEmpty { return true }
    return network.hasCommitted || shell.agent.server?.region.raft.isPristine == false
  }

  /// The addresses that decide; empty while an answer is missing, so that the order of the answers does not.
  private var peers: [IPAddress] {
    let isServer: Bool = shell.configuration.isServer
    let texts: [String] = network.entries.map(\.text)
    guard answers.count >= (isServer ? texts.count : Set(texts).subtracting(literalTexts).count) else { return [] }
    let listed: [IPAddress] = (network.literalPeers + answers.values.joined()).filter { !$0.isLoopback }
    guard listed.isEmpty, let region = shell.agent.server?.region else { return listed }
    // /etc/hosts often gives a host's own name a loopback address. The servers that have joined this one tell more.
    let own: String = region.configuration.gossipName
    return region.directory.localAlive.filter { $0.gossipName != own }.map(\.address.host)
  }

  private var literalTexts: [String] {
    network.entries.compactMap { if case .endpoint(.address) = $0 { $0.text } else { nil } }
  }

  private func scheduleCheck() {
    timer = DelayedCall(on: shell.loop, after: .seconds(1)) { [weak self] in
      guard let self, !check(), timer != nil else { return }
      scheduleCheck()
    }
  }

  private func check() -> Bool {
    guard timer != nil else { return false }
    guard !hasCluster else {
      cancel()
      return false
    }
    let host: HostFacts = .current
    let configuration: AgentConfiguration = shell.configuration
    guard case .address(let own) = configuration.isServer ? configuration.advertise.serf : configuration.advertise.http,
      let wanted = configuration.address(toReach: peers, on: host), let preference = host.preference(for: wanted),
      let address = host.address(preferring: preference), address != own.host
    else { return false }
    cancel()
    guard save(preference) else { return false }
    shell.agent.effects.log.log(
      .info, "agent", "starting again with the address from which the join addresses are reached",
      ["address": "\(address)"])
    shell.exitStatus = shell.exitStatus ?? AgentStart.reexecStatus
    return true
  }

  @discardableResult
  private func save(_ preference: String) -> Bool {
    do { return try network.save(preference) } catch {
      shell.agent.effects.log.log(
        .warn, "agent", "cannot save the cluster's network; set prefer_network", ["error": "\(error)"])
      return false
    }
  }
}
