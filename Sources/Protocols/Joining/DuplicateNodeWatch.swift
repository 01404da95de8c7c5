import Base
import Crypto

/// Detects that a cluster's only server was started from a copy of its data while the original still runs, by probing
/// the server's former address.
///
/// While the original is down, its copy cannot be distinguished from a host that has moved, so the copy starts. If the
/// original returns, the two lead separate clusters and never gossip. Each may have acknowledged writes by then, and
/// only an operator can decide which to keep, so the watch stops neither of them.
///
/// Calling order: `handleTimeout` at `deadline`, and `drive` with the events of connections that it `owns`.
public struct DuplicateNodeWatch: Sendable {
  /// The pause between probes is a tenth of the time since the start, within these limits.
  static let pauseMin = Interval.seconds(5)
  static let pauseMax = Interval.minutes(5)

  /// Whether the last probe was answered by a server with the local server's ID.
  public private(set) var isOriginalRunning = false
  private let address: SocketAddress
  private let serverID: String
  private let name: String
  private let key: PrivateKey
  private let startedAt: Instant
  private var dialer: JoinDialer?
  private var nextProbeAt: Instant

  /// `address` is the server's former address. The ID, the name and the key are this server's.
  public init(at address: SocketAddress, serverID: String, name: String, key: PrivateKey, since now: Instant) {
    self.address = address
    self.serverID = serverID
    self.name = name
    self.key = key
    startedAt = now
    nextProbeAt = now + Self.pauseMin
  }

  /// Whether the connection belongs to a probe that is under way.
  public func owns(_ id: ConnectionID) -> Bool { dialer?.owns(id) ?? false }

  /// When `handleTimeout` must be called next.
  public var deadline: Instant { dialer?.deadline ?? nextProbeAt }

  /// Probes the former address when a probe is due. The CA of `acceptor`, which belongs to this server, signs the token
  /// for the probe.
  public mutating func handleTimeout(beside acceptor: JoinAcceptor, at now: Moment, effects: inout Effects) {
    guard deadline <= now.instant else { return }
    guard dialer == nil else {
      return drive(at: now, &effects) { dialer, effects in dialer.handleTimeout(at: now.instant, effects: &effects) }
    }
    nextProbeAt = now.instant + min(max((now.instant - startedAt) / 10, Self.pauseMin), Self.pauseMax)
    do throws(CryptoError) {
      dialer = JoinDialer(
        with: try acceptor.authority.ownCredential(at: now.wall), key: key, name: name, region: nil,
        servers: [address], retryTimeout: .zero, at: now.instant, effects: &effects)
    } catch {
      effects.log.logRateLimited(
        .warn, "agent", "cannot ask at this server's former address", ["error": "\(error)"], at: now.instant)
    }
  }

  /// Runs `step` to pass an event to the dialer of the current probe, and handles the result if the dialer has
  /// finished.
  public mutating func drive(
    at now: Moment, _ effects: inout Effects, _ step: (inout JoinDialer, inout Effects) -> Void
  ) {
    guard var current = dialer.take() else { return }
    step(&current, &effects)
    switch current.outcome {
    case nil: dialer = current
    case .failure: isOriginalRunning = false
    case .success(let grant):
      // The former address may still reach the local server, which then lists itself at its new address.
      let listed = grant.details.members.first { $0.id == serverID }
      let isOriginal = grant.details.serverID == serverID && listed?.address == "\(address)"
      if isOriginal, !isOriginalRunning {
        effects.log.log(.error, "agent", "this server's original is running", ["address": "\(address)"])
      }
      isOriginalRunning = isOriginal
    }
  }
}

extension ClusterAuthority {
  /// The credential with which a server authenticates to the other servers. With `uses` 0 no use is counted, so no
  /// leader is needed.
  public func ownCredential(uses: UInt8 = 0, at now: WallTime) throws(CryptoError) -> JoinDialer.Credential {
    let end = WallTime(unixNanoseconds: now.unixNanoseconds + 2 * Self.clockTolerance.nanoseconds)
    return .token(try token(for: .server, uses: uses, until: end, beforeQuorum: false, addresses: []))
  }
}
