import Base

/// A server as the first configuration lists it: Raft ID and Raft address (`ip:port`).
public struct BootstrapServer: Hashable, Comparable, Sendable {
  /// The server's ID in Raft's configuration.
  public var id: String
  /// The server's Raft address, as `ip:port`.
  public var address: String

  public init(id: String, address: String) {
    self.id = id
    self.address = address
  }

  public static func < (a: BootstrapServer, b: BootstrapServer) -> Bool { a.id < b.id }
}

/// Identifies one proposal for the first configuration. Unique forever: the counter is durable with the proposer's
/// record.
public struct Ballot: Hashable, Sendable {
  /// Grows with each proposal of one server.
  public var counter: UInt64
  /// The Raft ID of the server that proposes.
  public var proposer: String

  public init(counter: UInt64, proposer: String) {
    self.counter = counter
    self.proposer = proposer
  }
}

/// What one server durably remembers about the first configuration until Raft has one.
///
/// `nil` ballot: nothing is promised. The counter only grows, so that a ballot is never used twice by its proposer.
public struct BootstrapRecord: Hashable, Sendable {
  /// The counter of this server's latest ballot; 0 before its first.
  public var counter: UInt64 = 0
  /// Nil if nothing is promised.
  public var promise: Promise?
  /// The ID of a cluster that this server has met without becoming a member; empty if it has met none. Such a server
  /// takes part in no first quorum unless an operator forces it.
  public var metCluster: String = ""

  /// The one proposal that this server is bound to.
  public struct Promise: Hashable, Sendable {
    /// Identifies the proposal that was promised.
    public var ballot: Ballot
    /// Sorted by ID.
    public var servers: [BootstrapServer]
    /// Whether every server is known to have promised, so that the configuration may be written.
    public var isDecided: Bool
    /// The ID that the cluster gets.
    public var cluster = ""
  }

  public init() {}
}

/// The information from gossip and the join loop that bootstrap depends on.
public struct BootstrapView: Hashable, Sendable {
  /// A server of our own region known to gossip, in any state but left.
  public struct Peer: Hashable, Sendable {
    /// The peer's Raft ID and address.
    public var server: BootstrapServer
    /// The server's name as shown to operators.
    public var name: String
    /// 0 when the server announces none.
    public var expect: Int
    /// Whether gossip believes that the peer is running.
    public var isAlive: Bool
    /// False if the peer announces itself as a non-voter.
    public var isVoter: Bool
    /// Carries the tag `bootstrap`: it has made, or will make, a cluster alone.
    public var bootstrapsAlone: Bool
    /// Speaks nomadd's bootstrap protocol.
    public var supportsBootstrapRPC: Bool
    /// Whether the peer belongs, or may belong, to a cluster already.
    public var isEstablished = false
    /// The ID of the cluster that the peer belongs to or has met; empty for none.
    public var knownCluster: String = ""

    public init(
      server: BootstrapServer, name: String, expect: Int, isAlive: Bool, isVoter: Bool = true,
      bootstrapsAlone: Bool = false, supportsBootstrapRPC: Bool = true
    ) {
      self.server = server
      self.name = name
      self.expect = expect
      self.isAlive = isAlive
      self.isVoter = isVoter
      self.bootstrapsAlone = bootstrapsAlone
      self.supportsBootstrapRPC = supportsBootstrapRPC
    }
  }

  /// Every server but the local server, sorted by ID.
  public var peers: [Peer]
  /// Hosts among the join addresses that never answered and are no known peer: servers that may exist.
  public var unreachedJoinAddresses: Int
  /// Raft has no term, entry or snapshot.
  public var isPristine: Bool
  /// Whether this server has completed a state exchange that it began with a join address, or is itself the server that
  /// the others join. Until then it could be unaware of a whole other quorum.
  public var hasSynced: Bool
  /// An operator has declared that no cluster runs out of sight (`nomad server bootstrap`).
  public var isForced = false

  public init(peers: [Peer], unreachedJoinAddresses: Int, isPristine: Bool, hasSynced: Bool = true) {
    self.peers = peers
    self.unreachedJoinAddresses = unreachedJoinAddresses
    self.isPristine = isPristine
    self.hasSynced = hasSynced
  }
}

/// One request of the bootstrap protocol; travels as RPC `Nomadd.Bootstrap`.
public struct BootstrapRequest: Hashable, Sendable {
  /// The step of the protocol; the raw value is the wire field `Kind`.
  public enum Kind: String, Hashable, Sendable, CaseIterable {
    /// Checks availability; promises nothing.
    case prepare
    /// Promise these servers, durably, and no others.
    case accept
    /// Every server promised: write the configuration.
    case decide
    /// The proposer will never decide this ballot; forget the promise.
    case abort
    /// What became of this ballot? Asked by a server that promised and heard nothing more.
    case query
  }

  /// The step of the protocol.
  public var kind: Kind
  /// The proposal that the request is about.
  public var ballot: Ballot
  /// The Raft ID and address of the server that asks.
  public var sender: BootstrapServer
  /// The sender's `bootstrap_expect`.
  public var expect: Int
  /// The proposed first configuration.
  public var servers: [BootstrapServer]
  /// The ID that the cluster gets, in an `accept`.
  public var cluster = ""
  /// The proposer's `BootstrapView.isForced`, so that an operator need not force the bootstrap on every server.
  public var isForced = false
  /// The server that the sender means to ask. Without an ID, any server may answer.
  public var recipient = BootstrapServer()

  public init(kind: Kind, ballot: Ballot, sender: BootstrapServer, expect: Int, servers: [BootstrapServer]) {
    self.kind = kind
    self.ballot = ballot
    self.sender = sender
    self.expect = expect
    self.servers = servers
  }
}

/// The answer to a `BootstrapRequest`.
public struct BootstrapReply: Hashable, Sendable {
  /// The result; the raw value is the wire field `Answer`.
  public enum Answer: String, Hashable, Sendable, CaseIterable {
    case yes
    /// Refused; `reason` says why in words for the quorum report.
    case no
    /// The asked server has a Raft configuration already: no bootstrap is needed.
    case established
    /// Answers to `query`.
    case decided, aborted, undecided
  }

  public var answer: Answer
  /// Why the answer is `no`, in words; may be empty.
  public var reason: String

  public init(_ answer: Answer, reason: String = "") {
    self.answer = answer
    self.reason = reason
  }
}

/// An action that the owner of `BootstrapMachine` must perform. Directives are performed in order.
public enum BootstrapDirective: Hashable, Sendable {
  /// Make the record durable, then call `persisted(at:)`. Records are written in order.
  case persist(BootstrapRecord)
  /// Ask `address`; answer with `handle(reply:)` or `handleNoReply`.
  case call(BootstrapCallID, to: BootstrapServer, BootstrapRequest)
  /// Answer the request that carried this token.
  case reply(BootstrapRequestToken, BootstrapReply)
  /// The first configuration is decided: give it to Raft. `campaign` is true on one server only.
  case bootstrap([BootstrapServer], campaign: Bool)
}

/// Matches a reply, or its absence, to the request that the machine sent.
public struct BootstrapCallID: Hashable, Sendable {
  /// An opaque value that only distinguishes this identifier from others.
  public var number: UInt64
  public init(number: UInt64) { self.number = number }
}

/// Chosen by the owner to find the request again that a delayed reply answers.
public struct BootstrapRequestToken: Hashable, Sendable {
  /// An opaque value that only distinguishes this identifier from others.
  public var number: UInt64
  public init(number: UInt64) { self.number = number }
}
