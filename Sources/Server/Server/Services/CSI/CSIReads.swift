import ACL
import Base
import CSI
import Diagnostics
import State
import Wire
import Workload

/// Queries about CSI volumes and plugins.
enum CSIReads {
  private static let listing = Listing<CSIVolume> { PageToken(name: "\($0.key.namespace).\($0.key.name)") }

  /// The volumes that a list may show.
  static func visibleVolumes(_ query: StateQuery) -> [CSIVolume] {
    query.state.csi.volumes.filter {
      query.covers($0.key.namespace)
        && query.caller.may(RPCMethod.csiVolumeList.permission, on: .init(namespace: $0.key.namespace))
    }
  }

  /// `CSIVolume.List`.
  static func volumes(_ wanted: CSIRequest, _ query: StateQuery) -> PreparedRead {
    query.reading(nil, in: .csiVolumes) {
      var plugins: [String: CSIPlugin] = [:]
      var all: [CSIVolume] = []
      for volume in visibleVolumes(query) where volume.key.name.hasPrefix(query.options.prefix) {
        guard ["", volume.pluginID].contains(wanted.pluginID),
          wanted.nodeID.isEmpty || volume.claims.values.contains(where: { $0.nodeID == wanted.nodeID })
        else { continue }
        let plugin = plugins[volume.pluginID] ?? query.state.csi.plugin(volume.pluginID)
        plugins[volume.pluginID] = plugin
        // A filter could otherwise be used to guess secrets.
        all.append(plugin.describing(volume).redacted)
      }
      return try listing.reply(.volumes, pageOf: all, query.options) { CSIVolumeStub($0) }
    }
  }

  /// `CSIVolume.Get`.
  static func volume(_ query: StateQuery) throws -> EncodedFields {
    let csi = query.state.csi
    let found = csi[ScopedName(try query.field(.id), in: query.namespace)]
    var volume = found.map { csi.plugin($0.pluginID).describing($0).redacted }
    volume?.allocations = stubs(found?.claims.names ?? [], query)
    return EncodedFields(reply: .volume, volume)
  }

  /// `CSIPlugin.List`.
  static func plugins(_ query: StateQuery) -> EncodedFields {
    let ids = query.state.csi.pluginIDs.filter { $0.hasPrefix(query.options.prefix) }
    let index = query.state.index(ofCatalog: .csiPlugins)
    return EncodedFields(reply: .plugins, ids.map { query.state.csi.plugin($0, index: index).stub })
  }

  /// `CSIPlugin.Get`.
  static func plugin(_ query: StateQuery) throws -> EncodedFields {
    let id = try query.field(.id)
    var plugin = query.state.csi.plugin(id, index: query.state.index(ofCatalog: .csiPlugins))
    plugin.allocations = stubs((plugin.controllers.values + plugin.nodes.values).map { $0.allocationID }, query)
    return EncodedFields(reply: .plugin, query.state.csi.pluginIDs.contains(id) ? plugin : nil)
  }

  private static func stubs(_ ids: [String], _ query: StateQuery) -> [Encoded<AllocationStub>] {
    Set(ids).sorted().compactMap { id in
      guard let allocation = AllocationID(id).flatMap({ query.state.allocation($0) }),
        query.caller.rights.allows(.readJob, in: allocation.jobKey.namespace)
      else { return nil }
      return Encoded(AllocationStub(allocation))
    }
  }

  /// The scheduler's view of a volume.
  static func offer(_ key: ScopedName, in state: StateStore) -> CSIOffer {
    var offer = CSIOffer()
    guard let volume = state.csi[key] else { return offer }
    offer.volume = volume
    offer.plugin = state.csi.plugin(volume.pluginID)
    offer.liveClaims = state.csi.claims(onStorageOf: volume).filter { $0.allocation(in: state)?.isTerminal == false }
    guard offer.plugin.nodes.values.contains(where: { $0.host?.volumesMax != .max }) else { return offer }
    for other in state.csi.volumes where other.pluginID == volume.pluginID && other.key != key {
      for node in Set(other.claims.values.map { $0.nodeID }) { offer.volumeCounts[node, default: 0] += 1 }
    }
    return offer
  }

  /// The problems with claims that have outlived their allocations, one for each volume and node.
  static func diagnostics(in state: StateStore, rights: Rights, at now: WallTime) -> [Diagnostic] {
    var found: NameMap<Diagnostic> = [:]
    for volume in state.csi.volumes where rights.allows(anyOf: [.csiReadVolume, .readJob], in: volume.key.namespace) {
      for claim in volume.claims.values {
        let diagnostic = Diagnostic(
          claim, on: volume, of: claim.allocation(in: state), isSilent: claim.node(in: state)?.isSilent ?? true, at: now
        )
        if let diagnostic { found[diagnostic.key] = diagnostic }
      }
    }
    return found.values
  }
}
