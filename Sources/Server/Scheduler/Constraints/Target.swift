import Workload

/// One side of a condition: a literal, or a per-node value.
enum Target: Hashable {
  case literal(String)
  case nodeID, nodeName, datacenter, nodeClass, pool
  case attribute(String)
  case meta(String)
  /// An unknown variable, for which no node has a value.
  case missing

  init(_ text: String) {
    guard text.hasPrefix("${") else {
      self = .literal(text)
      return
    }
    let name = text.dropFirst(2).prefix { $0 != "}" }
    switch name {
    case "node.unique.id": self = .nodeID
    case "node.unique.name": self = .nodeName
    case "node.datacenter": self = .datacenter
    case "node.class": self = .nodeClass
    case "node.pool": self = .pool
    case _ where name.hasPrefix("attr."): self = .attribute(String(name.dropFirst(5)))
    case _ where name.hasPrefix("meta."): self = .meta(String(name.dropFirst(5)))
    default: self = .missing
    }
  }

  /// Nil for a variable.
  var literalText: String? {
    guard case .literal(let text) = self else { return nil }
    return text
  }

  /// Whether the value can differ between nodes of the same `NodeKind`.
  var isUnique: Bool {
    switch self {
    case .nodeID, .nodeName: true
    case .attribute(let name), .meta(let name): name.hasPrefix(Self.uniquePrefix)
    default: false
    }
  }

  static let uniquePrefix = "unique."
}
