import Base
import Compose
import Crypto
import HTTP

/// Decides which item of the job's variable holds each secret of a release, and who may replace it.
///
/// A release never overwrites an item. A new value for `KEY` becomes the item `KEY__2`, a further *generation*. So only
/// its readers change, and the former version has its own value if the release fails or is reverted.
struct ApplicationSecrets {
  /// Among the `owners` of a value that is committed, and so is changed by whoever deploys a commit.
  static let everybody = "*"

  private(set) var items: [String: String]
  /// See `ApplicationRecord.secretOrigins`.
  private(set) var origins: [String: String]
  /// See `ApplicationRecord.secretOwners`.
  var owners: [String: Set<String>]
  /// The items that the current version reads.
  var running: Set<String>
  /// The rows of the plan.
  private(set) var changes: [DeployPlan.Change] = []
  /// The item of each secret.
  private(set) var chosen: [String: String] = [:]
  /// The items that the new version reads. A file that is kept as it runs may read others than those that were chosen.
  var wanted: Set<String> = []
  /// By secret, its items, the latest first.
  private var generations: [String: [(number: Int, item: String)]] = [:]

  /// The servers' limit for the names and values in one variable.
  static let variableBytesMax = 64 << 10
  /// A smaller value is likely a password, without which data is lost, and giving it up would gain little.
  private static let fileBytesMin = 512

  init(
    items: [String: String] = [:], origins: [String: String] = [:], owners: [String: Set<String>] = [:],
    running: Set<String> = []
  ) {
    (self.items, self.origins, self.owners, self.running) = (items, origins, owners, running)
    for item in Set(items.keys).union(origins.keys) { list(item) }
  }

  /// 1 for the secret's own name; nil if the item belongs to another secret.
  static func generation(of item: String, for name: String) -> Int? {
    item == name ? 1 : item.hasPrefix(name + "__") ? UInt32(item.dropFirst(name.count + 2)).map(Int.init) : nil
  }

  /// The name of the secret that an item is a generation of.
  static func secret(of item: String) -> String {
    guard item.includes("__") else { return item }
    let name = String(item[..<(item.ranges(of: "__").last?.lowerBound ?? item.endIndex)])
    return generation(of: item, for: name) == nil ? item : name
  }

  static func hash(_ value: String) -> String { (Digest.sha256.of(Array(value.utf8)) ?? []).hexadecimal }

  /// What the record keeps of a value, to tell whether another is the same.
  static func mark(_ value: String) -> String { String(hash(value).prefix(markLength)) }
  static let markLength = 16

  private mutating func list(_ item: String) {
    for name in Set([item, Self.secret(of: item)]) {
      guard let number = Self.generation(of: item, for: name) else { continue }
      generations[name] = (generations[name, default: []].filter { $0.item != item } + [(number, item)]).sorted {
        $0 > $1
      }
    }
  }

  /// The item for the `value` that the files have. A value that `isRemembered` comes from a file that this checkout
  /// lacks. It may be older or newer than the running one, and so never replaces that.
  func item(for name: String, value: String, isRemembered: (String) -> Bool) -> String {
    guard let known = generations[name], let latest = known.first else { return name }
    let mark = Self.mark(value)
    let current = known.map(\.item).filter(running.contains)
    // While the files say what they said before, the cluster's value counts, because somebody may have changed it.
    let kept = (current + known.map(\.item)).first {
      items[$0]?.utf8.elementsEqual(value.utf8) == true || origins[$0, default: mark] == mark
    }
    if let item = current.first, item != kept, items[item] != nil, isRemembered(value) {
      // A value that runs under another name is not outdated. It has got this name because its former bearer is gone.
      if !running.contains(where: { origins[$0] == mark }) { return item }
    }
    return kept ?? "\(name)__\(latest.number + 1)"
  }

  /// Stores a secret as its `item`.
  mutating func choose(_ name: String, value: String, isRemembered: (String) -> Bool = { _ in false }) {
    let item = item(for: name, value: value, isRemembered: isRemembered)
    let mark = Self.mark(value)
    func say(_ text: String) { changes.append(.init("secret", name, text)) }
    if let stored = items[item], stored != value {
      let isOfFiles = origins[item, default: mark] == mark
      say(isOfFiles ? "keeps the value that was set in the cluster" : "keeps the value of the running version")
    } else if items[item] == nil || !running.contains(item) {
      let isRead = generations[name, default: []].contains { running.contains($0.item) }
      say(isRead ? "changed" : items[item] == nil ? "new" : "kept")
    }
    items[item] = items[item] ?? value
    // An item keeps its first origin, so that a checkout which still has the old value does not undo a change.
    origins[item] = origins[item] ?? mark
    chosen[name] = item
    list(item)
    if item != name, let first = items[name], first != items[item], Self.mark(first) != origins[name] {
      say("is read from \(item), not from the item that was set in the cluster")
    }
  }

