import Base
import Crypto

/// One action of `nomadd init` or `nomadd join`. A command may be killed within any step, and is then repeated. A step
/// whose result is in place changes nothing; one that writes a file of the agent pauses that agent first.
public enum SetUpStep: Hashable, Sendable {
  /// Tells the operator.
  case note(String)

  // These change the draft of the configuration, which the steps that install something write.

  case useRegion(String)
  case useDatacenter(String)
  /// The range is empty if the cluster has none.
  case usePrivateNetwork(String)
  /// An empty region makes the local one authoritative.
  case replicateACLs(from: String, token: String)
  case useGossipKey([UInt8])
  /// Replaces the addresses in `retry_join`.
  case useGossipAddresses([String])
  /// Replaces the addresses in `client.servers`.
  case useServers([String])
  /// Sets `bootstrap_expect`, unless the operator does.
  case expectServers(Int)
  /// Stops the command if a file of the operator's overrides the draft.
  case checkSettings

  /// Moves all of the server's data to `set-aside`. The reason is printed after the word "because".
  case setServerAside(because: String)
  /// Moves the node's identity to `set-aside`, so that the client starts as a new node. Tasks and volumes stay.
  case setNodeAside(because: String)
  /// Removes the host's TLS key.
  case removeKey
  /// Makes a server that has no log start under a new ID.
  case forgetServerID
  /// Removes the record of how far a former log was written, which would make an empty one look damaged.
  case removeHighWaterMark
  /// Makes this the server that counts the uses of join tokens while there is no leader, or ends that.
  case countTokenUses, stopCountingTokenUses
  case saveOrigin(ServerOrigin)
  /// Saves the origin, and makes the backup's state the server's first snapshot.
  case installBackup(ServerOrigin)
  /// Makes this the primary key of the keyring file, if there is such a file.
  case updateKeyring([UInt8])
  /// Replaces the servers and cluster IDs in the client's stored state, if it has one. A nil `cluster` stays.
  case redirectClient(servers: [SocketAddress], cluster: String?, raftCluster: String, replacesSecret: Bool)
  /// Writes the configuration, the CA, and a certificate for the key, or for a new key if that is nil.
  case installServer(ClusterAuthority, key: PrivateKey?, managementSecret: String)
  /// Writes the configuration and the client's credentials.
  case installClient(key: PrivateKey, certificate: Certificate, issuer: Certificate, trusting: [Certificate])
  /// Leaves the client's key to the node that starts next.
  case releaseKey
}

extension HostState.Server {
  /// The steps that tell the server where the others are. The origin holds the addresses if `retry_join` must not.
  func steps(toFind addresses: [String], _ origin: inout ServerOrigin) -> [SetUpStep] {
    origin.servers = hasOwnJoinList ? addresses : []
    return hasOwnJoinList ? [] : [.useGossipAddresses(addresses)]
  }
}
