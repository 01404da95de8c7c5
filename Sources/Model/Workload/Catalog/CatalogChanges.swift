import Base
import Wire

/// The fields by which `ServiceRegistration.List` asks for `CatalogChanges`. Nomad's servers ignore them.
public struct CatalogChangesQuery: Record, Sendable {
  /// The sum of the client's checksums; nil in an ordinary query. It names the content of a copy and not a place in one
  /// server's history, so it holds on every server, and across restarts and restores.
  public var position: UInt64?
  /// The checksum of each of the client's shards; empty while the client expects its position to be known.
  public var checksums: [UInt64] = []
  /// The client takes further changes as parts of the reply, instead of asking for each.
  public var subscribes: Bool = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("NomaddPosition", &position, .omitEmpty)
    field("NomaddShardChecksums", &checksums, .omitEmpty)
    field("NomaddSubscribes", &subscribes, .omitEmpty)
  }
}

/// The reply to a `CatalogChangesQuery`: the edits since its position, or else the shards that differ.
public struct CatalogChanges: Record, Sendable {
  /// False in the reply of a server that has taken the query for an ordinary one.
  public var isSupported = false
  /// Oldest first.
  public var edits: [Encoded<CatalogEdit>] = []
  public var shards: [Encoded<CatalogShard>] = []
  /// Further shards differ. They did not fit into this reply, or the query lacked the checksums to tell which.
  public var hasMore = false

  public init() {}

  /// A reply of one of nomadd's servers.
  public init(edits: [Encoded<CatalogEdit>]) {
    isSupported = true
    self.edits = edits
  }

  /// The least time between two replies to one client. Changes in that time come together, so however fast the catalog
  /// changes, the servers of a region send at most 8,000 replies a second.
  public static func spacing(hosts: Int) -> Interval { .milliseconds(Int64(min(max(hosts / 8, 20), 10_000))) }

  public mutating func declare(_ field: inout Fields) {
    field("NomaddEdits", &edits, .omitEmpty)
    field("NomaddHasMore", &hasMore, .omitEmpty)
    field("NomaddShards", &shards, .omitEmpty)
    field("NomaddSupportsShards", &isSupported)
  }
}

/// Inserts, replaces or removes one row of a shard. It needs no key, because shards with equal checksums have the same
/// rows in the same order.
public struct CatalogEdit: Record, Sendable {
  /// The shard's number.
  public var number: Int64 = 0
  /// The shard's checksum afterwards.
  public var checksum: UInt64 = 0
  /// The raw value of a `CatalogShard.List`.
  public var list: Int64 = 0
  public var offset: Int64 = 0
  /// Whether the row at `offset` goes.
  public var removes = false
  /// The row to put at `offset`; empty for none.
  public var row = Encoded<Untyped>()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Checksum", &checksum)
    field("List", &list, .omitEmpty)
    field("Number", &number)
    field("Offset", &offset, .omitEmpty)
    field("Removes", &removes, .omitEmpty)
    field("Row", &row, .omitEmpty)
  }
}

extension CatalogShard {
  /// The lists of a shard. Their raw values are part of the protocol.
  public enum List: Int, CaseIterable, Sendable {
    case instances, hosts, members, jobs, allocations, policies

    /// The list's field in an encoded shard.
    public var field: StaticString {
      switch self {
      case .instances: "Instances"
      case .hosts: "Hosts"
      case .members: "Members"
      case .jobs: "Jobs"
      case .allocations: "Allocations"
      case .policies: "Policies"
      }
    }
  }

  /// Throws if the edit was not made for this shard's rows. A list of a later version is ignored.
  public mutating func apply(_ edit: CatalogEdit) throws(WireError) {
    switch List(rawValue: Int(clamping: edit.list)) {
    case .instances: try instances.apply(edit)
    case .hosts: try hosts.apply(edit)
    case .members: try members.apply(edit)
    case .jobs: try jobs.apply(edit)
    case .allocations: try allocations.apply(edit)
    case .policies: try policies.apply(edit)
    case nil: break
    }
    checksum = edit.checksum
  }
}

extension Array where Element: Record {
  fileprivate mutating func apply(_ edit: CatalogEdit) throws(WireError) {
    let start = Int(clamping: edit.offset)
    let length = edit.removes ? 1 : 0
    guard start >= 0, start <= count - length else { throw .malformed }
    let row = try Encoded<Element>(bytes: edit.row.bytes).decoded()
    replaceSubrange(start..<start + length, with: row.map { [$0] } ?? [])
  }
}
