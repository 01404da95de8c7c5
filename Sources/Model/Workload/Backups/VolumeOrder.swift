import Base
import Wire

extension NodeCall<VolumeOrder, VolumeProgress> {
  /// Has a node work on a volume's files.
  public static let volumeWork = Self(method: .hostVolumeWork, patience: .seconds(80))
}

/// The request of `HostVolume.Work`, with which the leader has a client work on a volume's files
/// (docs/internals/volume-data.md).
public struct VolumeOrder: NodeCallRequest, Hashable {
  /// What the call does.
  public enum Verb: String, WireEnum, Sendable {
    /// These start a worker process, and are answered at once.
    case backup, restore, measure, send, receive
    /// Like `send` and `receive` in one: copies a plain folder into a volume with a capacity on the same node.
    case convert
    /// These address the worker of `step`. The oldest poll is answered when there is news, or after a second.
    case poll, write, cancel
    /// Makes the copy that this operation has restored or received the volume's directory.
    case adopt
    /// Stops offering the volume, and renames its directory.
    case retire
    /// Tries to connect to `addresses`.
    case probe
    /// Fails unless the node can keep a mirror, and measures its room and the way to `addresses`.
    case inspect
    /// Obeys `mirrorOrders`.
    case mirror
  }

  /// One of the three runs of rsync that make a copy.
  public enum Pass: String, WireEnum, Sendable {
    /// Everything, while tasks write.
    case live
    /// The files that have changed since, whatever their modification times say.
    case changed
    /// Directories, links, metadata and deletions.
    case rest
  }

  public var verb = Verb.poll
  public var nodeID = ""
  /// The ID of the `VolumeActivity`.
  public var operation = ""
  /// Tells the workers of one operation apart.
  public var step = 0
  public var volume = HostVolumeConfig()
  /// Further volumes that `backup` saves in the same pause, or that `adopt` switches together with `volume`.
  public var companions: [HostVolumeConfig] = []
  /// Only for `backup` and `restore`.
  public var repository = BackupRepository()
  /// The snapshot to restore, or the result of `measure`. For `backup`, `isVerified` asks to read it back. For
  /// `measure`, a `fingerprint` asks for nothing but the present one.
  public var snapshot = VolumeSnapshot()
  public var pass = Pass.live
  /// For `write`: output of the other node's rsync, and whether that has ended.
  public var data: [UInt8] = []
  public var isLast = false
  /// For `write`: the `chunkNumber` of the reply that has brought `data`.
  public var chunkNumber = 0
  /// For `poll`: what the other node has offered at its start.
  public var offer: DirectOffer?
  /// For `adopt`: the name of the `FormerCopy` to take in place of a new copy.
  public var formerCopy: String = ""
  /// For `retire`: the time after which a change is to be reported.
  public var abandonedAt: WallTime?
  /// With `abandonedAt`: when the leader has made the order, by its clock.
  public var orderedAt: WallTime?
  /// For `probe`: the ways to another node, each as `HOST:PORT`.
  public var addresses: [String] = []
  /// For `mirror`: one for each of `volumes`.
  public var mirrorOrders: [MirrorOrder] = []

  /// A leader of 0.3.0 moves volumes only between clients with this mark.
  public static let probeAttribute = NodeAttribute("nomadd.probes", "1")

  public init() {}

  /// `volume` and its companions.
  public var volumes: [HostVolumeConfig] { [volume] + companions }

  /// A volume can return to a node before the order to retire its former copy has arrived there.
  public var effect: NodeCallHeader.Effect? { verb == .adopt ? .keeps : verb == .retire ? .removes : nil }

  public mutating func declare(_ field: inout Fields) {
    field("Verb", &verb)
    field("NodeID", &nodeID)
    field("Operation", &operation)
    field("Step", &step)
    field("Volume", &volume)
    field("Companions", &companions, .omitEmpty)
    field("Repository", &repository)
    field("Snapshot", &snapshot)
    field("Pass", &pass)
    field("Data", &data)
    field("IsLast", &isLast)
    field("ChunkNumber", &chunkNumber, .sparse)
    field("Offer", &offer, .sparse)
    field("FormerCopy", &formerCopy, .sparse)
    field("AbandonedAt", &abandonedAt, .sparse)
    field("OrderedAt", &orderedAt, .sparse)
    field("Addresses", &addresses, .sparse)
    field("MirrorOrders", &mirrorOrders, .sparse)
  }
}

/// The reply of `HostVolume.Work`. A failure is the call's error.
public struct VolumeProgress: Record, Hashable, Sendable {
  /// Set when the work has succeeded. After `measure` it has the size, and the time by the node's clock.
  public var result: VolumeSnapshot?
  /// Output of rsync, for the other node.
  public var data: [UInt8] = []
  /// Counts a worker's replies with `data` or a `result` from 1, because they may overtake each other.
  public var chunkNumber = 0
  /// After the start of `receive`: the way that does not lead through the leader.
  public var offer: DirectOffer?
  /// How many bytes have been sent that way since the last reply.
  public var directBytes: UInt32 = 0
  /// After `adopt`, the volume's directory.
  public var path = ""
  /// Where `adopt` or `retire` has put the former directory; empty if there was none.
  public var formerPath = ""
  /// After `retire`: the directory has changed since `VolumeOrder.abandonedAt`.
  public var hasChanged = false
  /// With `hasChanged`: the time of the newest file, by the node's clock; nil if that is not known.
  public var lastWrite: WallTime?
  /// After `probe`: an address that has answered; empty if none has.
  public var answeringAddress = ""
  /// After `inspect`.
  public var inspection: MirrorInspection?
  /// After `mirror`.
  public var mirrorReport: MirrorReport?
  private var companions: [Companion] = []

  private struct Companion: Record, Hashable, Sendable {
    var result: VolumeSnapshot?
    var path = "", formerPath = ""

    mutating func declare(_ field: inout Fields) {
      field("Result", &result)
      field("Path", &path)
      field("FormerPath", &formerPath)
    }
  }

  public init() {}

  public init(result: VolumeSnapshot?, path: String = "", formerPath: String = "") {
    self.result = result
    self.path = path
    self.formerPath = formerPath
  }

  /// Joins the outcomes for `VolumeOrder.volumes`.
  public init(_ parts: [VolumeProgress]) {
    self = parts.first ?? VolumeProgress()
    companions = parts.dropFirst().map { Companion(result: $0.result, path: $0.path, formerPath: $0.formerPath) }
  }

  /// The outcome for each of `VolumeOrder.volumes`.
  public var parts: [VolumeProgress] {
    [self] + companions.map { VolumeProgress(result: $0.result, path: $0.path, formerPath: $0.formerPath) }
  }

  public mutating func declare(_ field: inout Fields) {
    field("Result", &result)
    field("Companions", &companions, .omitEmpty)
    field("Data", &data)
    field("ChunkNumber", &chunkNumber, .sparse)
    field("Offer", &offer, .sparse)
    field("DirectBytes", &directBytes, .sparse)
    field("HasChanged", &hasChanged, .sparse)
    field("LastWrite", &lastWrite, .sparse)
    field("AnsweringAddress", &answeringAddress, .sparse)
    field("Inspection", &inspection, .sparse)
    field("MirrorReport", &mirrorReport, .sparse)
    field("Path", &path)
    field("FormerPath", &formerPath)
  }
}
