import Base
import Raft
import Wire

/// Connects the bootstrap machine to gossip, the other servers, the disk and Raft.
extension RegionMachine {
  private var bootstrapView: BootstrapView {
    // A host that was renamed is listed twice for a while.
    var seen: Set<String> = [configuration.raftID]
    let present = directory.localAlive + directory.local.filter { $0.status == .failed || $0.status == .leaving }
    let peers = present.filter { seen.insert($0.raftID).inserted }.map { entry in
      var peer = BootstrapView.Peer(
        server: BootstrapServer(id: entry.raftID, address: "\(entry.address)"), name: entry.gossipName,
        expect: entry.expect, isAlive: entry.status == .alive, isVoter: entry.isVoter,
        bootstrapsAlone: entry.bootstrapsAlone, supportsBootstrapRPC: !entry.isNomad)
      // Only a server with `bootstrap_expect = 1` asks Nomad servers for their voters. With a higher value, bootstrap
      // is left to the Nomad servers anyway.
      let mayHaveCluster = entry.isNomad && configuration.bootstrapExpect == 1 && nomadVoters[entry.id]?.addresses != []
      peer.isEstablished = !entry.cluster.isEmpty || mayHaveCluster
      if configuration.testOverrides.plantedBug != .metClusterIsForgotten, !mixesClusters {
        peer.knownCluster = entry.cluster.isEmpty ? entry.metCluster : entry.cluster
      }
      return peer
    }
    var view = BootstrapView(
      peers: peers.sorted { $0.server < $1.server }, unreachedJoinAddresses: unreachedAddresses.count,
      isPristine: raft.isPristine,
      hasSynced: joins.loop.hasSynced(known: Set(directory.all.map(\.gossipAddress)), at: now.instant)
        && !joins.hints.isAwaited(at: now.instant))
    view.isForced = joins.isForced
    return view
  }

  /// `nomad server bootstrap`: the operator declares that no cluster runs out of sight, neither at the unreachable
  /// addresses nor the one that this server has met. Returns why that does not help, in which case nothing has changed.
  public mutating func forceBootstrap(effects: inout Effects) -> String? {
    guard !bootstrap.isFinished else { return "this server belongs to a cluster already" }
    let forced = bootstrap.forcedStatus
    guard forced == .ready else { return text(of: forced) }
    effects.log.log(.warn, "nomad", "bootstrap: an operator confirmed that no cluster runs out of this server's reach")
    joins.isForced = true
    updateBootstrapView(&effects)
    return nil
  }

  /// Gives the bootstrap machine the current view, and logs its status if that changed.
  public mutating func updateBootstrapView(_ effects: inout Effects) {
    guard !bootstrap.isFinished else { return }
    bootstrap.update(view: bootstrapView, at: now.instant, random: &effects.random)
    announce(&effects)
    let bootstrapStatus = bootstrap.bootstrapStatus
    guard bootstrapStatus != status.bootstrap else { return }
    status.bootstrap = bootstrapStatus
    status.isStale = true
    switch bootstrapStatus {
    case .conflicting(let names):
      effects.log.log(
        .error, "nomad", "peer has a conflicting expect value. All nodes should expect the same number",
        [
          "own": "\(configuration.bootstrapExpect)", "set_in": configuration.bootstrapExpectSource,
          "members": names.joined(separator: ","),
        ])
    case .metCluster: effects.log.log(.error, "nomad", "bootstrap: \(bootstrapText)", ["remedy": Self.metClusterRemedy])
    case .ready, .waitsForLeader, .tooFew, .notJoined, .tooManyOutside, .leftToPeer, .joinsCluster, .finished:
      effects.log.log(.info, "nomad", "bootstrap: \(bootstrapText)")
    }
  }

  mutating func drainBootstrap(_ effects: inout Effects) -> Bool {
    guard !bootstrap.directives.isEmpty else { return false }
    let directives = bootstrap.directives
    bootstrap.directives.removeAll(keepingCapacity: true)
    for directive in directives {
      switch directive {
      case .persist(let record):
        if record.promise?.isDecided == false { promisedAt = now.instant }
        events.append(.persistBootstrap(record))
      case .call(let id, let server, let request): sendBootstrapRequest(id, server, request, &effects)
      case .reply(let token, let reply): events.append(.bootstrapReply(token, reply))
      case .bootstrap(let servers, _): writeFirstConfiguration(servers, &effects)
      }
    }
    return true
  }

  private mutating func sendBootstrapRequest(
    _ id: BootstrapCallID, _ server: BootstrapServer, _ request: BootstrapRequest, _ effects: inout Effects
  ) {
    guard let address = SocketAddress(server.address) else {
      return bootstrap.handleNoReply(to: id, reason: "bad address", at: now.instant, random: &effects.random)
    }
    var request = request
    request.recipient = server
    var body: [UInt8] = []
    request.pack(into: &body)
    queries.append(
      RegionQuery(
        purpose: .bootstrap(id), method: .nomaddBootstrap, address: address, timeout: bootstrap.callTimeout, body: body)
    )
  }

