import Base
import Wire

extension NodeCall<ImageFetch, ImageFetchProgress> {
  /// Has a node's container engine get images ahead of their tasks. Repeat the call while the reply is busy: a fetch
  /// that nobody asks about is cancelled. For pushed images, the leader must first let the node read their namespace.
  public static let fetchImages = Self("FetchImages", patience: .seconds(15))
  /// Has a node find the digest that the name of the request's only image stands for in its registry.
  public static let resolveImage = Self("ResolveImage", patience: .seconds(45))
}

extension NodeAttribute {
  /// Marks a client that serves `fetchImages` and `resolveImage`.
  public static let fetchesImages = NodeAttribute("nomadd.fetches_images", "1")
}

/// The keys of a task's `config` that decide which image it gets, with their variables replaced. It is also the body of
/// `PUT /v1/images/resolve`, which needs only `Image`.
public struct TaskImage: Record, Hashable, Sendable {
  public var group = ""
  public var task = ""
  /// `podman`; anything else means `docker`.
  public var driver = ""
  /// For a pushed image, its canonical name.
  public var image = ""
  /// `ImageReference.digest` of a pushed image; empty for one from a registry.
  public var pushedDigest = ""
  /// Without a login, the node uses its operator's.
  public var username = ""
  public var password = ""
  public var forcesPull = false
  /// If the node pulls the image and that fails, its local one must not stand in.
  public var refusesStale: Bool = false
  /// `auth_soft_fail`.
  public var toleratesLoginFailure = false
  /// `image_pull_timeout`, such as `10m`; empty for the node's setting.
  public var pullTimeout = ""
  /// How many instances of the task are going to start on the node.
  public var instances = 0
  /// For `resolveImage`: the node also fetches the image, to tell its volumes.
  public var wantsVolumes: Bool = false

  public init() {}

  public static var fieldOptions: FieldOptions { .sparse }

  public mutating func declare(_ field: inout Fields) {
    field("Group", &group)
    field("Task", &task)
    field("Driver", &driver)
    field("Image", &image)
    field("PushedDigest", &pushedDigest)
    field("RefusesStale", &refusesStale)
    field("Username", &username)
    field("Password", &password)
    field("ForcePull", &forcesPull)
    field("AuthSoftFail", &toleratesLoginFailure)
    field("PullTimeout", &pullTimeout)
    field("Instances", &instances)
    field("Volumes", &wantsVolumes)
  }
}

/// The images that tasks of one job version are going to need on a node.
public struct ImageFetch: NodeCallRequest, Hashable {
  public var nodeID = ""
  public var job = JobKey(id: "")
  /// The `jobModifyIndex` of the version. Only its tasks start from the fetched images without a pull of their own.
  public var jobIndex: UInt64 = 0
  public var images: [TaskImage] = []

  public init() {}

  /// A late fetch does no harm.
  public var effect: NodeCallHeader.Effect? { nil }

  public mutating func declare(_ field: inout Fields) {
    field("NodeID", &nodeID)
    field("JobNamespace", &job.namespace)
    field("JobID", &job.id)
    field("JobIndex", &jobIndex)
    field("Images", &images)
  }
}

/// The reply to an `ImageFetch`, and to `PUT /v1/images/resolve`.
public struct ImageFetchProgress: Record, Hashable, Sendable {
  /// The node is still fetching; ask again at once.
  public var isBusy = false
  /// `sha256:...` for a resolved image. It is empty if no registry has the image, or no node can be asked.
  public var digest = ""
  /// Why an image cannot be had; empty otherwise.
  public var failure = ""
  /// The paths that a resolved image declares as a `VOLUME`; nil if that is not known.
  public var volumes: [String]?

  public init() {}

  public init(isBusy: Bool = false, digest: String = "", failure: String = "") {
    self.isBusy = isBusy
    self.digest = digest
    self.failure = failure
  }

  public mutating func declare(_ field: inout Fields) {
    field("Busy", &isBusy)
    field("Digest", &digest)
    field("Failure", &failure)
    field("Volumes", &volumes)
  }
}
