import Base
import HTTP

/// Carries a command through an election, or the restart or loss of its server. It repeats only the requests that have
/// had no effect, and tries each way to the cluster that the command knows.
final class Retries {
  /// Where requests are sent.
  struct Way {
    var address: Address
    var tunnel: (any Tunnel)?
  }

  /// The way of the command's client.
  private var origin: Way?
  private var current: Way?
  /// How many other ways there are, and what returns the one after the current; nil if none works.
  private var others: (count: Int, next: (Way) -> Way?) = (0, { _ in nil })
  /// Until the cluster has answered once, an error is more likely a mistake than an accident.
  private var wasAnswered: Bool = false

  private static let patience: Interval = .seconds(20)
  private static let pauseMilliseconds: Int = 500

  /// Retries the requests that take this way.
  func watch(_ way: Way, others count: Int, next: @escaping (Way) -> Way?) {
    guard origin?.address != way.address || origin?.tunnel !== way.tunnel else { return }
    origin = way
    current = way
    others = (count, next)
  }

  /// A request with a time limit of its own is optional, or is repeated by its caller.
  func exchange(
    _ given: OutgoingRequest, _ sink: (([UInt8]) -> Void)?, over transport: Transport, _ system: LocalSystem
  )
    throws(TransportError) -> HTTPResponse
  {
    guard var way = current, given.address == origin?.address, given.tunnel === origin?.tunnel else {
      return try transport(given, sink)
    }
    var request = given
    var limit: Int64?
    var hops = 0
    var pauses = 0
    while true {
      request.address = way.address
      request.tunnel = way.tunnel
      let outcome = Result { () throws(TransportError) in try transport(request, sink) }
      let isRead = request.method == "GET" && sink == nil
      guard request.timeouts.read == nil, let code = Self.passingError(in: outcome, isRead: isRead) else {
        if case .success(let response) = outcome, response.status < 500 { wasAnswered = true }
        return try outcome.get()
      }
      limit = limit ?? system.now() + Self.patience.nanoseconds
      if hops < others.count, code != .leaderNotReady, code != .leadershipLost, let next = others.next(way) {
        hops += 1
        way = next
        current = next
        continue
      }
      let mayPass = (wasAnswered || code == .leaderNotReady || code == .leadershipLost) && way.tunnel?.hasEnded != true
      guard mayPass, system.now() < limit ?? 0,
        Interval.milliseconds(Int64(pauses * Self.pauseMilliseconds)) < Self.patience
      else {
        return try outcome.get()
      }
      system.pause(Self.pauseMilliseconds)
      pauses += 1
      hops = 0
    }
  }

  /// Nil for a success, for an error that lasts, and for a write that may have taken effect.
  private static func passingError(in outcome: Result<HTTPResponse, TransportError>, isRead: Bool) -> ClientError.Code?
  {
    switch outcome {
    case .failure(let error):
      return error.code == .connectionFailed || (isRead && error.code == .other) ? error.code : nil
    case .success(let response):
      guard response.status == 500, case let code = ClientError(response).code else { return nil }
      return code == .noLeader || code == .leaderNotReady || (isRead && code == .leadershipLost) ? code : nil
    }
  }
}