  private mutating func writeFirstConfiguration(_ servers: [BootstrapServer], _ effects: inout Effects) {
    let addresses = servers.map(\.address).joined(separator: ",")
    effects.log.log(
      .info, "nomad", "found expected number of peers, attempting to bootstrap cluster...", ["peers": addresses])
    do throws(RaftError) {
      try raft.bootstrap(
        servers.map { RaftServer(id: $0.id, address: $0.address) },
        cluster: bootstrap.promisedCluster ?? effects.random.uuid(), at: now.instant, effects: &effects)
      // Every member may campaign. They take turns by ID, and only one that has the configuration can win.
      raft.campaign(answerTime: now.instant - (promisedAt ?? now.instant), at: now.instant, effects: &effects)
    } catch {
      effects.log.log(.error, "nomad", "failed to bootstrap cluster", ["error": error.text])
    }
  }

  mutating func handleBootstrapAnswer(_ answer: PeerResponse, to id: BootstrapCallID, _ effects: inout Effects) {
    let reason: String
    switch answer {
    case .reply(let bytes):
      do throws(WireError) {
        var reader = MessagePackReader(bytes.bytes)
        let reply = try BootstrapReply(&reader)
        return bootstrap.handle(reply: reply, to: id, at: now.instant, random: &effects.random)
      } catch {
        reason = "unreadable answer"
      }
    case .refused(let text), .none(let text): reason = text
    }
    bootstrap.handleNoReply(to: id, reason: reason, at: now.instant, random: &effects.random)
  }

  /// Another server's request of the bootstrap protocol, answered by `.bootstrapReply` with the same token.
  public mutating func handleBootstrap(
    _ body: RawSpan, from host: IPAddress?, token: BootstrapRequestToken
  ) throws(WireError) {
    var reader = MessagePackReader(body)
    let request = try BootstrapRequest(&reader)
    bootstrap.handle(
      request: request, token: token, isFromSender: host == SocketAddress(request.sender.address)?.host,
      at: now.instant)
  }

  /// The record of the last `.persistBootstrap` is durable.
  public mutating func bootstrapPersisted() { bootstrap.persisted(at: now.instant) }

  /// The Raft peers for `Status.Peers`. Before there are any: what this server has promised, so that a Nomad server
  /// does not bootstrap beside us.
  public var statusPeers: [String] {
    let servers = raft.configuration.servers
    return servers.isEmpty ? bootstrap.promisedServers.map(\.address) : servers.map(\.address)
  }

  /// Why the servers cannot reach each other at the addresses that they advertise, as a clause; nil if they may.
  var addressConflict: String? {
    // Gossip calls a server failed while another one answers at its address.
    let servers: [ServerEntry] = directory.local.filter { $0.status == .alive || $0.status == .failed }
    for server in servers {
      let twins: [ServerEntry] = servers.filter { $0.address == server.address }
      guard Set(twins.map(\.id)).count > 1 else { continue }
      let kind: String = server.address.host.isLoopback ? "loopback address" : "address"
      return "\(twins.prefix(8).map(\.gossipName).joined(separator: ", ")) advertise the same \(kind), "
        + "\(server.address.host)"
    }
    guard let local = servers.first(where: \.address.host.isLoopback),
      servers.contains(where: { !$0.address.host.isLoopback })
    else { return nil }
    return "\(local.gossipName) advertises the loopback address \(local.address.host)"
  }

  /// What the servers have answered to this server's last proposal, as a clause; nil if none has refused it.
  private var refusals: String? {
    let reasons: [String] = directory.localAlive.compactMap { server in
      bootstrap.failureReasons[server.raftID].map { "\(server.gossipName) (\($0))" }
    }
    return reasons.isEmpty ? nil : "no yes came from " + reasons.prefix(8).joined(separator: ", ")
  }

  static let metClusterRemedy: String =
    "Start the former servers. If only a minority of them is left, run 'nomadd operator raft recover' on one. If none "
    + "is, restore a backup with 'nomadd rebuild' on an empty host. To start an empty cluster on purpose, run 'nomad "
    + "server bootstrap' here."

  var bootstrapText: String { text(of: bootstrap.bootstrapStatus) }

  private func text(of status: BootstrapMachine.BootstrapStatus) -> String {
    let expect = configuration.bootstrapExpect
    switch status {
    case .ready:
      guard let reason = addressConflict ?? refusals else {
        return "all expected servers are present, agreeing on the first configuration"
      }
      return "all expected servers are present, but cannot agree: \(reason)"
    case .waitsForLeader where configuration.hasFormed:
      return "this server has no log, but its cluster has formed before; waiting to be added by a leader"
    case .waitsForLeader: return "bootstrap_expect is not set; waiting to be added by a leader"
    case .tooFew(let have, let need): return "waiting for servers: \(have) of \(need) present"
    case .notJoined where !configuration.join.hasEntries: return "waiting for an answer from the servers in Consul"
    case .notJoined: return "waiting for an answer from the servers in retry_join"
    case .joinsCluster(let name): return "\(name) belongs to a cluster already; only a leader can add this server"
    case .metCluster:
      return "the cluster \(bootstrap.metCluster) ran here, and none of its servers can be reached; not replacing it "
        + "by an empty one"
    case .conflicting(let names):
      return
        "bootstrap_expect is \(expect) here but not on \(names.joined(separator: ", ")); set the same number on all"
    case .tooManyOutside(let names, _):
      let all = names + unreachedAddresses.map(\.description)
      return "not bootstrapping, because another quorum could form elsewhere (out of reach: "
        + all.prefix(8).joined(separator: ", ") + (all.count > 8 ? " and \(all.count - 8) more)" : ")")
    case .leftToPeer(let name): return "waiting for Nomad server \(name) to write the first configuration"
    case .finished: return "the first configuration is written"
    }
  }
}
