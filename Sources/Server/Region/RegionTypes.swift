import Base
import Membership
import Raft
import Wire

/// The Raft, bootstrap and gossip state that was read from disk at startup.
public struct RegionRestoredState: Sendable {
  /// Raft's state as it was read from disk.
  public var raft = RaftRestoredState()
  /// What this server has promised about the first configuration.
  public var bootstrap = BootstrapRecord()
  /// Lines of the gossip snapshot file.
  public var gossipSnapshot: [String] = []

  public init() {}
}

/// The parts of the replicated state that decide which servers vote and lead.
public struct ReplicatedRegionSettings: Hashable, Sendable {
  /// Nil until the first leader has written it.
  public var autopilot: AutopilotConfiguration?
  /// ID of the cluster, once there is one.
  public var cluster: String?
  /// The region holds data that this version does not model.
  public var hasUnsupportedData: Bool
  /// Some allocations have identities that are not stored, and issuing them needs `.signedIdentities`.
  public var hasUnsignedAllocations = false

  public init(autopilot: AutopilotConfiguration? = nil, cluster: String? = nil, hasUnsupportedData: Bool = false) {
    self.autopilot = autopilot
    self.cluster = cluster
    self.hasUnsupportedData = hasUnsupportedData
  }
}

/// Identifies a request that the I/O layer makes of its own server, for HTTP or for the client in the same process.
public struct LocalCallID: Hashable, Sendable {
  /// An opaque value that only distinguishes this identifier from others.
  public var number: UInt64
  /// The host at the other end of the HTTP connection.
  public var host: IPAddress

  public init(number: UInt64, host: IPAddress = .loopback) {
    self.number = number
    self.host = host
  }
}

/// An action or a notification for the owner of `RegionMachine`.
public enum RegionEvent: Sendable {
  /// Write the record to the disk, then call `bootstrapPersisted`.
  case persistBootstrap(BootstrapRecord)
  /// Append a line to the gossip snapshot file.
  case gossipSnapshotLine(String)
  /// Look up the configured join entry at this position, and call `joinEntryResolved`.
  case resolveJoinEntry(Int)
  /// The answer to `join`.
  case joinCommandFinished(LocalCallID, joined: Int, failures: [String])
  /// The answer to `changeKeyring`.
  case keyringCommandFinished(LocalCallID, KeyringResult)
  /// The keys have changed: store them, primary first, then call `keyringStored`.
  case keyringChanged([[UInt8]])
  /// `serversForClients` is different from before.
  case serversChanged
  /// The committed Raft configuration has changed: keep the recovery file up to date.
  case configurationCommitted(RaftConfiguration)
  /// The answer to a request passed to `handleBootstrap`.
  case bootstrapReply(BootstrapRequestToken, BootstrapReply)
  /// The text for the service manager has changed.
  case status(String)
  /// The server has left and the agent may exit. `clean` is false if its removal from Raft timed out.
  case left(clean: Bool)
  /// The agent must exit with status 1 and this message.
  case fatal(String)
}

/// A request to another server over RPC. The answer goes to `handleAnswer` with the same purpose.
public struct RegionQuery: Sendable {
  /// Why the request is made, which decides who gets the answer.
  public enum Purpose: Hashable, Sendable {
    case bootstrap(BootstrapCallID)
    case identity(IdentityClaim)
    /// Whether a leaving server is still in the Raft configuration.
    case removal
    /// Who votes in the cluster of the Nomad server with this ID.
    case voters(of: String)
    /// Whether the server whose claim to this gossip name was rejected is running.
    case claimant(of: String)
    /// The identity of the server at this address.
    case probe(SocketAddress)
  }

  /// Passed back to `handleAnswer` with the response.
  public var purpose: Purpose
  public var method: RPCMethod
  /// The other server's RPC address.
  public var address: SocketAddress
  /// The call fails if it has no answer after this long.
  public var timeout: Interval
  /// The request, encoded as MessagePack.
  public var body: [UInt8]
}

/// How a request to another server ended.
public enum PeerResponse: Hashable, Sendable {
  case reply([UInt8])
  /// The server answered with an error.
  case refused(String)
  /// No answer; the text says why.
  case none(String)
}

extension Optional where Wrapped == Instant {
  func isDue(at now: Instant) -> Bool { map { $0 <= now } ?? false }
}
