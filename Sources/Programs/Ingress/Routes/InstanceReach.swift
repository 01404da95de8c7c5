import Base
import Glibc

/// Finds the instances that a proxy should avoid because its own host does not reach them. It needs no server.
///
/// While all is well, an update costs one connection to each node that shares a service with another. An instance is
/// avoided only after it has itself failed to answer.
struct InstanceReach {
  /// Returns the error number for each address that has not accepted a connection within so many milliseconds.
  typealias Connect = ([SocketAddress], Int32) throws -> [SocketAddress: Int32]

  /// The limit for the nodes of one update. Further ones take turns.
  static let nodesMax = 32
  /// The second wait outlasts TCP's first repetition.
  private static let waits: (first: Int32, second: Int32) = (200, 1300)

  private(set) var unreached: Set<SocketAddress> = []
  /// Whether any router has instances on several nodes.
  private(set) var hasChoice = false
  private var turn = 0

  /// Takes the targets of each router. Returns whether an instance has fallen silent since the last call.
  mutating func update(_ routers: [[NameClaim.Target]], connect: Connect) rethrows -> Bool {
    let spread = routers.filter { targets in targets.contains { $0.nodeID != targets[0].nodeID } }
    let nodes = Dictionary(grouping: spread.joined(), by: \.nodeID).sortedByKey.map { $0.value.map(\.address) }
    hasChoice = !nodes.isEmpty
    turn += 1
    let due = (0..<min(nodes.count, Self.nodesMax)).map { nodes[(turn * Self.nodesMax + $0) % nodes.count] }
    let late = try connect(due.filter(unreached.isDisjoint).map { $0[turn % $0.count] }, Self.waits.first)
    let doubtful = nodes.filter { $0.contains { late[$0] != nil || unreached.contains($0) } }
    let failures = try connect(Array(Set(doubtful.joined()).prefix(InstanceProbes.batchMax)), Self.waits.second)
    defer { unreached = Set(failures.keys) }
    return failures.contains { $0.value != ECONNREFUSED && !unreached.contains($0.key) }
  }
}

extension NamespaceRoutes.Backend {
  /// Leaves out the instances at these addresses, unless none would remain.
  func avoiding(_ unreached: Set<SocketAddress>) -> Self {
    guard !unreached.isEmpty else { return self }
    var backend = self
    backend.instances.removeAll { instance in
      let tagged = instance.tags.compactMap(ServiceTags.port).map(\.port)
      guard let host = IPAddress(instance.address) else { return false }
      return (tagged + ["\(instance.port)"]).compactMap { UInt16($0) }.contains {
        unreached.contains(SocketAddress(host, port: $0))
      }
    }
    return backend.instances.isEmpty ? self : backend
  }
}
