import Base
import Client
import Reactor

/// Notices when the firewall has lost the rules by which Podman maps the ports of a container, as at a flush.
///
/// Docker's proxy keeps such ports open, and Podman has none. Nor can its API write the rules again: it lacks
/// `podman network reload`, and once the chains are deleted, 5.8.2 can neither disconnect nor connect the container.
final class PodmanPortWatch {
  enum Finding {
    /// The rules have been seen for the first time.
    case mapped
    /// The last finding.
    case lost
  }

  private struct Entry {
    var wasMapped: Bool
    var isMissing = false
    let notify: (Finding) -> Void
  }

  var warn: (String) -> Void = { _ in }
  private let loop: Loop
  /// By the container's ID.
  private var entries: [String: Entry] = [:]
  private var timer: DelayedCall?
  private var isComparing = false
  private var hasWarned = false

  /// A comparison starts one process, `iptables-save`.
  private static let comparisonInterval = Interval.seconds(10)

  init(on loop: Loop) { self.loop = loop }

  /// Unless the running container `wasMapped`, it is dropped if it has no rules now: Podman may write them with `nft`,
  /// and needs none for a rootless container.
  func add(_ container: String, wasMapped: Bool, notify: @escaping (Finding) -> Void) {
    entries[container] = Entry(wasMapped: wasMapped, notify: notify)
    if !isComparing { compare() }
  }

  func remove(_ container: String) {
    entries[container] = nil
    if entries.isEmpty { timer?.cancel() }
  }

  private func compare() {
    timer?.cancel()
    isComparing = true
    // The rules of a container that is added meanwhile may be younger than what is read.
    let containers = entries.keys.sorted()
    loop.submitWork { () -> Result<Set<String>, TaskFailure> in
      Result { () throws(TaskFailure) in Self.mapped(containers, in: try HostNetwork.savedFirewall()) }
    } completion: { [self] (result: Result<Set<String>, TaskFailure>) in
      switch result {
      case .success(let mapped): for container in containers { note(container, isMapped: mapped.contains(container)) }
      case .failure(let failure): note(failure, comparing: containers)
      }
      isComparing = false
      guard entries.values.allSatisfy(\.wasMapped) else { return compare() }
      guard !entries.isEmpty else { return }
      timer = DelayedCall(on: loop, after: Self.comparisonInterval) { [weak self] in self?.compare() }
    }
  }

  /// Rules count as lost when they are missing twice in a row. They are also gone for a moment while somebody reloads
  /// them, and when the container ends.
  private func note(_ container: String, isMapped: Bool) {
    guard let entry = entries[container] else { return }
    if isMapped {
      entries[container] = Entry(wasMapped: true, notify: entry.notify)
      if !entry.wasMapped { entry.notify(.mapped) }
    } else if entry.wasMapped, !entry.isMissing {
      entries[container]?.isMissing = true
    } else {
      entries[container] = nil
      if entry.wasMapped { entry.notify(.lost) }
    }
  }

  /// A host need not have iptables, unless it has shown rules before.
  private func note(_ failure: TaskFailure, comparing containers: [String]) {
    for container in containers where entries[container]?.wasMapped == false { entries[container] = nil }
    guard !hasWarned, entries.values.contains(where: \.wasMapped) else { return }
    hasWarned = true
    warn("cannot check the ports of Podman's containers: \(failure.text)")
  }

  /// Those of `containers` whose ports can be reached, by the output of `iptables-save`.
  ///
  /// With the CNI plugins (Podman 4.3.1) and with Netavark (5.8.2), `PREROUTING` jumps to a chain `*-HOSTPORT-DNAT`,
  /// where the comment of each rule has the ID of its container.
  static func mapped(_ containers: [String], in saved: String) -> Set<String> {
    let rules = saved.split(separator: "\n").filter { $0.contains("-HOSTPORT-DNAT") }.map { $0.split(separator: " ") }
    let reached = Set(rules.filter { $0.starts(with: ["-A", "PREROUTING"]) }.compactMap(\.last))
    let words = rules.filter { $0.count > 2 && $0[0] == "-A" && reached.contains($0[1]) }.joined()
    return Set(words.map { String($0.filter(\.isHexDigit)) }).intersection(containers)
  }
}
