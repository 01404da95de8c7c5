import Base
import Wire
import Workload

/// A client's place in the catalog's feed, which decides its next query. It holds no rows, so that a load test can have
/// thousands.
public struct CatalogCursor: Sendable {
  /// The fields that a shard and an edit have in common.
  private struct Stamp: Record {
    var number: Int64 = 0
    var checksum: UInt64 = 0

    mutating func declare(_ field: inout Fields) {
      field("Checksum", &checksum)
      field("Number", &number)
    }
  }

  /// The Raft index up to which the last reply was current.
  public private(set) var index: UInt64 = 0
  /// Whether the next query goes to the leader, whose index is authoritative.
  var needsLeader = false
  private var checksums = [UInt64](repeating: 0, count: CatalogShard.count)
  /// Whether the server should know this position, so that the checksums need not be sent.
  private var isFollowing = false
  private var mayBlock = false

  public init() {}

  /// The query to send now. It blocks if the copy was complete at the last reply.
  public var nextCall: CatalogCall {
    var query = CatalogChangesQuery()
    query.position = checksums.reduce(0, &+)
    query.subscribes = mayBlock
    if !isFollowing { query.checksums = checksums }
    var call = CatalogCall(method: .serviceRegistrationList, namespace: "default", fields: EncodedFields(of: query))
    call.index = mayBlock ? index : 0
    call.allowsStale = !needsLeader
    return call
  }

  /// How long to wait after a call's last reply. Decoding blocks the client's loop, hence 32 ms for a MiB.
  public static func pause(hostCount: Int, replyBytes: Int) -> Interval {
    max(CatalogChanges.spacing(hosts: hostCount), .milliseconds(Int64(replyBytes >> 15)))
  }

  /// Takes the reply to `nextCall`, or a part of it, and returns the changes to apply; nil if `nextCall` must be sent
  /// at once instead.
  public mutating func advance(by reply: [UInt8]) throws(WireError) -> CatalogChanges? {
    let changes = try CatalogChanges(decoding: reply.bytes)
    let newIndex = max(1, try QueryMeta(decoding: reply.bytes).index)
    // After a lower index, either that server lags or a backup was restored.
    needsLeader = newIndex < index && !needsLeader
    // Nomad's server takes the query for an ordinary one, and its index need not be that of the feed.
    guard !needsLeader, changes.isSupported || !isFollowing else {
      isFollowing = false
      mayBlock = false
      return nil
    }
    for bytes in changes.shards.map(\.bytes) + changes.edits.map(\.bytes) {
      let stamp = try Stamp(decoding: bytes.bytes)
      guard (0..<Int64(CatalogShard.count)).contains(stamp.number) else { throw .malformed }
      checksums[Int(stamp.number)] = stamp.checksum
    }
    index = newIndex
    mayBlock = !changes.hasMore
    isFollowing = changes.isSupported && !changes.hasMore
    return changes
  }

  /// A call has failed, so the next one asks for an answer at once.
  public mutating func interrupt() {
    needsLeader = false
    mayBlock = false
  }

  /// The copy has rows from elsewhere. Checksums that no shard has make the next server send all of them.
  mutating func forgetPosition() {
    checksums = checksums.map { _ in 1 }
    isFollowing = false
  }
}
