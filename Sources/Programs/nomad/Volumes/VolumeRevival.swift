import Base
import Flags
import HTTP
import Workload

/// `nomad volume restore` of former copies, which needs no backup.
struct VolumeRevival {
  private let changes: VolumeChanges
  private let copy: FormerCopy
  private let nodeID: String
  /// The volume that it is a copy of.
  private let origin: VolumeHistoryView

  /// Nil unless the word names a copy, or a deleted volume that still has one and is wanted as it was.
  init?(_ word: String, _ changes: VolumeChanges) throws {
    self.changes = changes
    guard let named: FormerCopy = FormerCopy(name: word) else {
      origin = try changes.find(word)
      guard origin.kind == "deleted", ![.snapshot, .node].contains(where: changes.call.flags.isGiven),
        let left: FormerCopy = FormerCopy(name: origin.json.text("DeletedCopy"))
      else { return nil }
      // The servers learn only after a while that it has been erased.
      let isListed: Bool =
        try origin.snapshots.isEmpty || Self.awaitListing(of: left, on: origin.volume.nodeID, changes)
      guard isListed else { return nil }
      (copy, nodeID) = (left, origin.volume.nodeID)
      return
    }
    origin = try changes.find(named.volumeID)
    let wanted: String = changes.call.flags.string(.node)
    let holders: [HeldCopy] = try HeldCopy.all(changes.client).filter { $0.copy.name == word }
      .filter { wanted.isEmpty || $0.node.name == wanted || $0.node.id.hasPrefix(wanted) }
    guard holders.count == 1 else {
      let problem: String = holders.isEmpty ? "no host has that copy" : "several hosts have such a copy, so add -node"
      throw ClientError(text: problem + "; 'nomad volume copies' lists them")
    }
    copy = holders[0].copy
    nodeID = holders[0].node.id
  }

  /// A node lists a new copy within some seconds.
  private static func awaitListing(of copy: FormerCopy, on node: String, _ changes: VolumeChanges) throws -> Bool {
    for _ in 0..<20 {
      if try HeldCopy.all(on: node, changes.client).contains(where: { $0.copy.name == copy.name }) { return true }
      changes.call.system.pause(500)
    }
    return false
  }

  func run() throws -> Int32 {
    let name: String = changes.call.flags.string(.name)
    guard copy.reason != .incomplete || !name.isEmpty else {
      throw ClientError(text: "\(copy.name) is a mirror's copy that was not complete; add -name to look into it")
    }
    // Jobs use the volume that has the name now.
    let successor: VolumeHistoryView? = try changes.list(in: origin.volume.namespace).volumes.first {
      $0.kind == "dynamic" && origin.precedes($0)
    }
    let target: VolumeHistoryView = name.isEmpty ? successor ?? origin : origin
    let replaced: [VolumeHistoryView] = name.isEmpty && target.kind == "dynamic" ? [target] : []
    let warnings: [String] =
      origin.disclosures
      + replaced.map {
        "\($0.label) gets the data of \(copy.name), and its present data is set aside. Its tasks restart."
      }
    guard ImpactWarnings(changes.client, changes.call).confirm({ _ in warnings }) else { return 1 }
    let change: RequestBody<VolumeChangeField> = [
      .action: "restore", .nodeID: .string(nodeID), .formerCopy: .string(copy.name), .name: .string(name),
      .isForced: .bool(changes.call.flags.bool(.force)),
    ]
    try changes.restartingUsers(of: replaced) { () throws(ClientError) in try changes.perform(change, on: target) }
    return 0
  }
}

extension VolumeHistoryView {
  /// The warning before the data of a deleted namespace is restored.
  var disclosures: [String] {
    isOrphaned
      ? ["\(label) is from a deleted namespace. Whoever has access to \(volume.namespace) now will get its data."] : []
  }
}
