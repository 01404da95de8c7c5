/// A record of Nomad's snapshot format that is kept verbatim.
public struct SnapshotRecord: Hashable, Sendable {
  /// The byte that precedes the record in a snapshot and says what kind it is.
  public var type: UInt8
  /// One encoded value.
  public var encoded: [UInt8]

  static let node: UInt8 = 0
  static let job: UInt8 = 1
  static let index: UInt8 = 2
  static let evaluation: UInt8 = 3
  static let allocation: UInt8 = 4
  /// Maps indexes to times, for Nomad's garbage collector.
  static let timeTable: UInt8 = 5
  static let launch: UInt8 = 6
  static let jobSummary: UInt8 = 7
  static let jobVersion: UInt8 = 9
  static let deployment: UInt8 = 10
  static let scheduler: UInt8 = 13
  static let cluster: UInt8 = 14
  /// Derived from the jobs when a snapshot is written, and skipped when one is read.
  static let scalingPolicy: UInt8 = 16
  static let legacyKey: UInt8 = 24

  /// Whether the rest of a state is usable when this record cannot be decoded. A record without any field indicates a
  /// damaged file.
  var isSkippableIfCorrupt: Bool {
    let essential = [Self.index, Self.scheduler, Self.cluster, Self.legacyKey, CatalogTable.rootKeys.snapshotType]
    // Without a policy or a role that denies something, a token would have more rights.
    let restrictive = [ACLTableName.policies, .roles].map { $0.objects.storage.snapshotType }
    guard !essential.contains(type), !restrictive.contains(type), let lead = encoded.first else { return false }
    // These are the MessagePack headers of a non-empty fixmap, a map 16 and a map 32.
    return (0x81...0x8F).contains(lead) || lead == 0xDE || lead == 0xDF
  }

  /// The unmodelled tables that this record implies. Precondition: its type is not modelled.
  var unsupportedTables: UnsupportedTables {
    switch type {
    case Self.timeTable: []
    case 8, 15, 20: .other
    default: .all
    }
  }
}
