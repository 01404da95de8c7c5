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
    private static let prime: UInt64 = 0x0000_0100_0000_01B3

    mutating func add(_ kind: Kind, _ name: String) { hash &+= Self.hash(kind, name) }

    mutating func add(_ kind: Kind, _ name: String, _ value: String) {
      // A non-text byte separates the two.
      var fieldHash = (Self.hash(kind, name) ^ 0xFF) &* Self.prime
      Self.mix(value, into: &fieldHash)
      hash &+= fieldHash
    }

    private static func hash(_ kind: Kind, _ name: String) -> UInt64 {
      var fieldHash = (0xCBF2_9CE4_8422_2325 ^ UInt64(kind.rawValue)) &* prime
      mix(name, into: &fieldHash)
      return fieldHash
    }

    private static func mix(_ text: String, into fieldHash: inout UInt64) {
      for byte in text.utf8 { fieldHash = (fieldHash ^ UInt64(byte)) &* prime }
    }
  }
}
