import Base
import CSI
import Wire
import Workload

extension CSIVolume: CatalogRecord {
  /// Several records can name one volume of the storage system.
  fileprivate var storageKey: ScopedName { ScopedName(externalID.isEmpty ? key.name : externalID, in: pluginID) }
}

/// CSI volumes with their claims, and the plugins that the nodes report.
public struct CSITables: Hashable, Sendable {
  private struct Host: TableRecord {
    let key: NodeID
    let plugins: NodePlugins
    let isReachable: Bool
  }

  private(set) var table = Table<CSIVolume>()
  private var aliases = GroupIndex<ScopedName, ScopedName>()
  /// The nodes that run plugins.
  private var hosts = Table<Host>()

  // MARK: Queries

  /// The volumes of all namespaces in the order of their keys, copied into a new array.
  public var volumes: [CSIVolume] { table.all }

  /// Nil if there is no such volume.
  public subscript(key: ScopedName) -> CSIVolume? { table[key] }

  /// The claims on the volume, and on other records for the same storage.
  public func claims(onStorageOf volume: CSIVolume) -> [CSIClaim] {
    aliases[volume.storageKey].flatMap { table[$0]?.claims.values ?? [] }
  }

  /// The IDs of the plugins that a node runs or a volume names, sorted. O(nodes with plugins + volumes).
  public var pluginIDs: [String] {
    var ids: Set<String> = []
    hosts.forEach { ids.formUnion($0.plugins.controllers.names + $0.plugins.nodes.names) }
    table.forEach { ids.insert($0.pluginID) }
    return ids.sorted()
  }

  /// A plugin with its instances on reachable nodes, which may be none. O(nodes with plugins).
  public func plugin(_ id: String, index: UInt64 = 1) -> CSIPlugin {
    var plugin = CSIPlugin()
    plugin.stub.id = id
    plugin.stub.indexes = RecordIndexes(at: index)
    hosts.forEach { if $0.isReachable { plugin.add($0.plugins, of: "\($0.key)") } }
    return plugin
  }

  /// The storage system's name for the claim's node; empty if it is not known.
  public func externalNodeID(of claim: CSIClaim, on volume: CSIVolume) -> String {
    guard claim.externalNodeID.isEmpty, let node = try? NodeID(claim.nodeID) else { return claim.externalNodeID }
    return hosts[node]?.plugins.nodes[volume.pluginID]?.host?.id ?? ""
  }

  // MARK: Changes

  /// Follows a node's record; nil if it was removed. Returns whether any plugin has changed.
  @discardableResult
  mutating func update(_ id: NodeID, from node: Node?, isRegistration: Bool = true) -> Bool {
    guard let node, let plugins = isRegistration ? node.plugins : hosts[id]?.plugins, plugins != NodePlugins() else {
      return hosts.remove(id) != nil
    }
    let host = Host(key: id, plugins: plugins, isReachable: !node.isSilent)
    defer { hosts.store(host) }
    return hosts[id] != host
  }

  mutating func restore(_ given: CSIVolume) {
    var volume = given
    volume.allocations = []
    remove(volume.key)
    table.store(volume)
    aliases.insert(volume.key, into: volume.storageKey)
  }

  private mutating func remove(_ key: ScopedName) {
    if let old = table.remove(key) { aliases.remove(key, from: old.storageKey) }
  }

  private mutating func store(_ given: CSIVolume, at index: UInt64) {
    var volume = given
    volume.indexes = RecordIndexes(at: index, replacing: table[volume.key]?.indexes)
    volume.health.requiresController = plugin(volume.pluginID).attaches(table[volume.key] ?? volume)
    restore(volume)
  }

  /// Applies an entry of the types 35 to 37 or 39. A Nomad leader also writes entries that must fail here.
  mutating func apply(_ type: MessageType, _ body: RawSpan, at index: UInt64) throws(WireError) -> ApplyResult {
    switch type {
    case .csiVolumeRegister:
      for var volume in try CSIRequest(decoding: body).volumes {
        volume.claims = table[volume.key]?.claims ?? [:]
        store(volume, at: index)
      }
    case .csiVolumeDeregister:
      let request = try CSIRequest(decoding: body)
      let keys = request.volumeIDs.map { ScopedName($0, in: request.namespace) }
      for key in keys where table[key]?.claims.isEmpty == false && !request.isForced {
        return .failed(.refused("volume in use: \(key.name)"))
      }
      for key in keys { remove(key) }
    case .csiVolumeClaim: apply(try CSIClaimChange(decoding: body), at: index)
    default: for change in try body.field("Claims", or: [CSIClaimChange]()) { apply(change, at: index) }
    }
    return .done
  }

  private mutating func apply(_ change: CSIClaimChange, at index: UInt64) {
    let id = change.claim.allocationID
    guard var volume = table[change.volume], !id.isEmpty else { return }
    var claim = volume.claims[id] ?? change.claim
    if volume.claims[id] == nil {
      let writers = volume.claims.values.filter { $0.writes }
      let isSecondWriter = claim.writes && !writers.isEmpty && writers.allSatisfy { $0.excludes(claim) }
      guard claim.state == .taken, !isSecondWriter else { return }
    }
    claim.state = change.claim.state
    claim.externalNodeID = externalNodeID(of: claim, on: volume)
    volume.claims[id] = claim.state == .free ? nil : claim
    store(volume, at: index)
  }
}

extension CSIClaim {
  /// Nil if the claim's allocation has been removed.
  public func allocation(in state: StateStore) -> Allocation? {
    AllocationID(allocationID).flatMap { state.allocation($0) }
  }

  /// Nil if the claim's node has been removed.
  public func node(in state: StateStore) -> Node? { (try? NodeID(nodeID)).flatMap { state.node($0) } }
}

extension Node {
  /// Whether the node is down, disconnected or does not answer.
  public var isSilent: Bool { status == Self.down || isUnreachable }
}
