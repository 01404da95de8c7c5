import APIClient

/// The table of a node's devices, with the allocations that hold them.
enum DeviceTable {
  /// Nil if the node has no devices.
  static func text(of node: NodeView, _ allocations: [AllocationView]) -> String? {
    var holders: [String: String] = [:]
    for allocation in allocations where ["pending", "running", "unknown"].contains(allocation.clientStatus) {
      for id in allocation.allocatedResources.tasks.flatMap({ $0.value.devices }).flatMap(\.ids)
      where holders[id] == nil || allocation.clientStatus == "running" {
        holders[id] = String(allocation.id.prefix(8))
      }
    }
    let rows = node.nodeResources.devices.flatMap { model in
      model.instances.map { [model.name, $0.id, holders[$0.id] ?? "", $0.isHealthy ? "healthy" : $0.fault] }
    }
    return rows.isEmpty ? nil : table([["Device", "ID", "Allocation", "Health"]] + rows)
  }
}
