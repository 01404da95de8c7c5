import Base

/// Agrees on the first Raft configuration: one set of servers, promised durably by every one of its members.
///
/// Raft needs a configuration to start from and cannot agree on it itself. Here one server proposes the set of servers
/// it can reach, each member of the set promises it durably (and promises nothing else meanwhile), and only when all
/// have promised is the set decided and written. The argument why two different sets can never both take effect, and
/// where its limits are, is docs/internals/decisions/0001-first-quorum.md.
///
/// Calling order: `update(view:)` whenever gossip, joining or Raft changed; `handle(request:)`, `handle(reply:)`,
/// `handleNoReply` and `persisted` for external events; `handleTimeout` at `deadline`. After each call the owner drains
/// `directives`. When the view says that Raft is no longer pristine the machine stops permanently.
public struct BootstrapMachine: Sendable {
  /// This server's identity and its `bootstrap_expect`.
  public struct Configuration: Hashable, Sendable {
    /// This server as the first configuration would list it.
    public var own: BootstrapServer
    /// The server's name as shown to operators.
    public var name: String
    /// The setting `bootstrap_expect`. With 0 the server never bootstraps. With 1 it bootstraps alone, once it is sure
    /// that there is no other cluster.
    public var expect: Int
    /// Servers that are added later by a leader must not form the first quorum.
    public var isVoter: Bool

    public init(own: BootstrapServer, name: String, expect: Int, isVoter: Bool = true) {
      self.own = own
      self.name = name
      self.expect = expect
      self.isVoter = isVoter
    }
  }

  /// A first configuration of more members is refused as a mistake.
  public static let serversMax = 64
  // These are initial timeouts. Each attempt that times out doubles them, up to a factor of 16, so that bootstrap also
  // completes on overloaded hosts and over links with seconds of latency.
  static let prepareTimeout = Interval.milliseconds(300)
  static let resendInterval = Interval.milliseconds(250)
  static let acceptTimeout = Interval.seconds(2)
  static let acceptTimeoutMax = Interval.seconds(12)
  static let queryInterval = Interval.milliseconds(500)
  static let callTimeoutMin = Interval.milliseconds(700)
  static let timeoutMultiplierMax = 16
  /// How long a server delays its proposal for each proposer with a lower ID.
  static let proposalStagger = Interval.milliseconds(400)

  enum Phase: Hashable, Sendable {
    /// Nothing in progress. Next: `preparing`, `promised`, `done`.
    case idle
    /// Waiting for the responses to `prepare`. Next: `persisting(.accepting)` or `idle`.
    case preparing(Preparing)
    /// A record is on its way to the disk; what follows is in `afterPersist`.
    case persisting
    /// Own proposal: durable here, collecting promises. Next: `persisting` (decide or abort).
    case accepting(Accepting)
    /// Promised to another proposer. Next: `done`, or `persisting` when it is aborted.
    case promised
    /// Raft has a configuration. Final.
    case done
  }

  struct Preparing: Hashable, Sendable {
    var waiting: Set<String>
    var ready: [BootstrapServer]
    var until: Instant
  }

  struct Accepting: Hashable, Sendable {
    var missing: Set<String>
    var resendAt: Instant
    var until: Instant
  }

  enum AfterPersist: Hashable, Sendable {
    case startAccepting
    case replyToAccept([BootstrapRequestToken])
    case decide
    case announceAbort(Ballot, [BootstrapServer])
    case release([BootstrapRequestToken])
  }

  let configuration: Configuration
  var view: BootstrapView
  var record: BootstrapRecord
  var phase: Phase
  var afterPersist: AfterPersist?
  /// Writes complete in order; only the newest one says what is on the disk.
  var writesOutstanding = 0
  var nextAttempt: Instant
  var nextQuery: Instant = .distantFuture
  var attempts = 0
  /// The factor on all timeouts above; it doubles each time a peer times out.
  private(set) var timeoutMultiplier = 1
  /// Since when `bootstrapStatus` has been `ready`.
  var eligibleSince: Instant?
  var calls: [BootstrapCallID: (to: BootstrapServer, request: BootstrapRequest)] = [:]
  var nextCall: UInt64 = 1
  /// Proposals that came from another host than their sender's, by the number of the call that asks the sender.
  var unverifiedAccepts: [UInt64: (BootstrapRequest, BootstrapRequestToken)] = [:]
  /// Prepare requests deferred until this server has looked for peers.
  var postponed: [(BootstrapRequest, BootstrapRequestToken)] = []
  /// The rejections and timeouts of the last attempt by server ID, for the quorum report.
  public internal(set) var failureReasons: [String: String] = [:]
  /// What the owner must do, in order; the owner empties it.
  public var directives: [BootstrapDirective] = []

  /// Resumes from the stored `record`. If the view says that Raft is not pristine, there is nothing left to do.
  public init(
    configuration: Configuration, restoring record: BootstrapRecord, view: BootstrapView, at now: Instant
  ) {
    self.configuration = configuration
    self.record = record
    self.view = view
    nextAttempt = now
    phase = .idle
    if !view.isPristine {
      phase = .done
    } else if let promise = record.promise {
      resume(promise, at: now)
    } else if configuration.expect == 1, bootstrapStatus == .ready, candidates.isEmpty {
      bootstrapAlone()
    }
  }

  /// Whether the machine has stopped for good.
  public var isFinished: Bool { phase == .done }

  /// How long the owner waits for the answer to a call before it reports `handleNoReply`.
  public var callTimeout: Interval { Self.callTimeoutMin * timeoutMultiplier }

  /// Doubles the timeout multiplier after a peer has timed out.
  mutating func increaseTimeouts() { timeoutMultiplier = min(timeoutMultiplier * 2, Self.timeoutMultiplierMax) }

