import Base
import HTTP
import Wire
import Workload

/// The agent's answer to an `APICall`.
public enum APIAnswer: Hashable, Sendable {
  /// The MessagePack body of an RPC reply.
  case reply([UInt8])
  /// Success without a value.
  case done
  case agentSelf(AgentSelfAnswer)
  case join(JoinAnswer)
  case servers([String])
  case health(HealthAnswer)
  case keyring(KeyringAnswer)
  case json(JSONValue)
  /// A parsed job file; unset fields are null.
  case parsedJob(JSONObject)
  case text([UInt8], contentType: String)
  case failure(APIFailure)
}

/// An error sent to the client: its text is the whole body.
public struct APIFailure: Error, Hashable, Sendable {
  /// The body of the response, as plain text.
  public var text: String
  /// `nil` lets the text decide: 403 for `Permission denied` and `ACL token not found`, else 500.
  public var status: Int?

  /// A failure with this body. Without a `status`, `httpStatus` chooses one.
  public init(_ text: String, status: Int? = nil) {
    self.text = text
    self.status = status
  }

  /// Converts an RPC error. Coded errors carry their status: `RPC Error:: 404,job not found`. An unreachable client is
  /// recognized by the text.
  public init(rpcError text: String) {
    if let coded = CodedError(parsing: text) {
      self.init(coded.message, status: coded.status)
    } else {
      switch RPCErrorCode(parsing: text) {
      case .unknownNode, .unknownAllocation, .noPathToNode: self.init(text, status: 404)
      case .unknownMethod: self.init(text, status: 501)
      default: self.init(text)
      }
    }
  }

  /// The code of the RPC error that this failure wraps; nil for other failures.
  public var code: RPCErrorCode? { RPCErrorCode(parsing: text) }

  /// The status that is sent.
  public var httpStatus: Int {
    if RPCErrorCode(parsingDenial: text) != nil { return 403 }
    // The status may come from another server's text, so only an error status is accepted.
    guard let status, (400...599).contains(status) else { return 500 }
    return status
  }
}

/// `GET /v1/agent/self`
public struct AgentSelfAnswer: Hashable, Sendable {
  /// The effective configuration, under Nomad's names.
  public var configuration: JSONValue
  /// This server; empty on a client-only agent.
  public var member: Encoded<ServerMember>
  /// Section -> key -> value: `nomad`, `raft`, `serf`, `runtime`, `client`.
  public var stats: [String: [String: String]]

  /// `member` is nil on an agent without a server, which then shows an empty member.
  public init(configuration: JSONValue, member: ServerMember?, stats: [String: [String: String]]) {
    self.configuration = configuration
    self.member = Encoded(member ?? ServerMember())
    self.stats = stats
  }
}

/// `PUT /v1/agent/join`
public struct JoinAnswer: Hashable, Sendable {
  /// Number of addresses that were contacted.
  public var joined: Int
  /// One message for each failed address; shown only when none succeeded.
  public var errors: [String]
  /// The hosts that were only admitted, because they have knocked at another port than that of gossip.
  public var admitted: [String]

  public init(joined: Int, errors: [String], admitted: [String] = []) {
    self.admitted = admitted
    self.joined = joined
    self.errors = errors
  }
}

/// `GET /v1/agent/health`
public struct HealthAnswer: Hashable, Sendable {
  /// The health of one role of the agent: server or client.
  public struct Check: Hashable, Sendable {
    /// False if the role cannot do its work at the moment.
    public var isHealthy: Bool
    /// `ok`, `no leader`, `No cluster leader`, `no known servers`, `server not enabled`, `client not enabled`
    public var message: String

    public init(isHealthy: Bool, message: String) {
      self.isHealthy = isHealthy
      self.message = message
    }
  }

  /// Nil leaves the server out of the answer.
  public var server: Check?
  /// Nil leaves the client out of the answer.
  public var client: Check?

  public init(server: Check? = nil, client: Check? = nil) {
    self.server = server
    self.client = client
  }
}

/// `/v1/agent/keyring/...`
public struct KeyringAnswer: Hashable, Sendable {
  /// Base64 key -> number of nodes that have it; only for `list`.
  public var keys: [String: Int]
  /// Node name -> its error.
  public var messages: [String: String]
  /// The number of members that the operation concerned.
  public var nodes: Int

  public init(keys: [String: Int], messages: [String: String], nodes: Int) {
    self.keys = keys
    self.messages = messages
    self.nodes = nodes
  }
}

/// Formats errors like Go's `multierror`, which several endpoints use.
public func multipleErrors(_ messages: [String]) -> String {
  "\(messages.count) error\(messages.count == 1 ? "" : "s") occurred:\n"
    + messages.map { "\t* \($0)\n" }.joined() + "\n"
}
