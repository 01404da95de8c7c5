import Base
import Configuration
import Crypto
import Durable
import Joining
import Wire
import Workload

/// The CA key and join state in a server's data directory, in a cluster that `nomadd init` created.
package struct ServerSecrets {
  package let directory: String
  @Shared package var configuration: AgentConfiguration

  package init(_ configuration: AgentConfiguration) throws(StartFailure) {
    guard let directory = configuration.serverDirectory else {
      throw StartFailure(sentence: "this host is not a server; run the command on one")
    }
    self.directory = directory
    self.configuration = configuration
  }

  /// The CA's key and certificate, as PEM.
  package var authorityFile: SmallFile { SmallFile(directory + "/ca-key.pem") }
  /// Records the uses of join tokens that work before the first quorum. Only the first server has this file.
  package var usesFile: SmallFile { SmallFile(directory + "/join-uses") }
  /// On every server but the first, records the uses of the join tokens that are bound to that server.
  var boundUsesFile: SmallFile { SmallFile(directory + "/join-uses-bound") }
  /// Records how this server entered its cluster, as a `ServerOrigin`.
  package var originFile: SmallFile { SmallFile(directory + "/origin") }
  /// Whether this server has been part of a quorum.
  package var hasCommitted: Bool { SmallFile.exists(ServerStorage.currentPeersFile(in: directory).path) }
  /// Whether this server's cluster has had a quorum.
  package var hasFormed: Bool { hasCommitted || origin?.hasFormed == true }

  /// Nil if the file is missing. A damaged file counts as a formed cluster, so that no second cluster is bootstrapped.
  package var origin: ServerOrigin? {
    do { return try originFile.readChecked().map { try ServerOrigin(decoding: $0.bytes) } } catch {
      return ServerOrigin(hasFormed: true)
    }
  }

  /// The cluster's CA; nil if `ca-key.pem` is missing.
  package func authority() throws(StartFailure) -> ClusterAuthority? {
    try authorityFile.decoded { text throws(CryptoError) in
      try ClusterAuthority(pem: text, region: configuration.region)
    }
  }

  /// The recorded uses of the join tokens that work before the first quorum. Nil unless this is the first server.
  package func founderUses() throws(StartFailure) -> [TokenUse]? {
    try uses(in: usesFile, removalCost: "voids the tokens that init printed")
  }

  /// The recorded uses of the join tokens that only this server accepts.
  func boundUses() throws(StartFailure) -> [TokenUse] {
    try uses(in: boundUsesFile, removalCost: "lets this server's unexpired join tokens be used again") ?? []
  }

  private func uses(in file: SmallFile, removalCost: String) throws(StartFailure) -> [TokenUse]? {
    guard let bytes = try StartFailure.reporting({ () throws(DurableError) in try file.read() }) else { return nil }
    do throws(WireError) { return try [TokenUse](decoding: bytes.bytes) } catch {
      throw StartFailure(sentence: "\(file.path) is damaged; remove it, which \(removalCost)")
    }
  }
}