  /// The timeout with backoff and jitter applied.
  func timeoutWithBackoff(_ time: Interval, random: inout RandomSource) -> Interval {
    timeoutMultiplier == 1 ? time : time * timeoutMultiplier + random.interval(.zero, time * timeoutMultiplier / 4)
  }

  /// The servers of the promised configuration; empty without a promise. A Nomad server that asks for Raft peers gets
  /// this list.
  public var promisedServers: [BootstrapServer] { record.promise?.servers ?? [] }

  /// The ID of the cluster that was agreed on. Nil for a server that bootstraps alone, and generates the ID itself.
  public var promisedCluster: String? { record.promise?.cluster }

  /// See `BootstrapRecord.metCluster`.
  public var metCluster: String { record.metCluster }

  /// When to call `handleTimeout` next; nil if no timer runs.
  public var deadline: Instant? {
    switch phase {
    case .done, .persisting: nil
    case .idle: proposalInstant
    case .preparing(let preparing): preparing.until
    case .accepting(let accepting): min(accepting.resendAt, accepting.until)
    case .promised: nextQuery
    }
  }

  // MARK: Inputs

  /// Takes the latest view, and proposes if that is due. An unchanged view does nothing.
  public mutating func update(view: BootstrapView, at now: Instant, random: inout RandomSource) {
    guard view != self.view else { return }
    self.view = view
    defer { answerPostponed() }
    if !view.isPristine { return stop() }
    rememberCluster()
    eligibleSince = bootstrapStatus == .ready ? (eligibleSince ?? now) : nil
    proposeIfDue(at: now, random: &random)
  }

  /// Stores the first cluster that gossip shows or reports. The promised one is no news, because a member may announce
  /// it before this server has heard the decision.
  private mutating func rememberCluster() {
    guard phase != .done, record.metCluster.isEmpty,
      let peer = view.peers.first(where: { !$0.knownCluster.isEmpty && $0.knownCluster != record.promise?.cluster })
    else { return }
    record.metCluster = peer.knownCluster
    writesOutstanding += 1
    directives.append(.persist(record))
  }

  /// Proposes, resends, aborts or asks for the outcome, as the phase requires. Does nothing before `deadline`.
  public mutating func handleTimeout(at now: Instant, random: inout RandomSource) {
    guard let deadline, now >= deadline else { return }
    switch phase {
    case .idle: proposeIfDue(at: now, random: &random)
    case .preparing: finishPreparing(at: now, random: &random)
    case .accepting(var accepting):
      if now >= accepting.until {
        increaseTimeouts()
        nextAttempt = now + pause(random: &random)
        return abort()
      }
      accepting.resendAt = now + timeoutWithBackoff(Self.resendInterval, random: &random)
      phase = .accepting(accepting)
      sendAccepts(to: accepting.missing, at: now)
    case .promised: queryOutcome(at: now)
    case .persisting, .done: break
    }
  }

  /// The record of the last `.persist` is durable.
  public mutating func persisted(at now: Instant) {
    writesOutstanding -= 1
    guard writesOutstanding == 0, case .persisting = phase, let next = afterPersist else { return }
    afterPersist = nil
    switch next {
    case .startAccepting:
      guard let promise = record.promise else { return }
      startAccepting(promise, at: now)
    case .replyToAccept(let tokens):
      phase = .promised
      nextQuery = now + Self.queryInterval * timeoutMultiplier
      for token in tokens { directives.append(.reply(token, BootstrapReply(.yes))) }
    case .decide: writeDecision(campaign: true)
    case .announceAbort(let ballot, let servers):
      for server in servers where server != configuration.own {
        call(server, request(.abort, ballot: ballot, servers: servers))
      }
      phase = .idle
    case .release(let tokens):
      for token in tokens { directives.append(.reply(token, BootstrapReply(.yes))) }
      phase = .idle
    }
  }

  // MARK: Shared by the roles

  mutating func persist(_ next: AfterPersist) {
    phase = .persisting
    afterPersist = next
    writesOutstanding += 1
    directives.append(.persist(record))
  }

  /// Hands the agreed configuration to Raft. `campaign` is true on the proposer, which also informs the other members.
  mutating func writeDecision(campaign: Bool) {
    guard let promise = record.promise else { return }
    directives.append(.bootstrap(promise.servers, campaign: campaign))
    if campaign {
      for server in promise.servers where server != configuration.own {
        call(server, request(.decide, ballot: promise.ballot, servers: promise.servers))
      }
    }
    phase = .done
  }

  mutating func bootstrapAlone() {
    directives.append(.bootstrap([configuration.own], campaign: true))
    phase = .done
  }

  mutating func stop() {
    phase = .done
    afterPersist = nil
  }

  private mutating func resume(_ promise: BootstrapRecord.Promise, at now: Instant) {
    if promise.isDecided {
      writeDecision(campaign: promise.ballot.proposer == configuration.own.id)
    } else if promise.ballot.proposer == configuration.own.id {
      startAccepting(promise, at: now)
    } else {
      phase = .promised
      nextQuery = now
    }
  }

  mutating func call(_ server: BootstrapServer, _ request: BootstrapRequest) {
    let id = BootstrapCallID(number: nextCall)
    nextCall += 1
    calls[id] = (server, request)
    directives.append(.call(id, to: server, request))
  }

  func request(_ kind: BootstrapRequest.Kind, ballot: Ballot, servers: [BootstrapServer]) -> BootstrapRequest {
    var request = BootstrapRequest(
      kind: kind, ballot: ballot, sender: configuration.own, expect: configuration.expect, servers: servers)
    if kind == .accept { request.cluster = record.promise?.cluster ?? "" }
    request.isForced = view.isForced
    return request
  }
}
