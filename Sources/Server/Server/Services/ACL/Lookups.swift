import Base
import RPC
import State

/// Something outside the cluster that the I/O layer reads or asks for the server.
public enum Lookup: Hashable, Sendable {
  /// The file `acl-bootstrap-reset` in the server's directory; no bytes if there is none.
  case bootstrapReset
  /// The body of a GET. `authorities` are the certificates to trust, in PEM; empty for those of the system.
  case document(url: String, authorities: String)
  /// What `CodeExchange.perform` returns.
  indirect case exchange(CodeExchange)
  /// Writes the entries to Consul, up to the first that fails; no bytes.
  indirect case gateways(GatewayEntries)

  /// The bytes, or why there are none.
  public typealias Answer = Result<[UInt8], RPCErrorMessage>
}

/// A cache of recent lookups, and the requests that wait for one. Unauthenticated callers can trigger lookups, so equal
/// lookups are shared and few run at a time.
struct Lookups {
  /// The longest time that an answer is cached.
  static let lifeMax = Interval.minutes(10)
  /// Each running lookup occupies a thread of the pool.
  private static let runningMax = 2
  private static let waitingMax = 256
  private static let failureLife = Interval.seconds(5)

  private var answers: [Lookup: (bytes: [UInt8], at: Instant)] = [:]
  /// Kept apart from `answers`, or anybody could discard the keys of an issuer that is down by causing a lookup.
  private var failures: [Lookup: (error: RPCErrorMessage, at: Instant)] = [:]
  /// The unfinished lookups with the requests that wait for each, oldest first. The first `runningMax` are running.
  private var pending: [(lookup: Lookup, requests: [RequestTable.RetainedRequest])] = []

  /// Returns a cached result that is at most `age` old. If there is none, returns nil, starts the lookup, and serves
  /// the request again when the lookup has finished.
  mutating func answer(
    to lookup: Lookup, within age: Interval, for request: borrowing AuthorizedRequest, _ core: inout ServerCore
  ) throws(RequestError) -> Lookup.Answer? {
    let now = core.now.instant
    if let known = answers[lookup], now <= known.at + age { return .success(known.bytes) }
    if let known = failures[lookup], now <= known.at + min(age, Self.failureLife) { return .failure(known.error) }
    let position = pending.firstIndex { $0.lookup == lookup } ?? pending.count
    if position == pending.count {
      pending.append((lookup, []))
      if position < Self.runningMax { core.events.append(.lookUp(lookup)) }
    }
    guard pending[position].requests.count < Self.waitingMax, request.body.byteCount <= 128 << 10 else {
      throw .coded(429, "too many requests are waiting for the same external lookup; try again")
    }
    // Copy the request. The deadline is a placeholder, which is replaced when the request is served again.
    pending[position].requests.append(core.retainRequest(request.received, until: core.now.instant))
    return nil
  }

  /// Returns the requests to serve again.
  mutating func finish(_ lookup: Lookup, _ answer: Lookup.Answer, _ core: inout ServerCore) -> [RequestTable
    .RetainedRequest]
  {
    let now = core.now.instant
    answers = answers.filter { now <= $0.value.at + Self.lifeMax }
    failures = failures.filter { $0.key != lookup && now <= $0.value.at + Self.failureLife }
    switch answer {
    case .success(let bytes): answers[lookup] = (bytes, now)
    case .failure(let error): failures[lookup] = (error, now)
    }
    guard let position = pending.firstIndex(where: { $0.lookup == lookup }) else { return [] }
    let finished = pending.remove(at: position)
    // Start the lookup that has just moved up into the running positions.
    if pending.count >= Self.runningMax { core.events.append(.lookUp(pending[Self.runningMax - 1].lookup)) }
    return finished.requests
  }
}

extension ServerMachine {
  /// The answer to `.lookUp`.
  public mutating func lookedUp(_ lookup: Lookup, _ answer: Lookup.Answer, at now: Moment, effects: inout Effects) {
    core.advance(to: now)
    switch lookup {
    case .exchange: acl.exchanges.finish(lookup, answer, &core)
    case .gateways: jobs.consulWrites.finish(lookup, answer, &core)
    case .bootstrapReset, .document:
      let waiting = acl.lookups.finish(lookup, answer, &core)
      core.resume(waiting)
    }
    processEvents(&effects)
  }
}
