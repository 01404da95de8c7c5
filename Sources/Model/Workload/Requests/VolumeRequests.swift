import Wire

/// The request of `HostVolume.Create` and `HostVolume.Register`, and the log entry of type 75.
public struct VolumeUpsert: Record, Sendable {
  /// With an ID, a stored volume is updated.
  public var volume: HostVolume?
  /// Only in an entry: further volumes of the same node and namespace, which switch with `volume`. nomadd only.
  public var companions: [HostVolume] = []
  /// Only in an entry: it is a decision about their mirrors, and changes nothing else. nomadd only.
  public var changesOnlyMirror: Bool = false

  public init() {}
  /// The entry for a volume that its node has made.
  public init(_ volume: HostVolume) { self.volume = volume }

  /// The records that the entry leaves; nil if one of them is refused, because they change together or not at all.
  public func stored(over former: (ScopedName) -> HostVolume?) -> [HostVolume]? {
    let posted: [HostVolume] = companions + [volume ?? HostVolume()]
    let volumes: [HostVolume] = posted.compactMap { $0.stored(over: former($0.key), onlyMirror: changesOnlyMirror) }
    return volumes.count == posted.count ? volumes : nil
  }

  public mutating func declare(_ field: inout Fields) {
    field("ChangesOnlyMirror", &changesOnlyMirror, .omitEmpty)
    field("Companions", &companions, .omitEmpty)
    field("Volume", &volume)
  }
}

/// Names a volume or a claim to delete: the request of `HostVolume.Delete` and `TaskGroupHostVolumeClaim.Delete`, and
/// the log entries of types 76 and 77.
public struct VolumeDeletion: Record, Sendable {
  /// The namespace of the volume or claim.
  public var namespace = ""
  /// Empty for a claim.
  public var volumeID = ""
  /// Empty for a volume.
  public var claimID = ""
  /// Forget the volume even if its node cannot be asked to delete it.
  public var isForced = false
  /// nomadd only: see `HostVolumeConfig.isErased`.
  public var erases: Bool = false

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("ClaimID", &claimID, .sparse)
    field("Force", &isForced, .sparse)
    field("Namespace", &namespace, .sparse)
    field("NomaddErase", &erases, .omitEmpty)
    field("VolumeID", &volumeID, .sparse)
  }
}

/// The request of `HostVolume.List` and `TaskGroupHostVolumeClaim.List`. An empty field selects all.
public struct VolumeSelection: Record, Sendable {
  /// The whole ID of the volumes' node.
  public var node = ""
  /// The pool of the volumes' node.
  public var pool = ""
  /// The ID of the claims' job.
  public var job = ""
  /// The claims' task group.
  public var group = ""
  /// The name of the claimed volumes.
  public var name = ""

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("JobID", &job, .sparse)
    field("NodeID", &node, .sparse)
    field("NodePool", &pool, .sparse)
    field("TaskGroup", &group, .sparse)
    field("VolumeName", &name, .sparse)
  }
}
