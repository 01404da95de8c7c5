import Base
import Membership
import Raft
import Wire

/// Identity: a server is its ID, wherever it runs; a cluster is its ID, whoever is in it.
extension RegionMachine {
  /// Conflicts of identity logged in the life of a process.
  static let maximumIdentityConflicts = 64

  /// The build that this server announces: see `ServerDirectory.build`.
  public var build: String { announcement.build }

  /// Tells gossip what has changed: which cluster this server belongs to (Nomad servers ignore it), and the build that
  /// it goes by.
  mutating func announce(_ effects: inout Effects) {
    let build = configuration.rehearsal.isNomad ? self.build : directory.build(atLeast: configuration.build)
    let wanted = Announcement(cluster: facts.cluster ?? announcement.cluster, build: build)
    guard wanted != announcement else { return }
    if build != self.build {
      effects.log.log(.info, "nomad", "announcing the build of the region's Nomad servers", ["build": build])
    }
    announcement = wanted
    do throws(TagError) {
      try membership.setTags(
        ServerEntry.tags(of: configuration, cluster: wanted.cluster, build: build), at: now.instant, effects: &effects)
    } catch {
      effects.log.log(.warn, "nomad", "cannot update this server's gossip tags", ["reason": "\(error)"])
    }
  }

  /// Looks for servers whose identities contradict each other, and for servers that have moved.
  mutating func checkIdentities(_ effects: inout Effects) {
    let alive = directory.localAlive
    raft.movedServers = movedServers(alive)
    raft.members = Set(alive.map(\.address))
    var byID: [String: ServerEntry] = [:]
    for entry in alive {
      guard let other = byID.updateValue(entry, forKey: entry.id), entry.id != "unknown" else { continue }
      complain(
        "two servers have the node ID \(entry.id): \(other.gossipName) (\(other.gossipAddress)) and "
          + "\(entry.gossipName) (\(entry.gossipAddress)); was a data directory copied? Stop one, empty its data "
          + "directory and start it again. Until then neither is changed in Raft", &effects)
    }
    // Servers of our own configuration are not another cluster: after a restore they adopt its ID one after the other.
    let own = Set(raft.configuration.servers.map(\.id)).subtracting([configuration.raftID])
    let established = alive.filter { !$0.cluster.isEmpty && !own.contains($0.raftID) }
    let clusters = Set(established.map(\.cluster)).sorted()
    // A server that belongs to neither must not end up in both: it waits until one is left.
    isBetweenClusters = clusters.count > 1 && facts.cluster == nil && raft.isPristine
    guard clusters.count > 1 else { return }
    let names = clusters.map { cluster in
      "\(cluster) (\(established.filter { $0.cluster == cluster }.map(\.gossipName).joined(separator: ", ")))"
    }
    let split =
      "split brain: region \"\(configuration.name)\" has more than one established cluster: "
      + names.joined(separator: " and ")
    let remedy =
      isBetweenClusters
      ? "this server waits until only one is left: name servers of one of them only in retry_join"
      : "stop the servers of one, empty their data directories and start them again"
    complain("\(split); \(remedy)", &effects)
  }

  mutating func complain(_ text: String, _ effects: inout Effects) {
    // Names of other members are part of the text, so the number is limited.
    guard complaints.identities.count < Self.maximumIdentityConflicts, complaints.identities.insert(text).inserted
    else { return }
    effects.log.log(.error, "nomad", text)
  }

  /// Servers of the configuration that gossip shows alive at another address, except those whose ID two claim.
  private func movedServers(_ alive: [ServerEntry]) -> [String: String] {
    var moved: [String: String] = [:]
    for server in raft.configuration.servers where server.id != configuration.raftID {
      let claimants = alive.filter { $0.raftID == server.id }
      guard claimants.count == 1, let entry = claimants.first, "\(entry.address)" != server.address else { continue }
      moved[server.id] = "\(entry.address)"
    }
    return moved
  }
}
