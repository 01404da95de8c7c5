import Base

/// The parsed content of Serf's snapshot file, from which a restarted server finds its gossip pool again.
///
/// Serf's lines name only the members that are alive. The line `member:` is our addition. It keeps a member that has
/// failed, or that is of another region, with its tags until a `not-alive:` line follows.
struct Snapshot {
  /// What the file says of one member.
  struct Entry {
    let name: String
    let address: SocketAddress
    /// Nil unless the member has a `member:` line.
    var tags: SerfTags?
  }

  /// In the order in which they were recorded.
  private(set) var members: [Entry] = []
  /// Whether the server has left its pool, and has met no member since.
  private(set) var hasLeft = false
  private(set) var clock: UInt64 = 0
  private(set) var eventClock: UInt64 = 0
  private(set) var queryClock: UInt64 = 0
  private(set) var detachments = Detachments()

  static let membersMax = 10_000

  /// Replays lines in order, skipping unknown and damaged ones. A `leave` line discards everything before it, unless
  /// `rejoinAfterLeave` is set.
  init(lines: [String], rejoinAfterLeave: Bool) {
    var positions: [String: Int] = [:]
    var entries: [Entry?] = []
    for line in lines {
      if line == "leave" {
        guard !rejoinAfterLeave else { continue }
        hasLeft = true
        positions = [:]
        entries = []
        clock = 0
        eventClock = 0
        queryClock = 0
      } else if let entry = Self.entry(in: line) {
        hasLeft = false
        if let old = positions[entry.name] { entries[old] = nil }
        guard positions.count < Self.membersMax else { continue }
        positions[entry.name] = entries.count
        entries.append(entry)
      } else if let rest = Self.rest(of: line, after: "not-alive: ") {
        if let old = positions.removeValue(forKey: String(rest)) { entries[old] = nil }
      } else if let value = Self.rest(of: line, after: "clock: ").flatMap({ UInt64($0) }) {
        clock = value
      } else if let value = Self.rest(of: line, after: "event-clock: ").flatMap({ UInt64($0) }) {
        eventClock = value
      } else if let value = Self.rest(of: line, after: "query-clock: ").flatMap({ UInt64($0) }) {
        queryClock = value
      } else {
        detachments.replay(line)
      }
    }
    members = entries.compactMap { $0 }
  }

  static func aliveLine(_ name: String, _ address: SocketAddress) -> String { "alive: \(name) \(address)" }
  static func goneLine(_ name: String) -> String { "not-alive: \(name)" }

  static func memberLine(_ member: Member) -> String {
    let metadata = member.tags.metadata
    return "member: \(member.name) \(member.address) \(Base64.encode(metadata.bytes))"
  }

  /// Peers choose the names of members and regions. A line break in one would add a record of the peer's choice.
  static func isSingleLine(_ line: String) -> Bool { !line.utf8.contains(UInt8(ascii: "\n")) }

  /// Reads an `alive:` or a `member:` line. A name may contain spaces, so the line is read from its end.
  private static func entry(in line: String) -> Entry? {
    guard var rest = rest(of: line, after: "alive: ") ?? rest(of: line, after: "member: ") else { return nil }
    func takeLastWord() -> String? {
      guard let space = rest.lastIndex(of: " ") else { return nil }
      defer { rest = rest[..<space] }
      return String(rest[rest.index(after: space)...])
    }
    var tags: SerfTags?
    if line.hasPrefix("member: ") {
      guard let word = takeLastWord(), let metadata = try? Base64.decode(word) else { return nil }
      tags = SerfTags(metadata: metadata.bytes)
    }
    guard let address = takeLastWord().flatMap({ SocketAddress($0) }) else { return nil }
    return Entry(name: String(rest), address: address, tags: tags)
  }

  private static func rest(of line: String, after prefix: String) -> Substring? {
    line.hasPrefix(prefix) ? line.dropFirst(prefix.count) : nil
  }
}
