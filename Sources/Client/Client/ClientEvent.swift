import Audit
import Base
import RPC
import Wire
import Workload

/// What a client reports to its I/O layer.
public enum ClientEvent: Hashable, Sendable {
  /// A server has accepted the registration. Also sent after each later one.
  case registered
  /// The server list changed: write `ClientMachine.persisted` to disk.
  case serversChanged([SocketAddress])
  /// Another agent uses our node ID, which was created on another host, so this disk is a clone. Call `adopt` with a
  /// new identity.
  case newIdentityNeeded
  /// The identity, the node's metadata, its volumes or its finished allocations changed: write
  /// `ClientMachine.persisted` to disk.
  case persistedStateChanged
  /// No server has answered within `joinTimeMax`: exit with this message.
  case joinTimedOut(String)
  /// The servers of `setServers` have been tried. `failure` is set if none of them serves this client.
  case serversTried(failure: String?)
  /// The drain or the stopping of tasks has ended. `failure` is set if tasks may be left.
  case drained(failure: String?)
  /// Resolve these names and answer each with `handleResolved`.
  case resolve([String])
  /// There is a session with this server.
  case connectedTo(SocketAddress)
  /// The server with this RPC address asks this agent to renew its certificate there, because the CA is being replaced.
  case certificateCheckRequested(SocketAddress)
  /// A server requests this host's statistics: reply with `answer`. Only sent with `servesStatistics`.
  case statisticsRequested(RequestID)
  /// The result of a `forward`.
  case answered(ForwardID, ForwardAnswer)
  /// One of several replies to a `forward`, which goes on.
  case answeredInPart(ForwardID, [UInt8])
  /// Bytes of an `openStream`.
  case streamBytes(ForwardID, [UInt8])
  /// The end of an `openStream`, with an error message if it could not be opened.
  case streamEnded(ForwardID, String?)
  /// A caller monitors this agent's log: stream each line of at least this level with `sendFile`.
  case monitorStarted(FileReaderID, level: LogLevel, json: Bool, plain: Bool)
  case monitorEnded(FileReaderID)
  /// A token lookup has finished. Unless it failed, `caller(presenting:)` now finds the token in the cache.
  case tokenResolved(token: String, error: String?)
  /// A line for the audit log.
  indirect case audited(AuditEntry)
  case files(FileDirective)
  /// Carry this out and answer with `handleTask`.
  case task(TaskDirective)
  /// Carry this out and answer with `handleVolume`.
  indirect case volume(VolumeDirective)
  /// Carry this out and answer with `handleCSI`.
  indirect case csi(CSIDirective)
  /// Give this to `NodeHandlers`, and the outcome to `answer`.
  case order(NodeOrder)
  /// Write this record to disk before handling later events; nil removes it. `restore` reads it back.
  case storeAllocation(AllocationID, [UInt8]?)
}

/// Identifies a call that the client forwards.
public struct ForwardID: Hashable, Sendable {
  let number: UInt64
}

/// The outcome of a call that the client has forwarded to a server, or has answered itself.
public enum ForwardAnswer: Hashable, Sendable {
  /// One encoded value.
  case reply([UInt8])
  /// The server's error text, or a description of why the call failed.
  case error(String)

  /// The reply of a call that has no result.
  static var done: ForwardAnswer { .reply(WriteMeta(index: 0).packed) }

  /// A reply with the fields that `declare` names.
  static func fields(_ declare: (inout Fields) -> Void) -> ForwardAnswer {
    var bytes: [UInt8] = []
    Fields.write(into: &bytes, [], declare)
    return .reply(bytes)
  }

  static func failure(_ failure: FileFailure) -> ForwardAnswer {
    .error(RPCErrorText.coded(failure.status, failure.text))
  }
}

/// The state of a client, for `/v1/agent/self` and metrics.
public struct ClientStatistics: Hashable, Sendable {
  /// Whether a server has accepted the node's registration.
  public var isRegistered: Bool
  /// Nil before the first heartbeat.
  public var lastHeartbeat: Instant?
  /// The time to live that servers granted, shown as `heartbeat_ttl`; a default before that.
  public var heartbeatPeriod: Interval
  /// The RPC addresses of the known servers.
  public var servers: [SocketAddress]
  /// Number of nodes in the region, from the last answer.
  public var nodeCount: Int
  /// The leader's Raft address as last reported; may be empty.
  public var leaderAddress: String
  /// Why the servers reject this agent as its node; empty while they do not.
  public var refusal = ""
}
