import Base
import HTTP
import Wire

/// The operation that an HTTP request asks of the agent. Most calls are one Nomad RPC; the agent handles the others
/// locally, without a leader. The cases' comments name the `APIAnswer` that completes each call.
public enum APICall: Hashable, Sendable {
  /// Execute here or forward to the leader or another region, then answer with `.reply`.
  case rpc(APIRPC)
  /// An RPC about this agent's own node, which the local client answers without a server.
  case ownClient(APIRPC)
  /// A streaming RPC, forwarded like `.rpc`. It lasts until either side ends it.
  case stream(APIStream)
  /// nomadd only: the cluster overview of the web UI, or the merged logs of a job's tasks. `DashboardMachine` sends the
  /// response, so there is no `APIAnswer`.
  case watch(APIWatch)
  /// Report the agent's configuration and statistics. The answer is `.agentSelf`.
  case agentSelf
  /// Join the gossip pool through these addresses. The answer is `.join`. Addresses without a port use the local gossip
  /// port.
  case join([String])
  /// Mark a failed member as left. The answer is `.done` once the broadcast is sent, even for an unknown name.
  case forceLeave(node: String, prune: Bool)
  /// nomadd only: form the first quorum without the servers that do not answer; `.done`, or a failure.
  case bootstrap
  /// nomadd only: detach this region from another one, or allow it again; `.done` once the event is sent.
  case detach(region: String, undo: Bool)
  /// nomadd only: leave the cluster gracefully and stop; `.done`, sent before the agent exits. Unless forced, a server
  /// refuses with 409 when the others would lose their quorum. A dry run only says whether it would refuse.
  case leave(isForced: Bool, isDryRun: Bool)
  /// Re-read the configuration files, like SIGHUP; `.done`.
  case reload
  /// nomadd only: send a test alert to this server's alert receiver; `.json`, or the delivery error.
  case testAlert
  /// List the client's known servers. The answer is `.servers`.
  case servers
  /// Ping the addresses (default port 4647) and keep those that answer; `.done`, or a failure with status 400.
  case setServers([String])
  /// Check the agent's health. The answer is `.health`, in which a check that was not requested is `nil`.
  case health(APIHealthQuery)
  /// List or change the gossip keys. The answer is `.keyring`, or a failure such as `1/1 nodes reported failure`.
  case keyring(APIKeyring)
  /// nomadd only: explain from local state why there is or is not a leader. The answer is `.json`.
  case quorumReport
  /// Report the metrics. The answer is `.json`, or `.text` for Prometheus.
  case metrics(prometheus: Bool)
  /// A description of this agent's host; `.reply` with a `HostData`.
  case host
  /// Parse a job file off the event loop, since a hostile one may take seconds: `.parsedJob`, or a failure with status
  /// 400 and `Failed to parse job: ` before the parser's text.
  case parseJob(APIJobFile)
}

extension APICall {
  /// Whether the call is forwarded as an RPC to a server or client, which then checks the caller's token itself.
  var isForwarded: Bool {
    switch self {
    case .rpc, .stream, .watch: true
    default: false
    }
  }
}

/// One remote procedure call.
public struct APIRPC: Hashable, Sendable {
  /// Selects the handler on the server, and with it the shape of request and reply.
  public var method: RPCMethod
  /// The complete MessagePack request, with region, namespace, token and, for reads, the query options.
  public var body: [UInt8]
}

/// A streaming RPC, and how its answer reaches the caller.
public struct APIStream: Hashable, Sendable {
  /// How the answer is sent.
  public enum Form: Hashable, Sendable {
    /// Each payload is a chunk of the body of a response with these headers.
    case body([HTTPHeader], ErrorStyle = .httpStatus)
    /// Each payload is a message, and the caller's messages are the input.
    case webSocket
    /// A `SnapshotReply` followed by an archive. If the archive is corrupt, the connection is aborted.
    case snapshot
    /// A `ChunkedList`, and the elements of the list.
    case list
    /// A `SnapshotReply` alone.
    case acknowledgement
  }

  /// How an error before the first payload is sent. An ACL denial is always 403.
  public enum ErrorStyle: Hashable, Sendable {
    /// As an HTTP error whose status is the error's code.
    case httpStatus
    /// As a body with status 200, like the errors of Nomad's `cat` and `readat` in
    /// Tests/Agent/API/Corpus/answers.jsonl.
    case asContent
    /// With the error text unchanged, including any `RPC Error:: 404,` prefix. The status is 400 for code 400,
    /// otherwise 500.
    case verbatim
  }

  public var method: RPCMethod
  /// The complete MessagePack request.
  public var request: [UInt8]
  /// Bytes to send on the stream after the request, such as the start of an uploaded snapshot.
  public var input: [UInt8] = []
  /// How the stream's payloads become the HTTP response.
  public var form: Form
}

extension APIStream {
  /// Creates the stream for a list query whose result arrives in chunks.
  public init(list rpc: APIRPC) { self.init(method: rpc.method, request: rpc.body, form: .list) }
}

/// `POST /v1/jobs/parse`: an untrusted job file, so its functions may not read files.
public struct APIJobFile: Hashable, Sendable {
  /// The text of the job file, in HCL.
  public var source: [UInt8]
  /// The text of a variable file; empty for none. It may set variables that the job file does not declare.
  public var variables: [UInt8]

  public init(source: [UInt8], variables: [UInt8] = []) {
    self.source = source
    self.variables = variables
  }
}

/// The checks that `GET /v1/agent/health` asks for.
public struct APIHealthQuery: Hashable, Sendable {
  /// Whether the agent's server is checked.
  public var server: Bool
  /// Whether the agent's client is checked.
  public var client: Bool
  /// The region that must have a leader for the server check to pass.
  public var region: String
  /// Do not wait for a leader: the message is then `no leader` instead of `No cluster leader`.
  public var allowStale: Bool
  /// The caller replaces servers that fail, so one that may have the last copy of the data must pass.
  public var isForAutoscaling: Bool = false
}

/// A gossip keyring operation; keys are the decoded bytes.
public enum APIKeyring: Hashable, Sendable {
  case list
  case install([UInt8])
  case use([UInt8])
  case remove([UInt8])
}
