import Base
import Crypto

/// Asks the leader for the region's private network, on a server that a secret has set up.
///
/// Such a server cannot know whether it founds a cluster or joins one, so it assumes the standard range. A cluster that
/// was secured later has none. If a new server kept its guess there, the ports of tasks would close on each client that
/// it admits.
///
/// Calling order: `ask` while a leader is known, `drive` with the events of connections that it `owns`, and
/// `handleTimeout` at `deadline`.
public struct NetworkInquiry: Sendable {
  /// The pause after a failure starts here, and doubles up to `pauseMax`.
  private static let pauseMin: Interval = .milliseconds(250)
  private static let pauseMax: Interval = .seconds(30)

  /// The region's range, which is empty for none; nil until it is known.
  public private(set) var answer: String?
  private let guess: String
  private let name: String
  private let key: PrivateKey
  private var dialer: JoinDialer?
  private var retryAt: Instant?
  private var pause: Interval = pauseMin

  /// `guess` is the range with which this server runs, and is empty for none. The name and the key are this server's.
  public init(guess: String, name: String, key: PrivateKey) {
    self.guess = guess
    self.name = name
    self.key = key
  }

  /// Whether the region is known to have this server's range.
  public var isConfirmed: Bool { answer == guess }

  /// Whether `ask` or `lead` is to be called.
  public var needsLeader: Bool { answer == nil && dialer == nil && retryAt == nil }

  /// Whether the connection belongs to the request that is under way.
  public func owns(_ id: ConnectionID) -> Bool { dialer?.owns(id) ?? false }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant? { dialer?.deadline ?? retryAt }

  /// This server leads, so its range is the region's.
  public mutating func lead() { answer = guess }

  /// Sends the request. The CA of `acceptor`, which belongs to this server, signs the token for it.
  public mutating func ask(
    _ leader: SocketAddress, beside acceptor: JoinAcceptor, at now: Moment, effects: inout Effects
  ) {
    do throws(CryptoError) {
      dialer = JoinDialer(
        with: try acceptor.authority.ownCredential(at: now.wall), key: key, name: name,
        region: acceptor.authority.region, servers: [leader], retryTimeout: .zero, at: now.instant, effects: &effects)
    } catch {
      fail("\(error)", at: now.instant, &effects)
    }
  }

  /// Gives up on a silent leader, or ends the pause after a failure.
  public mutating func handleTimeout(at now: Moment, effects: inout Effects) {
    if let retryAt, retryAt <= now.instant { self.retryAt = nil }
    drive(at: now, &effects) { dialer, effects in dialer.handleTimeout(at: now.instant, effects: &effects) }
  }

  /// Runs `step` to pass an event to the dialer, and handles the result if that has finished.
  public mutating func drive(
    at now: Moment, _ effects: inout Effects, _ step: (inout JoinDialer, inout Effects) -> Void
  ) {
    guard var current = dialer.take() else { return }
    step(&current, &effects)
    switch current.outcome {
    case nil: dialer = current
    case .failure(let failure): fail(failure.description, at: now.instant, &effects)
    case .success(let grant): answer = grant.details.privateNetwork
    }
  }

  private mutating func fail(_ reason: String, at now: Instant, _ effects: inout Effects) {
    effects.log.logRateLimited(
      .warn, "agent", "cannot ask the leader for the private network; trying again", ["error": reason], at: now)
    retryAt = now + pause
    pause = min(pause * 2, Self.pauseMax)
  }
}
