import Base
import Membership

/// The joins in progress, and what has gone wrong with them.
struct Joins: Sendable {
  var loop: JoinLoop
  var hints = JoinHints()
  var hasDialled = false
  /// See `BootstrapView.isForced`.
  var isForced = false
  /// Joins that an operator asked for.
  var commands: [JoinID: LocalCallID] = [:]
  var keyringCommands: [QueryID: LocalCallID] = [:]
  /// Why the last attempt at an address failed, for the quorum report.
  private var failures: [SocketAddress: JoinOutcome] = [:]
  /// The failures that were logged. Each is logged once, until the region is complete and nothing fails.
  private var warnings: Set<String> = []

  /// The most failed members, and the most alive ones, that a round dials. Gossip can invent any number of them.
  static let dialsMax = 16
  private static let lookupRemedy = "; correct the entry, or the name service"

  init(loop: JoinLoop) { self.loop = loop }

  /// Records how a dial of the loop has ended, and returns whether that is news.
  mutating func record(_ outcome: JoinOutcome, warnsAboutMembers: Bool, _ log: inout LogSink) -> Bool {
    let failed = outcome.isSuccess || outcome.result == .ownAddress ? nil : outcome
    if let failure = failed?.failure, warnsAboutMembers || loop.listed.contains(outcome.address) {
      warn("join failed", failure, &log)
    }
    defer { failures[outcome.address] = failed }
    return failures[outcome.address] != failed
  }

  mutating func warn(about lookup: AddressLookup, _ log: inout LogSink) {
    for failure in lookup.failures { warn("failed to resolve a join entry", failure + Self.lookupRemedy, &log) }
  }

  /// Forgets the failures of addresses that are no longer looked for.
  mutating func forgetMendedFailures(_ situation: JoinLoop.Situation) {
    let wanted = Set(loop.candidates + situation.missing)
    failures = failures.filter { wanted.contains($0.key) }
    if situation.isRegionComplete, loop.lookupFailures.isEmpty, failures.keys.allSatisfy(situation.present.contains) {
      warnings = []
    }
  }

  /// A failure that the operator should know about: a configuration mistake or, with `includingUnreachable`, any
  /// failure. `unreached` are the addresses that may belong to a server which was not reached yet.
  func failure(among unreached: [SocketAddress], includingUnreachable: Bool) -> String? {
    var failed = unreached.compactMap { failures[$0] }
    // An address that is no longer among them may still be why peer discovery has not finished.
    if includingUnreachable, failed.isEmpty { failed = failures.values.sorted { "\($0.address)" < "\($1.address)" } }
    let lookups = loop.lookupFailures.sorted()
    let lookupFailure = lookups.isEmpty ? nil : lookups.joined(separator: ", ") + Self.lookupRemedy
    return failed.first(where: \.isMisconfiguration)?.failure ?? lookupFailure
      ?? (includingUnreachable ? failed.first?.failure : nil)
  }

  private mutating func warn(_ message: String, _ failure: String, _ log: inout LogSink) {
    guard warnings.count < 2 * JoinAddresses.countMax, warnings.insert(failure).inserted else { return }
    log.log(.warn, "agent.joiner", message, ["error": failure])
  }
}
