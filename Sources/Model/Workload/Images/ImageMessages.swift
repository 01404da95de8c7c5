import Base
import Wire

/// A position in one of an image's blobs, and the bytes there.
public struct ImageChunk: Record, Hashable, Sendable {
  /// An index into `PushedImage.blobs`.
  public var blob = 0
  public var offset = 0
  /// How many bytes a read asks for. Zero means `bytesMax`.
  public var count = 0
  /// A read asks for a `DirectOffer` of the blob's bytes after this chunk.
  public var wantsOffer = false
  /// In an upload, they are compressed with gzip.
  public var data: [UInt8] = []

  /// Before compression. It is below the servers' limit on the bytes of a request that are not ASCII.
  public static let bytesMax = 2_000_000

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Blob", &blob)
    field("Offset", &offset)
    field("Count", &count, .sparse)
    field("WantsOffer", &wantsOffer, .sparse)
    field("Data", &data)
  }
}

/// The request of `Nomadd.UploadImage`, `Nomadd.ReadImage` and `Nomadd.DeleteImage`.
public struct ImageRequest: Record, Sendable {
  public var name = ""
  public var digest = ""
  /// The ID of the node to write to or read from. A read without one asks for the image's record and its holders.
  /// For an upload, a slash and the node's `ImageProgress.ticket` may follow.
  public var holder = ""
  public var chunk = ImageChunk()

  public init() {}

  /// The parts of `holder`.
  public var destination: (node: String, ticket: String) {
    let node: Substring = holder.prefix { $0 != "/" }
    return (String(node), String(holder[node.endIndex...].dropFirst()))
  }

  public mutating func declare(_ field: inout Fields) {
    field("Name", &name)
    field("Digest", &digest)
    field("Holder", &holder)
    field("Chunk", &chunk)
  }
}

extension NodeCall<ImageOrder, ImageProgress> {
  /// Has a node work on its blobs. The last chunk of a layer is answered when the whole layer is verified and flushed.
  public static let imageWork = Self(method: .imageWork, patience: .seconds(45))
}

/// The request of `Image.Work`, with which the leader has a client work on its blobs.
public struct ImageOrder: NodeCallRequest, Hashable {
  /// What the call does.
  public enum Verb: String, WireEnum, Sendable {
    /// Removes the files of `unwanted`, and lists the others.
    case survey
    /// Fetches what other nodes have of the image. It is answered at the end, or with `isBusy` after ten seconds.
    case hold
    case write, read
  }

  public var verb = Verb.survey
  public var nodeID = ""
  public var image = PushedImage()
  public var chunk = ImageChunk()
  public var unwanted: [String] = []

  /// Ends the name of a file whose digest has not been verified yet.
  public static let partialSuffix = ".part"

  public init() {}

  /// A new image can have a layer whose removal is on its way.
  public var effect: NodeCallHeader.Effect? { verb == .hold ? .keeps : unwanted.isEmpty ? nil : .removes }

  public mutating func declare(_ field: inout Fields) {
    field("Verb", &verb)
    field("NodeID", &nodeID)
    field("Image", &image)
    field("Chunk", &chunk)
    field("Unwanted", &unwanted)
  }
}

/// The reply to an `ImageOrder`, and to the requests that lead to one.
public struct ImageProgress: Record, Sendable {
  /// The node is still fetching; ask again.
  public var isBusy = false
  /// Where each incomplete blob continues.
  public var missing: [ImageChunk] = []
  /// Node IDs: where to upload `missing`, or else where the image is.
  public var holders: [String] = []
  /// After a survey all files of the node, and otherwise the complete ones of the image.
  public var files: [String] = []
  /// What was read; empty if the node lacks the blob.
  public var data: [UInt8] = []
  public var offer: DirectOffer?
  /// With it, the node takes the missing chunks at its own HTTP port. The leader gives it only to whoever may push.
  public var ticket: String = ""
  public var image: PushedImage?
  /// Why a node could not do its part; another might.
  public var failure = ""
  /// The failure lies in the image.
  public var isDamaged = false

  public init() {}

  /// A reply that has nothing but a failure.
  public init(failure: String, isDamaged: Bool = false) {
    self.failure = failure
    self.isDamaged = isDamaged
  }

  /// The failure as the error of an RPC; nil without one.
  public var errorText: String? { failure.isEmpty ? nil : CodedError(isDamaged ? 400 : 503, failure).text }

  public mutating func declare(_ field: inout Fields) {
    field("Busy", &isBusy)
    field("Missing", &missing)
    field("Holders", &holders)
    field("Files", &files, .sparse)
    field("Data", &data, .sparse)
    field("Offer", &offer, .sparse)
    field("Ticket", &ticket, .sparse)
    field("Image", &image, .sparse)
    field("Failure", &failure)
    field("Damaged", &isDamaged, .sparse)
  }
}

/// An element of `Images` in the reply of `Nomadd.ListImages`.
public struct ImageListing: Record, Sendable {
  public var image = PushedImage()
  /// Whether the name means this build.
  public var isCurrent = false
  /// How many reachable nodes have its rarest blob; nil while a new leader has found none, but not asked all.
  public var copies: Int?
  /// The jobs with a version or an allocation that names it.
  public var jobs: [String] = []

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field.embed(&image)
    field("Current", &isCurrent)
    field("Copies", &copies)
    field("Jobs", &jobs)
  }
}

extension PushedImage {
  /// In a request of `Nomadd.PushImage`, the ID of the node whose agent has passed it on.
  public static let nearNodeField: StaticString = "NearNode"
}
