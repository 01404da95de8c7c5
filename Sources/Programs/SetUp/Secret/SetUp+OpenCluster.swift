import Configuration
import Daemon
import Durable
import Flags

/// The private network closes each port of a task that no job publishes. So it is turned on only for a new cluster, or
/// by the operator, and never as a side effect of securing a cluster.
extension SetUp {
  /// Keeps the private network off if this server's cluster has run without TLS, and nobody has asked for one.
  mutating func keepPortsOfOpenCluster() throws {
    let given: AgentConfiguration = try configuration()
    let secrets = try ServerSecrets(given)
    guard !isComplete, given.privateRange == nil, !flags.isGiven("private-network"), secrets.hasCommitted,
      !SmallFile.exists(secrets.authorityFile.path)
    else { return }
    try usePrivateNetwork("")
    printNote("This cluster has run without the private network, so that stays off, and no port of a task closes.")
  }

  /// Replaces a guessed range by the one that the leader has named, unless the operator has set one since.
  mutating func adoptRegionNetwork(_ range: String) throws {
    if try configuration(without: ["private_network"]).privateRange == nil {
      try usePrivateNetwork(range)
      try saveOptions()
    }
    try update(ServerSecrets(configuration()).regionNetworkFile.path, to: [], mode: 0o600, .agent)
  }
}
