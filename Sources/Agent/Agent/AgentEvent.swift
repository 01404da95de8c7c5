import Base
import Client
import Crypto
import Joining
import RPC
import Raft
import Region
import Server
import State
import Wire
import Workload

/// Work that the agent asks of its I/O layer, other than networking, logging and Raft storage. The cases' comments name
/// the `AgentMachine` method through which the I/O layer reports the result.
public indirect enum AgentEvent: Sendable {
  // MARK: Files

  /// Store this server's progress in forming the first quorum. Call `bootstrapPersisted` for each event, in order.
  case persistBootstrap(BootstrapRecord)
  /// Append these lines to the gossip snapshot file. No completion is reported, because the snapshot only speeds up a
  /// restart. When the file has grown, it is replaced by `gossipSnapshot`.
  case appendGossip([String])
  /// Store the gossip keys, then call `keyringStored`.
  case storeKeyring([[UInt8]])
  /// Store and start using this agent's new certificate and the CAs to trust, then call `certificateStored`.
  case storeCertificate(CertificateUpdate)
  /// Store all uses of join tokens that the first server has counted, then call `tokenUsesStored`.
  case storeTokenUses([TokenUse], for: ConnectionID)
  case storeClient(ClientPersistedState)
  /// Store the position of the last applied Raft entry before sending any pending network output. After a restart it is
  /// passed back in `RaftRestoredState`. Needs no answer.
  case storeCommitMark(CommitMark)
  /// Store the record before handling later events; nil deletes it. It is restored through `ClientMachine.restore`.
  case storeAllocation(AllocationID, [UInt8]?)
  /// Update the recovery file with this Raft configuration.
  case configurationCommitted(RaftConfiguration)

  // MARK: Work for another thread

  /// Run the work on another thread, then call `finished` with its outcome.
  case work(LongWork)

  // MARK: Tasks

  /// Act on a task, and report through `handleTask`.
  case task(TaskDirective)
  /// Access an allocation's files, and report through `answerFiles`, `sendFile` and `endFile`.
  case files(FileDirective)
  /// Act on a dynamic host volume, then call `handleVolume`.
  case volume(VolumeDirective)
  /// Carry this out and answer with `handleCSI`.
  case csi(CSIDirective)
  /// Give a server's call to `NodeHandlers`, then call `answerOrder`.
  case order(NodeOrder)

  // MARK: Name resolution and the host

  /// Resolve server names or join entries to addresses, then call `resolved` with the same query.
  case resolve(NameQuery)
  /// Perform the lookup, then call `lookedUp` with the same lookup and its result.
  case lookUp(Lookup)
  /// Send the request to the local Consul agent, then call `handleConsul`.
  case callConsul(ConsulCall)
  /// Measure the host's resource usage, then call `answerStatistics`.
  case statisticsWanted(StatisticsQuery)
  /// Measure the process, the host and the tasks, then call `answerMetrics`.
  case metricsWanted(MetricsQuery)
  /// Generate a random node ID and secret for the client, then call `adopt`.
  case newIdentityNeeded
  /// Read the configuration files again, then call `reloaded`.
  case reload(LocalCallID)

  /// The result of an RPC started with `AgentMachine.call`.
  case answered(LocalCallID, Result<[UInt8], RPCErrorMessage>)
  /// A chunk of a pushed image is for this agent's own client. Answer with `answerUpload`.
  case uploaded(LocalCallID, ImageRequest)
  /// One of several replies to such an RPC, which goes on.
  case answeredInPart(LocalCallID, [UInt8])

  // MARK: Lifecycle

  /// The agent has become ready, or its status text has changed.
  case status(String)
  /// Shutdown has begun.
  case stopping(String)
  /// Record that the server has left for good, and then call `departureStored`.
  case storeDeparture
  /// Exit with this status once output is flushed, printing the message if there is one.
  case end(status: Int32, words: String?)
}

/// The origin of an address lookup.
public enum NameQuery: Hashable, Sendable {
  /// The entry at this position of the server's `start_join` or `retry_join`.
  case joinEntry(Int)
  /// `nomad server join` with these arguments.
  case join(LocalCallID, [String])
  /// One of the client's servers.
  case clientServer(String)
  /// `nomad node config -update-servers` with these arguments.
  case setServers(LocalCallID, [String])

  /// Whether addresses are of use before the whole lookup has ended.
  public var takesPartialAnswers: Bool {
    switch self {
    case .joinEntry, .clientServer: true
    case .join, .setServers: false
    }
  }
}

/// The origin of a host statistics request.
public struct StatisticsQuery: Hashable, Sendable {
  enum Requester: Hashable, Sendable {
    case server(RequestID)
    case http(LocalCallID)
  }

  let requester: Requester
}