  /// Stores a value that was ordered, whatever the files have said, and returns its item. The secret keeps its owners.
  mutating func assign(_ name: String, value: String) -> String {
    let known: [String] = generations[name, default: []].map(\.item)
    let current: [String] = known.filter(running.contains)
    let same: String? = (current + known).first { items[$0]?.utf8.elementsEqual(value.utf8) == true }
    let item: String = same ?? generations[name]?.first.map { "\(name)__\($0.number + 1)" } ?? name
    items[item] = value
    origins[item] = origins[item] ?? Self.mark(value)
    owners[item] = owners[item] ?? current.first.flatMap { owners[$0] }
    chosen[name] = item
    list(item)
    return item
  }

  /// The items that the current version reads, and whose secrets the files now lack or leave empty.
  var dropped: [String] {
    running.filter { items[$0] != nil && !wanted.contains($0) && chosen[Self.secret(of: $0)] == nil }.sorted()
  }

  /// The `dropped` passwords of URLs that were changed in the cluster, while the whole URL now comes from a file.
  var overruled: [String] {
    dropped.filter { item in
      let name = Self.secret(of: item)
      guard name.hasSuffix("_PASSWORD"), chosen[String(name.dropLast("_PASSWORD".count))] != nil else { return false }
      return origins[item] != nil && origins[item] != items[item].map(Self.mark)
    }.map(Self.secret)
  }

  /// The items that the current version reads, and whose secrets get a value that it does not have.
  var replaced: [String] {
    let droppedOrigins = Set(dropped.map { origins[$0] })
    return running.sorted().filter { old in
      guard items[old] != nil, let new = chosen[Self.secret(of: old)], !running.contains(new) else { return false }
      // When a service goes, its secret's name may pass to the value of another service.
      return !droppedOrigins.contains(origins[new])
    }
  }

  /// The latest of the `stored` items of each secret that gets a value which none of them has.
  func superseded(in stored: [String: String]) -> [String] {
    chosen.filter { stored[$0.value] == nil }.keys.sorted().compactMap { name in
      generations[name]?.map(\.item).first { stored[$0] != nil }
    }
  }

  /// Gives up the former texts of files, the oldest first, until the items fit into a variable. What runs, and what a
  /// failed release would return to, stays. `versions` has the current one first.
  mutating func makeRoom(among versions: [JobView]) throws {
    var excess = items.byteCount - Self.variableBytesMax
    guard excess > 0 else { return }
    let reads = versions.map(SecretReferences.items)
    let needed = wanted.union(running).union(versions.firstIndex(where: \.stable).map { reads[$0] } ?? [])
    let files = items.filter { $0.value.utf8.count >= Self.fileBytesMin }.keys
    let spare = files.filter { origins[$0] != nil && !needed.contains($0) }.map { item in
      (age: reads.firstIndex { $0.contains(item) } ?? .max, item: item)
    }
    for (age, item) in spare.sorted(by: >) where excess > 0 {
      // Its origin stays while a version reads it, so that no other value gets its name.
      excess -= item.utf8.count + (items.removeValue(forKey: item)?.utf8.count ?? 0)
      guard age < versions.count else { continue }
      let text = "its former text gives way, so version \(versions[age].version) cannot be rolled back to"
      changes.append(.init("secret", Self.secret(of: item), text))
    }
    guard excess > 0, let largest = items.max(by: { ($0.value.utf8.count, $0.key) < ($1.value.utf8.count, $1.key) })
    else {
      return
    }
    throw ClientError(
      text:
        "nothing was changed, because the secrets of this release and of the running one exceed 64 KiB by \(excess) "
        + "bytes; the largest is \(Self.secret(of: largest.key)), with \(largest.value.utf8.count); mount what is no "
        + "secret as a file of its own, or put it into the image")
  }

  /// Forgets the former generations that are not among the `read` ones.
  mutating func prune(keeping read: Set<String>) {
    let kept = read.union(chosen.values).union(wanted)
    for item in origins.keys where !kept.contains(item) {
      guard chosen[Self.secret(of: item)] != nil else { continue }
      (items[item], origins[item], owners[item]) = (nil, nil, nil)
    }
  }
}

extension [String: String] {
  /// The size of a variable with these items, as the servers count it.
  var byteCount: Int { reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count } }
}
