import Base
import Wire

/// The request of `Nomadd.ChangeVolume`. The reply has the `ID` of its `VolumeActivity`.
public struct VolumeChange: Record, Hashable, Sendable {
  /// `include` and `exclude` concern the schedule. `retire`, `find`, `prune` and `survey` are the leader's own.
  public enum Action: String, WireEnum, Sendable {
    case backup, move, restore, include, exclude, retire, prune
    /// These give all volumes of the `application` a second copy on `nodeID`, and end that.
    case mirror, unmirror
    /// Makes the record name the node that has the volume, after the state has gone back to before a move.
    case find
    /// Compares the records with the repository.
    case survey
    /// Makes this cluster the repository's writer.
    case takeOver = "take-over"
    /// These read `path` in a snapshot. They are not queued, and their reply has `Data` in base64: restic's lines of
    /// JSON for a directory's entries, or a file's content.
    case listFiles = "list-files"
    case readFile = "read-file"
  }

  /// What the servers do about the steps that a restore undoes. `nothing` is the empty string on the wire.
  public enum Afterwards: String, WireEnum, Sendable {
    case nothing = ""
    case steps, rollback
  }

  public var action = Action.backup
  /// Empty to include the static volume `name` of the node.
  public var volumeID = ""
  /// The destination. For a restore, empty means the volume's own node.
  public var nodeID = ""
  /// A prefix of the ID of the snapshot to restore; empty for the newest.
  public var snapshot = ""
  /// Restores into a new volume of this name.
  public var name = ""
  /// The IDs of further volumes of the same node and namespace: all switch, or none. A request to move may give names.
  /// For a backup, the leader chooses them.
  public var companions: [String] = []
  /// Relative to the volume's top.
  public var path = ""
  /// A move or a restore neither waits for its turn, nor for a node that is down to stop answering. A mirror gets
  /// another node than its present one.
  public var isForced = false
  /// Restores this `FormerCopy` on the node, and no snapshot.
  public var formerCopy: String = ""
  public var afterwards: Afterwards = .nothing
  /// For `mirror` and `unmirror`: the ID of a job that asks for the volume.
  public var application: String = ""

  /// The limit on the volumes of one change.
  public static let volumesMax = 32
  /// The IDs of all volumes that are changed.
  public var volumeIDs: [String] { [volumeID] + companions }

  public init() {}

  public init(_ action: Action, of volumeID: String) {
    self.action = action
    self.volumeID = volumeID
  }

  public mutating func declare(_ field: inout Fields) {
    field("Action", &action)
    field("VolumeID", &volumeID)
    field("NodeID", &nodeID)
    field("Snapshot", &snapshot)
    field("Name", &name)
    field("Companions", &companions)
    field("Path", &path, .omitEmpty)
    field("IsForced", &isForced, .sparse)
    field("FormerCopy", &formerCopy, .sparse)
    field("Afterwards", &afterwards, .sparse)
    field("Application", &application, .sparse)
  }
}

/// The progress of a `VolumeChange`. Only the leader knows it, and a new leader continues only a restore.
public struct VolumeActivity: Record, Hashable, Sendable {
  /// How far the change has come.
  public enum Phase: Sendable {
    case waiting, working
    /// It is stopping the volumes' tasks, or has stopped them.
    case switching
  }

  /// This is not sent.
  public var phase = Phase.waiting
  public var id = ""
  public var change = VolumeChange()
  /// The current step in words, or the outcome of a change that has succeeded.
  public var text = ""
  /// The compressed bytes that a move has transferred.
  public var sentBytes: Int64 = 0
  public var hasEnded = false
  /// Empty unless the change has failed.
  public var failure = ""
  /// `failure` is known not to name the repository. This is not sent.
  public var isFailurePublic = true

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field.embed(&change)
    field("Text", &text)
    field("SentBytes", &sentBytes)
    field("HasEnded", &hasEnded)
    field("Failure", &failure)
  }
}

/// A restore in place that has begun. Whichever server leads finishes it.
public struct UnfinishedRestore: Record, Hashable, Sendable {
  /// That of its `VolumeActivity`.
  public var id: String = ""
  /// With the full ID of the snapshot.
  public var change: VolumeChange = VolumeChange()
  /// When it began, by the leader's clock. The volume's `modifyTime` is later once it has the restored data.
  public var since: WallTime = WallTime(unixNanoseconds: 0)
  /// The Raft term in which it began.
  public var term: UInt64 = 0
  /// See `VolumeSnapshot.version`.
  public var version: UInt64?
  /// The name of the token that has asked for it.
  public var author: String = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ID", &id)
    field("Change", &change)
    field("Since", &since)
    field("Term", &term)
    field("Version", &version)
    field("Author", &author)
  }
}
