import Base
import Crypto

/// Decides which item of the job's variable holds each secret of a release, and who may replace it.
///
/// A release never overwrites an item. A new value for `KEY` becomes the item `KEY__2`, a further *generation*. So only
/// its readers change, and the former version has its own value if the release fails or is reverted.
struct ApplicationSecrets {
  /// Among the `owners` of a value that is committed, and so is changed by whoever deploys a commit.
  static let everybody = "*"

  private(set) var items: [String: String] = [:]
  /// See `ApplicationRecord.secretOrigins`.
  private(set) var origins: [String: String] = [:]
  /// See `ApplicationRecord.secretOwners`.
  var owners: [String: Set<String>] = [:]
  /// The items that the current version reads.
  var running: Set<String> = []
  /// The rows of the plan.
  private(set) var changes: [DeployPlan.Change] = []
  /// The item of each secret.
  private(set) var chosen: [String: String] = [:]

  /// 1 for the secret's own name; nil if the item belongs to another secret.
  static func generation(of item: String, for name: String) -> Int? {
    item == name ? 1 : item.hasPrefix(name + "__") ? UInt32(item.dropFirst(name.count + 2)).map(Int.init) : nil
  }

  /// The name of the secret that an item is a generation of.
  static func secret(of item: String) -> String {
    let name = String(item[..<(item.ranges(of: "__").last?.lowerBound ?? item.endIndex)])
    return generation(of: item, for: name) == nil ? item : name
  }

  static func hash(_ value: String) -> String { (Digest.sha256.of(Array(value.utf8)) ?? []).hexadecimal }

  /// The latest first.
  private func generations(of name: String) -> [(number: Int, item: String)] {
    Set(items.keys).union(origins.keys)
      .compactMap { item in Self.generation(of: item, for: name).map { (number: $0, item: item) } }.sorted { $0 > $1 }
  }

  /// The item for the `value` that the files have. A value that `isRemembered` comes from a file that this checkout
  /// lacks. It may be older or newer than the running one, and so never replaces that.
  func item(for name: String, value: String, isRemembered: Bool) -> String {
    let hash = Self.hash(value)
    let known = generations(of: name)
    let current = known.map(\.item).filter(running.contains)
    if isRemembered, let item = current.first, items[item] != nil { return item }
    // While the files say what they said before, the cluster's value counts, because somebody may have changed it.
    let kept = (current + known.map(\.item)).first { items[$0] == value || origins[$0, default: hash] == hash }
    return kept ?? known.first.map { "\(name)__\($0.number + 1)" } ?? name
  }

  /// Stores a secret as its `item`.
  mutating func choose(_ name: String, value: String, isRemembered: Bool = false) {
    let item = item(for: name, value: value, isRemembered: isRemembered)
    let hash = Self.hash(value)
    func say(_ text: String) { changes.append(.init("secret", name, text)) }
    if let stored = items[item], stored != value {
      let isOfFiles = origins[item, default: hash] == hash
      say(isOfFiles ? "keeps the value that was set in the cluster" : "keeps the value of the running version")
    } else if items[item] == nil || !running.contains(item) {
      let isRead = generations(of: name).contains { running.contains($0.item) }
      say(isRead ? "changed" : items[item] == nil ? "new" : "kept")
    }
    items[item] = items[item] ?? value
    // An item keeps its first origin, so that a checkout which still has the old value does not undo a change.
    origins[item] = origins[item] ?? hash
    chosen[name] = item
    if item != name, let first = items[name], first != items[item], Self.hash(first) != origins[name] {
      say("is read from \(item), not from the item that was set in the cluster")
    }
  }

  /// The items that the current version reads, and whose secrets the files now lack or leave empty.
  var dropped: [String] { running.filter { items[$0] != nil && chosen[Self.secret(of: $0)] == nil }.sorted() }

  /// The items that the current version reads, and whose secrets get a value that it does not have.
  var replaced: [String] {
    running.sorted().filter { old in
      guard items[old] != nil, let new = chosen[Self.secret(of: old)], !running.contains(new) else { return false }
      // When a service goes, its secret's name may pass to the value of another service.
      return !dropped.contains { origins[$0] == origins[new] }
    }
  }

  /// The latest of the `stored` items of each secret that gets a value which none of them has.
  func superseded(in stored: [String: String]) -> [String] {
    chosen.filter { stored[$0.value] == nil }.keys.sorted().compactMap { name in
      generations(of: name).map(\.item).first { stored[$0] != nil }
    }
  }

  /// Forgets the former generations that are not among the `read` ones.
  mutating func prune(keeping read: Set<String>) {
    for item in origins.keys where !chosen.values.contains(item) && !read.contains(item) {
      guard chosen[Self.secret(of: item)] != nil else { continue }
      (items[item], origins[item], owners[item]) = (nil, nil, nil)
    }
  }
}
