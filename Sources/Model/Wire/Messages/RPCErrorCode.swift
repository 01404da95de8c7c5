import Base

/// The RPC errors on which an agent acts. Nomad's protocol carries an error as text alone, so the raw value of each
/// code is the phrase that stands for it on the wire. Nomad's phrases are as Nomad 1.11.3 was seen to send them.
public enum RPCErrorCode: String, CaseIterable, Hashable, Sendable {
  case permissionDenied = "Permission denied"
  case tokenExpired = "ACL token expired"
  case tokenNotFound = "ACL token not found"
  case aclDisabled = "ACL support disabled"
  case tooManyRequests = "RPC Error:: 429,"
  case unknownMethod = "rpc: can't find"

  case noLeader = "No cluster leader"
  case leaderNotReady = "Not ready to serve"
  case leadershipLost = "leadership lost"
  case notLeader = "not the leader"
  case noPathToRegion = "No path to region"
  case noPathToNode = "No path to node"

  /// A request was to be relayed to a node that the servers do not know.
  case unknownNode = "Unknown node"
  /// A write names a node that the servers do not know.
  case nodeNotFound = "node not found"
  case unknownAllocation = "Unknown allocation"
  case serviceNotFound = "service registration not found"
  case nodeSecretMismatch = "node secret ID does not match"

  // Only nomadd's servers send the following.

  case nodeIDTaken = "another client has the node id"
  case nodeSecretEnded = "the secret of this node has ended with the ban of its key"
  case joinTokenUsedUp = "the join token is used up"
  /// The caller is to repeat its request as a streaming RPC.
  case listNeedsStream = "the list is long: ask for it as a stream"

  /// From one of nomadd's clients. restic's own words follow, which may name the repository.
  case resticFailed = "restic has failed"

  /// Reads the code from the text of an error; nil if it has none.
  ///
  /// Each hop may put words before the phrase, and the text may repeat a name that a user has chosen. So the first
  /// phrase outside quotes counts. A denial is the exception: its reason comes first, and its phrase last.
  public init?(parsing text: String) {
    guard !text.isEmpty else { return nil }
    if let code = Self(parsingDenial: text) {
      self = code
      return
    }
    var rest = text.utf8.prefix(Self.searchedBytesMax)
    var isQuoted = false
    while let byte = rest.first {
      if !isQuoted, let code = Self.codesByFirstByte[byte]?.first(where: { rest.starts(with: $0.rawValue.utf8) }) {
        self = code
        return
      }
      if byte == UInt8(ascii: "\"") { isQuoted.toggle() }
      rest = rest.dropFirst(isQuoted && byte == UInt8(ascii: "\\") ? 2 : 1)
    }
    return nil
  }

  /// Recognizes only the two errors that Nomad's agents turn into HTTP 403. Like them, it matches the end of the text.
  public init?(parsingDenial text: String) {
    guard let code = Self.denials.first(where: { text.hasSuffix($0.rawValue) }) else { return nil }
    self = code
  }

  /// Whether the error says only that the region has no working leader at the moment.
  public var isLeaderless: Bool { [.noLeader, .leaderNotReady, .leadershipLost, .notLeader].contains(self) }

  /// Bounds the work for a long list of validation errors, which has no code.
  private static let searchedBytesMax = 2048
  private static let denials: [Self] = [.permissionDenied, .tokenNotFound]
  private static let codesByFirstByte = Dictionary(grouping: allCases, by: \.rawValue.utf8.first)
}
