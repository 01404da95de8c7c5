import API
import Base
import Diagnostics
import HTTP
import Wire
import Workload

/// What a `DashboardMachine` wants done. The comment names the answer.
public enum DashboardDirective: Sendable {
  /// An RPC with this request: `handleAnswer`.
  case call(DashboardTicket, RPCMethod, [UInt8])
  /// A streaming RPC: `handleStream`, then `handleStreamEnd`.
  case open(DashboardTicket, RPCMethod, [UInt8])
  /// Of a call or a stream. Nothing more need be said about it.
  case cancel(DashboardTicket)
  /// Pauses or resumes a stream.
  case pause(DashboardTicket, Bool)
  /// One message on a WebSocket.
  case send(HTTPRequestID, [UInt8])
  /// Ends a request with this JSON.
  case respond(HTTPRequestID, [UInt8])
  /// Ends a request or closes its WebSocket.
  case refuse(HTTPRequestID, APIFailure)
  /// `handleFinished`
  case work(DashboardWork)
}

/// Names one call or stream.
public struct DashboardTicket: Hashable, Sendable {
  let owner: SessionOwner
  let number: UInt64

  /// The address whose limits it counts against.
  public var host: IPAddress { owner.host }
}

/// Decoding and rendering, which grow with the cluster and so leave the loop.
public struct DashboardWork: Sendable {
  enum Product: Sendable {
    case overview(Result<Overview, WireError>)
    case rendering(Result<OverviewRendering, WireError>)
    case tasks(Result<LoggedTask.Listing, WireError>)
  }

  /// To be handed back to the machine.
  public struct Outcome: Sendable {
    let session: SessionNumber
    let product: Product
  }

  let session: SessionNumber
  let make: @Sendable () -> Product

  /// On any thread.
  public func carryOut() -> Outcome { Outcome(session: session, product: make()) }
}

typealias SessionNumber = UInt64

/// A session, and the address that began it.
struct SessionOwner: Hashable, Sendable {
  let number: SessionNumber
  let host: IPAddress
}

/// What arrives on a stream.
enum StreamUpdate {
  case bytes([UInt8])
  case end(String?)
}

/// An overview with its viewers, or the logs that one viewer follows. `advance` is called after each of the others.
protocol DashboardSession: AnyObject {
  var owner: SessionOwner { get }
  /// It has no viewer, call or stream left, and can be forgotten.
  var isOver: Bool { get }
  /// Its streams wait for a slow viewer.
  var isPaused: Bool { get }

  func remove(_ viewer: HTTPRequestID, _ port: inout DashboardPort)
  func pause(_ viewer: HTTPRequestID, _ isPaused: Bool, _ port: inout DashboardPort)
  func answered(_ ticket: DashboardTicket, _ result: Result<[UInt8], APIFailure>, _ port: inout DashboardPort)
  func received(_ ticket: DashboardTicket, _ news: StreamUpdate, _ port: inout DashboardPort)
  func finished(_ product: DashboardWork.Product, _ port: inout DashboardPort)
  /// Does all that is due, and asks `port.isDue` about all that is not.
  func advance(_ port: inout DashboardPort)
}

/// The time, and the way out, for all sessions.
struct DashboardPort {
  let settings: APISettings
  var now = Moment(instant: .start, wall: WallTime(unixNanoseconds: 0))
  var directives: [DashboardDirective] = []
  /// Whether this agent's own server knows of a living Nomad server, in any region.
  var hasNomadServers = false
  /// No later than the next thing that is due. It may be earlier, if that was done meanwhile.
  var deadline: Instant?
  private var dismissed: [HTTPRequestID] = []
  private var lastNumber: UInt64 = 0
  /// How many arrivals of a stream wait for a later turn.
  private var held: [DashboardTicket: Int] = [:]

  /// A WebSocket is silent for no longer than this, so that its page can tell when the agent is gone.
  static let keepAlive = Interval.seconds(4)
  static let alive = Array(#"{"Type":"alive"}"#.utf8)

  init(_ settings: APISettings) { self.settings = settings }

  mutating func makeNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  /// Whether `time` has come. If not, the sessions are advanced when it has.
  mutating func isDue(_ time: Instant) -> Bool {
    if time <= now.instant { return true }
    deadline = earliest(deadline, time)
    return false
  }

  mutating func call(_ method: RPCMethod, _ request: [UInt8], for owner: SessionOwner) -> DashboardTicket {
    let ticket = DashboardTicket(owner: owner, number: makeNumber())
    directives.append(.call(ticket, method, request))
    return ticket
  }

  mutating func open(_ request: TailRequest, _ options: QueryOptions, for owner: SessionOwner) -> DashboardTicket {
    let ticket = DashboardTicket(owner: owner, number: makeNumber())
    directives.append(.open(ticket, .fileSystemLogs, request.packed(with: options)))
    return ticket
  }

  mutating func cancel(_ ticket: DashboardTicket?) { if let ticket { directives.append(.cancel(ticket)) } }

  /// A stream that is held stays paused.
  mutating func pause(_ ticket: DashboardTicket, _ isPaused: Bool) {
    if held[ticket] == nil { directives.append(.pause(ticket, isPaused)) }
  }

  /// Pauses a stream until `release` has been called as often.
  mutating func hold(_ ticket: DashboardTicket) {
    pause(ticket, true)
    held[ticket, default: 0] += 1
  }

  mutating func release(_ ticket: DashboardTicket, staysPaused: Bool) {
    held[ticket] = held[ticket].flatMap { $0 > 1 ? $0 - 1 : nil }
    if !staysPaused { pause(ticket, false) }
  }

  mutating func work(for owner: SessionOwner, _ make: @escaping @Sendable () -> DashboardWork.Product) {
    directives.append(.work(DashboardWork(session: owner.number, make: make)))
  }

  /// Sends a small message.
  mutating func send(_ message: some Record, to viewer: HTTPRequestID) {
    do throws(WireError) { directives.append(.send(viewer, try message.json())) } catch {
      dismiss(viewer, .failure(APIFailure("cannot encode a message: \(error)")))
    }
  }

  /// Ends a request.
  mutating func dismiss(_ viewer: HTTPRequestID, _ result: Result<[UInt8], APIFailure>) {
    switch result {
    case .success(let json): directives.append(.respond(viewer, json))
    case .failure(let failure): directives.append(.refuse(viewer, failure))
    }
    dismissed.append(viewer)
  }

  mutating func takeDismissed() -> [HTTPRequestID] {
    defer { dismissed = [] }
    return dismissed
  }
}

extension Record {
  /// The whole request of an RPC.
  func packed(with options: QueryOptions) -> [UInt8] {
    var request: [UInt8] = []
    pack(with: options, into: &request)
    return request
  }
}

extension APIFailure {
  /// Whether the token is wrong, has ended, or allows too little. Servers have several words for the second.
  var isDenial: Bool { httpStatus == 403 || code == .tokenExpired }

  var asDenial: APIFailure { APIFailure(text, status: 403) }
}
