import Base
import Configuration
import Crypto
import Durable
import Joining

/// Prevents a server from starting if its disk was cloned from a server that is still running.
///
/// Gossip cannot tell such a copy from a server that has just moved, and the copy of a single server has nobody to
/// gossip with: it would lead a cluster of its own, and run the original's allocations a second time.
extension ServerSecrets {
  /// Holds the address at which the original server responded, and blocks the copy even while the original is down.
  package var cloneMarkerFile: SmallFile { SmallFile(directory + "/copy-of") }
  /// Holds the former address of a cluster's only server, which is watched in case an original server reappears there.
  package var formerAddressFile: SmallFile { SmallFile(directory + "/moved-from") }

  /// Throws if a server with the same ID responds at this server's former address, or did so at an earlier start. The
  /// probe takes up to five seconds, and runs only in a secure cluster after the address has changed.
  static func requireNotCloned(_ given: AgentConfiguration) throws(StartFailure) {
    guard given.isServer, let data = given.dataDirectory, !DataDirectory.isInUse(data) else { return }
    let secrets = try ServerSecrets(given)
    do {
      guard let original = try secrets.markIfCloned(given) else { return }
      throw StartFailure(
        sentence: "\(secrets.directory) is a copy of the server at \(original), and would run the same jobs a second "
          + "time. Run `nomadd join` with a token to make this host a server of its own. If it is to replace the "
          + "original, switch that off and remove \(secrets.cloneMarkerFile.path)")
    } catch {
      throw StartFailure(sentence: "\(error)")
    }
  }

  /// Returns the original's address if this server is a copy.
  func markIfCloned(_ given: AgentConfiguration) throws -> String? {
    if !SmallFile.exists(cloneMarkerFile.path), let original = try runningOriginal(given) {
      try cloneMarkerFile.replace(Array("\(original)".utf8))
    }
    return try cloneMarkerFile.text()
  }

  /// A watch on this server's former address, in case this host is a clone and the original reappears there. Nil unless
  /// the address changed while this was the cluster's only server.
  func makeDuplicateWatch(_ given: AgentConfiguration, key: PrivateKey, at now: Instant) throws(StartFailure)
    -> DuplicateNodeWatch?
  {
    let bytes = try StartFailure.reporting { () throws(DurableError) in try formerAddressFile.read() }
    guard let bytes, let former = SocketAddress(String(decoding: bytes, as: UTF8.self)),
      let identity = try given.serverIdentity(), identity.address != "\(former)"
    else { return nil }
    // A server that has changed to another address of its host would meet itself at the former one.
    if HostFacts.current.has(former.host), try ResolvedAddresses(given).bindRPC.host.isUnspecified { return nil }
    return DuplicateNodeWatch(at: former, serverID: identity.id, name: given.name, key: key, since: now)
  }

  /// This server's former address, if a server with the same ID responds there. Throws if this is the cluster's only
  /// server and the peer at that address cannot be identified.
  private func runningOriginal(_ given: AgentConfiguration) throws -> SocketAddress? {
    // Damage to these files is reported or repaired later during startup.
    let file = ServerStorage.currentPeersFile(in: directory)
    guard let authority = try? authority(), let bytes = try? file.read(),
      let peers = try? RecoveryPeers.parse(bytes, path: file.path), let identity = try given.serverIdentity(),
      let listed = peers.first(where: { $0.id == identity.id }), listed.address != identity.address,
      let former = SocketAddress(listed.address)
    else { return nil }
    if peers.count == 1 { try formerAddressFile.replace(Array("\(former)".utf8)) }
    let queries = JoinQueries(servers: [former], given: given)
    let dialer = try queries.sendRequest(authority.ownCredential(), key: .generate(), retryTimeout: .zero)
    if case .success(let grant) = dialer.outcome { return grant.details.serverID == identity.id ? former : nil }
    guard case .failure(let failure) = dialer.outcome, peers.count == 1,
      dialer.hasSentRequest || dialer.hasMetUntrustedPeer
    else { return nil }
    throw StartFailure(
      sentence: "\(directory) may be a copy of the server that runs at its former address \(former), and would run the "
        + "same jobs a second time. If it is, compare the clocks, and run `nomadd join` with a token to make this "
        + "host a server of its own. If another cluster has that address now, remove \(file.path)\n\(failure)")
  }
}
