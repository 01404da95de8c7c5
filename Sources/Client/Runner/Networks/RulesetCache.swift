import Base
import Client
import Mesh
import Reactor
import Synchronization

/// Stays the same while the host's nftables rules do, but at most for five minutes, so that they are also compared
/// without a known cause.
struct RulesetVersion: Equatable, Sendable {
  private let generation: UInt16
  private let period: Int64

  /// The transactions that have only changed elements of the agent's own sets, which nobody needs to look at.
  private static let uncounted = Mutex<UInt16>(0)

  /// Nil if the kernel does not tell.
  static var current: RulesetVersion? {
    let period = (Loop.monotonicNow() - Instant.start).nanoseconds / Interval.minutes(5).nanoseconds
    return uncounted.withLock { count in
      Netlink.rulesetGeneration.map { RulesetVersion(generation: $0 &- count, period: period) }
    }
  }

  /// Returns false if the kernel has refused the changes, and made none. Blocks.
  static func applyUncounted(_ changes: ElementChanges) -> Bool {
    uncounted.withLock { count in
      guard Netlink.commit(changes.batch) else { return false }
      count &+= 1
      return true
    }
  }

  /// `current`, if it covers the rules of iptables, which it does not for the legacy variant. The first call blocks.
  static var ofIPTables: RulesetVersion? { HostNetwork.iptables == .legacy ? nil : current }

  /// The version after one more transaction.
  var next: RulesetVersion { RulesetVersion(generation: generation &+ 1, period: period) }
}

/// Keeps what was read from the firewall until that changes. All threads share it.
final class RulesetCache<Value: Sendable>: Sendable {
  private let last = Mutex<(version: RulesetVersion, value: Value)?>(nil)

  /// Calls `read` unless it has succeeded for this version. A change during the call outdates its result.
  func value(at version: RulesetVersion?, read: () throws(TaskFailure) -> Value) throws(TaskFailure) -> Value {
    if let known = last.withLock({ $0 }), known.version == version { return known.value }
    let value = try read()
    if let version { last.withLock { $0 = (version, value) } }
    return value
  }
}
