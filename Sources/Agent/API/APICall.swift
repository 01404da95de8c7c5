import Base
import HTTP

/// What a request asks of the agent. Most calls are one RPC with Nomad's name; the agent answers the others itself,
/// without a leader.
public enum APICall: Hashable, Sendable {
  /// Execute here or forward to the leader or another region, then answer with `.reply`.
  case rpc(APIRPC)
  /// `.agentSelf`
  case agentSelf
  /// `.members`, or `.reply` with the body of a `Status.Members` answer. Server agents only.
  case members
  /// Gossip join; `.join`. Addresses without a port use the local gossip port.
  case join([String])
  /// `.done` once the broadcast is sent. Unknown names succeed.
  case forceLeave(node: String, prune: Bool)
  /// nomadd only: form the first quorum without the servers that do not answer; `.done`, or why that cannot help.
  case bootstrap
  /// nomadd only: detach this region from another one, or allow it again; `.done` once the event is sent.
  case detach(region: String, undo: Bool)
  /// nomadd only: leave the cluster gracefully and stop; `.done`, sent before the agent exits. Unless forced, a server
  /// refuses with 409 when the others would lose their quorum.
  case leave(isForced: Bool)
  /// Re-read the configuration files, like SIGHUP; `.done`.
  case reload
  /// The client's server list; `.servers`.
  case servers
  /// Ping the addresses (default port 4647) and keep those that answer; `.done`, or a failure with status 400.
  case setServers([String])
  /// `.health`; a check that was not requested stays `nil`.
  case health(APIHealthQuery)
  /// `.keyring`, or a failure such as `1/1 nodes reported failure`.
  case keyring(APIKeyring)
  /// nomadd only: why there is or is not a leader, from local knowledge; `.json`.
  case quorumReport
  /// `.json`, or `.text` for Prometheus.
  case metrics(prometheus: Bool)
  /// A description of this agent's machine; `.reply` with a `HostData`.
  case host
  /// Resource statistics of a client node; an empty ID means this agent's own client. `.reply` with a
  /// `ClientStats.Stats` answer, or failure 404. `rpc` gets them from the servers.
  case clientStats(nodeID: String, rpc: APIRPC)
  /// Parse a job file off the event loop, since a hostile one may take seconds: `.parsedJob`, or a failure with status
  /// 400 and `Failed to parse job: ` before the parser's text.
  case parseJob(APIJobFile)
  /// A streaming RPC to the client that runs an allocation. Its payloads are the body of the response, one after the
  /// other, until the stream ends or the peer disconnects. An error before the first payload is a `.failure`.
  case fileStream(APIFileStream)
  /// Stream log lines until the peer disconnects.
  case monitor(APIMonitor)
  /// Stream events until the peer disconnects.
  case eventStream(APIEventStream)
  /// `.snapshot`
  case snapshotSave(region: String, allowStale: Bool, token: String)
  /// Restore this archive; `.done`.
  case snapshotRestore([UInt8], region: String, token: String)
}

/// One remote procedure call.
public struct APIRPC: Hashable, Sendable {
  /// `Service.Method`
  public var method: String
  /// The complete MessagePack request, with region, namespace, token and, for reads, the query options.
  public var body: [UInt8]
  /// The region that executes it; never empty.
  public var region: String
  /// A read that any server may answer.
  public var allowStale: Bool

  public init(method: String, body: [UInt8], region: String, allowStale: Bool) {
    self.method = method
    self.body = body
    self.region = region
    self.allowStale = allowStale
  }
}

/// `POST /v1/jobs/parse`: an untrusted job file, so its functions may not read files.
public struct APIJobFile: Hashable, Sendable {
  public var source: [UInt8]
  /// The text of a variable file; empty for none. It may set variables that the job file does not declare.
  public var variables: [UInt8]

  public init(source: [UInt8], variables: [UInt8] = []) {
    self.source = source
    self.variables = variables
  }
}

/// Files and logs of an allocation, below `/v1/client/fs/`.
public struct APIFileStream: Hashable, Sendable {
  /// `FileSystem.Logs` or `FileSystem.Stream`, with the complete request.
  public var rpc: APIRPC
  /// The payloads are text, not frames.
  public var isPlain: Bool
  /// A failure is a body with status 200: `cat` and `readat` send that status before they open the file.
  public var hidesFailures: Bool

  public init(rpc: APIRPC, isPlain: Bool, hidesFailures: Bool) {
    self.rpc = rpc
    self.isPlain = isPlain
    self.hidesFailures = hidesFailures
  }
}

/// The checks that `GET /v1/agent/health` asks for.
public struct APIHealthQuery: Hashable, Sendable {
  public var server: Bool
  public var client: Bool
  /// The region that the server check wants a leader for.
  public var region: String
  /// Do not wait for a leader: the message is then `no leader` instead of `No cluster leader`.
  public var allowStale: Bool
}

/// A gossip keyring operation; keys are the decoded bytes.
public enum APIKeyring: Hashable, Sendable {
  case list
  case install([UInt8])
  case use([UInt8])
  case remove([UInt8])
}

/// `GET /v1/agent/monitor`
public struct APIMonitor: Hashable, Sendable {
  public var level: LogLevel
  /// Lines are JSON objects.
  public var isJSON: Bool
  /// Raw lines instead of `{"Data":...,"FileEvent":"log"}` frames.
  public var isPlain: Bool
  public var nodeID: String
  public var serverID: String

  /// With both targets empty, the agent that received the request streams its own log.
  public init(level: LogLevel, isJSON: Bool, isPlain: Bool, nodeID: String = "", serverID: String = "") {
    self.level = level
    self.isJSON = isJSON
    self.isPlain = isPlain
    self.nodeID = nodeID
    self.serverID = serverID
  }
}

/// `GET /v1/event/stream`
public struct APIEventStream: Hashable, Sendable {
  public struct Topic: Hashable, Sendable {
    public var name: String
    /// `*` for all.
    public var key: String
  }

  public var topics: [Topic]
  public var index: UInt64
  public var namespace: String
  public var region: String
  public var token: String
}
