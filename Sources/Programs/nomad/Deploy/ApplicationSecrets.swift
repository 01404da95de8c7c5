import Base
import Crypto

/// Decides which item of the job's variable holds each secret of a release.
///
/// A release never overwrites an item. A new value for `KEY` becomes the item `KEY__2`, a further *generation*. So only
/// its readers change, and the former version has its own value if the release fails or is reverted.
struct ApplicationSecrets {
  private(set) var items: [String: String] = [:]
  /// See `ApplicationRecord.secretOrigins`.
  private(set) var origins: [String: String] = [:]
  /// The rows of the plan.
  private(set) var changes: [[String]] = []
  /// The item of each secret.
  private(set) var chosen: [String: String] = [:]

  /// 1 for the secret's own name; nil if the item belongs to another secret.
  static func generation(of item: String, for name: String) -> Int? {
    item == name ? 1 : item.hasPrefix(name + "__") ? UInt32(item.dropFirst(name.count + 2)).map(Int.init) : nil
  }

  /// How a converted job refers to an item: in a setting, and in a template.
  private static func references(to item: String) -> [String] { ["${secret.job.\(item)}", "{{ .\(item) "] }

  private static func isRead(_ item: String, by job: String) -> Bool {
    references(to: item).contains { job.contains($0) }
  }

  static func hash(_ value: String) -> String { (Digest.sha256.of(Array(value.utf8)) ?? []).hexadecimal }

  /// `value` is what the files say, and `running` the text of the current job.
  /// A value that `isRemembered` comes from a file that this checkout lacks, and so does not undo a revert.
  mutating func choose(_ name: String, value: String, isRemembered: Bool = false, running: String) {
    let hash = Self.hash(value)
    let known = Set(items.keys).union(origins.keys)
      .compactMap { item in Self.generation(of: item, for: name).map { (number: $0, item: item) } }.sorted { $0 > $1 }
    let current = known.map(\.item).filter { Self.isRead($0, by: running) }
    if isRemembered, origins.values.contains(hash), let item = current.first, items[item] != nil {
      chosen[name] = item
      if items[item] != value { changes.append(["secret", name, "keeps the value of the running version"]) }
      return
    }
    // While the files say what they said before, the cluster's value counts, because somebody may have changed it.
    let kept = (current + known.map(\.item)).first { items[$0] == value || origins[$0, default: hash] == hash }
    let item = kept ?? known.first.map { "\(name)__\($0.number + 1)" } ?? name
    if let stored = items[item], stored != value {
      changes.append(["secret", name, "keeps the value that was set in the cluster"])
    } else if items[item] == nil || !current.contains(item) {
      changes.append(["secret", name, !current.isEmpty ? "changed" : items[item] == nil ? "new" : "kept"])
    }
    items[item] = items[item] ?? value
    // An item keeps its first origin, so that a checkout which still has the old value does not undo a change.
    origins[item] = origins[item] ?? hash
    chosen[name] = item
    if item != name, let first = items[name], first != items[item], Self.hash(first) != origins[name] {
      changes.append(["secret", name, "is read from \(item), not from the item that was set in the cluster"])
    }
  }

  /// Adds a row for each item that the `running` job reads, and that the files now lack or leave empty.
  mutating func noteDropped(from running: String) {
    for item in items.keys.sorted() where Self.isRead(item, by: running) {
      guard !chosen.keys.contains(where: { Self.generation(of: item, for: $0) != nil }) else { continue }
      changes.append(["secret", item, "no longer used: it is empty or gone in the files"])
    }
  }

  /// Chooses the later generations that this job reads.
  func following(_ running: String) -> Self {
    var result = self
    for item in origins.keys where Self.isRead(item, by: running) {
      let name = String(item[..<(item.ranges(of: "__").last?.lowerBound ?? item.endIndex)])
      if Self.generation(of: item, for: name) != nil { result.chosen[name] = item }
    }
    return result
  }

  /// The converted job, reading the chosen items.
  func applied(to job: String) -> String {
    var job = job
    for (name, item) in chosen where name != item {
      for (old, new) in zip(Self.references(to: name), Self.references(to: item)) { job.replace(old, with: new) }
    }
    return job
  }

  /// Forgets the former generations that none of the job's versions reads.
  mutating func prune(keeping versions: String) {
    for item in origins.keys where !chosen.values.contains(item) && !Self.isRead(item, by: versions) {
      guard chosen.keys.contains(where: { Self.generation(of: item, for: $0) != nil }) else { continue }
      items[item] = nil
      origins[item] = nil
    }
  }
}
