import Workload

/// Something about a host that will hurt later. `init` and `join` name each, and `nomad status` those of nodes.
///
/// A flaw is a note and not a diagnostic, so it raises no alert: the cluster works, and the flaw may be harmless there.
public enum HostFlaw: String, CaseIterable, Sendable {
  case noEngine = "engine"
  case noNetworkPlugins = "cni"
  case unsynchronizedClock = "clock"
  case noSharedLimit = "cgroups"

  /// The node attribute, with a value such as `cni,clock`. It is absent on a host without flaws.
  public static let attribute = "unique.nomadd.flaws"

  /// What is wrong and what to do, in one line.
  public var sentence: String {
    switch self {
    case .noEngine: "No container engine is available, so no container can run; install and start Docker or Podman."
    case .noNetworkPlugins:
      "The CNI plugins are missing, so no job can use a bridge network; install containernetworking-plugins and "
        + "restart the agent."
    case .unsynchronizedClock:
      "The clock is not synchronized, and certificates depend on it; install an NTP client such as "
        + "systemd-timesyncd, and run 'timedatectl set-ntp true'."
    case .noSharedLimit:
      "Containers can take the agent's memory; run the engine as root, on cgroups v2 with the memory controller."
    }
  }

  /// The line on the runc whose `--version` has this output; nil unless it is a release from before the fixes.
  ///
  /// Only `init` and `join` print it. The version does not show a distribution's patches, and Debian 12 and 13 have no
  /// newer one, so as a flaw it would stay for ever on a fully updated host.
  public static func sentence(onRuntime output: String) -> String? {
    guard isOldRuntime(output) else { return nil }
    return "runc is older than 1.2.8 or 1.3.3, which fix escapes from containers, and your distribution may not have "
      + "backported all the fixes. Run only images and jobs that you trust, or see docs/security/hardening.md."
  }

  private static func isOldRuntime(_ output: String) -> Bool {
    let words = output.prefix { $0 != "\n" }.split(separator: " ")
    guard words.count == 3, words[0] == "runc" else { return false }
    let numbers = words[2].prefix { $0.isNumber || $0 == "." }.split(separator: ".").compactMap { Int($0) }
    guard numbers.count == 3 else { return false }
    // The fixes also came with the third release candidate of 1.4.0.
    if numbers == [1, 4, 0] { return ["rc.1", "rc.2"].contains { words[2].firstRange(of: $0) != nil } }
    return numbers.lexicographicallyPrecedes(numbers.starts(with: [1, 3]) ? [1, 3, 3] : [1, 2, 8])
  }

  /// The line on parts of a host for which nomadd is written, but with which it was not tested; nil for none.
  public static func sentence(onUntried parts: [String]) -> String? {
    guard !parts.isEmpty else { return nil }
    return "This host has \(listed(parts)), which nomadd provides for but has never been run with; see "
      + "docs/guide/requirements.md."
  }

  /// The line on a clock that is this many seconds ahead of the cluster's; nil if the difference is harmless.
  public static func sentence(onClockOffset seconds: Int64) -> String? {
    guard seconds.magnitude > 10 else { return nil }
    return "The clock is \(seconds.magnitude) s \(seconds > 0 ? "ahead of" : "behind") the server's, and certificates "
      + "depend on both; run an NTP client on each host."
  }

  /// One line for each flaw that a ready node has, beginning with the names of those nodes.
  static func notes(on nodes: [Node]) -> [String] {
    var names: [HostFlaw: [String]] = [:]
    for node in nodes where node.status == Node.ready {
      let flaws = (node.attribute(attribute) ?? "").split(separator: ",").compactMap { HostFlaw(rawValue: String($0)) }
      for flaw in Set(flaws) { names[flaw, default: []].append(node.name) }
    }
    return allCases.compactMap { flaw in names[flaw].map { "\(listed($0)): \(flaw.sentence)" } }
  }
}
