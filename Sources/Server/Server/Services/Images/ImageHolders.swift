import Base
import State
import Wire
import Workload

/// What the leader has heard about the blobs on the nodes. A new leader asks anew.
struct ImageHolders {
  struct Holder {
    /// Nil until the node has been surveyed.
    var files: Set<String>?
    var surveyedAt = Instant.start
    /// After a failure, other nodes are preferred until then.
    var avoidedUntil = Instant.start
    /// An operator may have made a node ineligible out of distrust, so it only serves what it has.
    var isEligible = true
    /// The namespaces of which the node was told to keep images, and so may read them.
    var namespaces: Set<String> = []
  }

  /// The ready nodes that can run pushed images.
  var nodes: [NodeID: Holder] = [:]

  /// For each unfinished push, the nodes that are receiving it. The first gets the upload.
  var uploads: [ImageReference: [NodeID]] = [:]

  static let copiesWanted = 2

  var isSurveyed: Bool { nodes.values.allSatisfy { $0.files != nil } }

  /// Follows the state's nodes, and returns the processors of all that run pushed images, ready or not.
  @discardableResult mutating func refresh(from state: StateStore) -> Set<String> {
    var ready: [NodeID: Holder] = [:]
    var architectures: Set<String> = []
    state.forEachNode { node in
      guard let architecture = node.attribute(PushedImage.attribute) else { return }
      architectures.insert(architecture)
      guard node.status == Node.ready else { return }
      ready[node.id] = nodes[node.id] ?? Holder()
      ready[node.id]?.isEligible = node.eligibility == Node.eligible
    }
    nodes = ready
    return architectures
  }

  /// The nodes, beginning with those that are receiving the image, or have most of it. The node whose agent has got a
  /// push from its own host is `near`. It comes first unless it must fetch more than the upload that it spares.
  func ranked(for image: PushedImage, near: NodeID? = nil, at now: Instant) -> [NodeID] {
    let blobs = Array(zip(image.files, image.blobs))
    let receiving: [NodeID] = uploads[image.reference] ?? []
    let ranks = nodes.map { id, node -> (Int, Int, Int, Int, NodeID) in
      let missing = blobs.reduce(0) { $0 + (node.files?.contains($1.0) == true ? 0 : $1.1.size) }
      return (
        node.avoidedUntil > now ? 1 : 0, receiving.firstIndex(of: id) ?? .max, id == near ? missing / 2 : missing,
        node.files?.count ?? 0, id
      )
    }
    return ranks.sorted(by: <).map(\.4)
  }

  /// The part of `ranked` that may get a copy.
  func receivers(for image: PushedImage, near: NodeID? = nil, at now: Instant) -> [NodeID] {
    ranked(for: image, near: near, at: now).filter { nodes[$0]?.isEligible == true }
  }

  /// For each image, how many nodes have its rarest blob.
  func copies(of images: [PushedImage]) -> [Int] {
    var counts: [String: Int] = [:]
    for node in nodes.values { for file in node.files ?? [] { counts[file, default: 0] += 1 } }
    return images.map { $0.files.map { counts[$0] ?? 0 }.min() ?? 0 }
  }

  /// The node that should fetch a further copy.
  func target(for image: PushedImage, at now: Instant) -> NodeID? {
    let files = image.files
    return receivers(for: image, at: now).first { nodes[$0]?.files?.isSuperset(of: files) != true }
  }

  /// Notes what a node has answered to an order.
  mutating func record(_ progress: ImageProgress, to order: ImageOrder, from id: NodeID, at now: Instant) {
    guard var node = nodes.removeValue(forKey: id) else { return }
    if order.verb == .survey {
      node.files = Set(progress.files)
    } else if order.verb != .read, !progress.isBusy {
      let files = order.image.files
      node.files = (node.files ?? []).subtracting(files).union(files.filter(progress.files.contains))
      if !progress.failure.isEmpty, !progress.isDamaged { node.avoidedUntil = now + .minutes(1) }
    }
    nodes[id] = node
  }
}
