import Base
import Wire
import Workload

/// The class shared by equivalent nodes. Opaque to peers, so any stable hash of the same fields works.
enum ComputedClass {
  /// `v1:` plus a decimal hash of datacenter, class, attributes, meta and device types. `unique.` keys are excluded.
  static func text(of node: Node, _ attributes: NameMap<String>, _ meta: NameMap<String>, _ capacity: NodeCapacity)
    -> String
  {
    var hasher = ClassHasher()
    hasher.add(.datacenter, node.datacenter)
    hasher.add(.nodeClass, node.nodeClass)
    if !node.nodePool.isEmpty { hasher.add(.nodePool, node.nodePool) }
    for (kind, texts) in [(Kind.attribute, attributes), (.meta, meta)] {
      for (name, value) in texts where !name.utf8.starts(with: "unique.".utf8) {
        hasher.add(kind, name, value)
      }
    }
    for devices in capacity.devices {
      hasher.add(.device, "\(devices.kind.vendor)/\(devices.kind.type)/\(devices.kind.name)")
    }
    return "v1:\(hasher.hash)"
  }

  private enum Kind: UInt8 {
    case datacenter = 1
    case nodeClass, nodePool, attribute, meta, device
  }

  /// Order-independent: each field is hashed separately (FNV-1a) and the hashes are summed.
  private struct ClassHasher {
    private(set) var hash: UInt64 = 0

    mutating func add(_ kind: Kind, _ name: String) { hash &+= Self.hash(kind, name) }

    mutating func add(_ kind: Kind, _ name: String, _ value: String) {
      // A non-text byte separates the two.
      let separated = FNV.hash64(CollectionOfOne<UInt8>(0xFF), from: Self.hash(kind, name))
      hash &+= FNV.hash64(value.utf8, from: separated)
    }

    private static func hash(_ kind: Kind, _ name: String) -> UInt64 {
      FNV.hash64(name.utf8, from: FNV.hash64(CollectionOfOne(kind.rawValue)))
    }
  }
}
