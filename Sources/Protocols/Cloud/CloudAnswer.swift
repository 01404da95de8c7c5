import Base

/// What a cloud has last said about one query, and when it may be asked again.
///
/// An agent without servers resolves its entries several times a second, while some clouds allow a whole project one
/// request a second. So an answer is reused for a quarter of the time that the search has lasted, from 1 to 30 s.
public struct CloudAnswer: Sendable {
  /// The result of the last lookup that succeeded. An outage of the API does not mean that the machines are gone.
  public private(set) var addresses: [IPAddress] = []
  /// Why the last lookup failed, if it did.
  public private(set) var failure: CloudFailure?
  private var searchStart = Instant.start
  private var expiry: Instant?

  /// A lookup after this long without one begins a new search.
  private static let searchGap = Interval.minutes(5)

  public init() {}

  /// Whether to use this answer instead of asking.
  public func isFresh(at now: Instant) -> Bool { expiry.map { now < $0 } ?? false }

  /// Takes the outcome of a lookup that has just ended.
  public mutating func record(_ result: Result<[IPAddress], CloudFailure>, at now: Instant) {
    if expiry.map({ now - $0 > Self.searchGap }) ?? true { searchStart = now }
    expiry = now + min(max((now - searchStart) * 0.25, .seconds(1)), .seconds(30))
    switch result {
    case .success(let found): (addresses, failure) = (found, nil)
    case .failure(let error): failure = error
    }
  }
}
