import Base
import Raft
import Wire

/// The comparison of states between the servers of a region, as this server sees it.
struct StateChecks: Sendable {
  static let askInterval = Interval.seconds(5)

  /// Last entry that changed the state, and the last mark that was settled: when it is the later one, all is quiet.
  var changedAt: LogIndex = 0
  var settledAt: LogIndex = 0
  /// The newest mark, and what was found there: by this server, by the leader for the region, and by each server (on
  /// the leader, by Raft ID).
  private(set) var mark: LogIndex = 0
  var own: UInt64?
  var agreed: UInt64?
  var reports: [String: UInt64] = [:]
  /// The state of this server is wrong: it answers no reads, leads only if nobody else can, and asks for another.
  var isDoubted = false
  var askAt: Instant?
  /// When the leader compares states next.
  var markAt: Instant?

  /// Once after each election, whatever was changed: a restart may have shown what a server lacks.
  mutating func becomeLeader(at index: LogIndex, next: Instant) {
    changedAt = index
    markAt = next
  }

  mutating func begin(at index: LogIndex) {
    mark = index
    (own, agreed, reports) = (nil, nil, [:])
  }

  enum Verdict: Hashable {
    case open
    case agreed(UInt64)
    /// All servers have reported, and no majority agrees.
    case disagreement
  }

  func verdict(of voters: [String], quorum: Int) -> Verdict {
    var counts: [UInt64: Int] = [:]
    for voter in voters {
      guard let digest = reports[voter] else { continue }
      counts[digest, default: 0] += 1
      if counts[digest] == quorum { return .agreed(digest) }
    }
    return voters.allSatisfy { reports[$0] != nil } ? .disagreement : .open
  }
}

/// What a server tells the leader about its state, or asks of it.
struct StateReport: Hashable {
  /// Raft ID.
  var id = ""
  var mark: UInt64 = 0
  var digest: UInt64 = 0
  /// The sender knows that its state is wrong.
  var wantsState = false

  func encode(into out: inout [UInt8]) {
    out.packMapHeader(4)
    out.pack("Digest" as StaticString)
    out.pack(unsigned: digest)
    out.pack("ID" as StaticString)
    out.pack(id)
    out.pack("Mark" as StaticString)
    out.pack(unsigned: mark)
    out.pack("WantsState" as StaticString)
    out.pack(wantsState)
  }

  init(id: String, mark: UInt64 = 0, digest: UInt64 = 0, wantsState: Bool = false) {
    (self.id, self.mark, self.digest, self.wantsState) = (id, mark, digest, wantsState)
  }

  init(decoding bytes: RawSpan) throws(WireError) {
    var reader = MessagePackReader(bytes)
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "Digest": digest = try reader.readUInt64()
      case "ID": id = try reader.readString()
      case "Mark": mark = try reader.readUInt64()
      case "WantsState": wantsState = try reader.readBool()
      default: try reader.skip()
      }
    }
  }
}
