import Base
import Wire

/// An entry of restic's list of snapshots. The snapshot may be incomplete.
public struct ListedSnapshot: Hashable, Sendable {
  /// All 64 digits.
  public var id: String
  /// By the clock of the host that made it.
  public var time: WallTime
  public var tags: [String]
  public var host: String

  public init(id: String, time: WallTime, tags: [String], host: String = "") {
    self.id = id
    self.time = time
    self.tags = tags
    self.host = host
  }
}

/// What the leader last saw in the repository, apart from the snapshots.
public struct RepositoryFindings: Record, Hashable, Sendable {
  /// The Raft cluster ID of the one cluster that may write; empty if nobody has looked yet.
  public var writer = ""
  /// When another cluster last wrote in spite of that.
  public var foreignWrite: WallTime?
  /// For how long the writer had saved nothing at the last look; nil if this cluster is the writer, or has been.
  public var writerSilence: Interval?
  /// Why the last look has failed; empty if it has not.
  public var failure = ""

  /// The command that makes a cluster the writer.
  public static let takeOverCommand = "nomad volume backup take-over"

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Writer", &writer)
    field("ForeignWrite", &foreignWrite)
    field("WriterSilence", &writerSilence, .sparse)
    field("Failure", &failure)
  }
}
