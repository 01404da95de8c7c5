import HTTP

/// Allocated and used resources of a node's allocations.
struct NodeUsage {
  /// MHz and bytes.
  struct Amount: Equatable {
    var cpu: UInt64 = 0
    var memory: UInt64 = 0
    var disk: UInt64 = 0
  }

  private(set) var allocated = Amount()
  private(set) var used = Amount()
  private(set) var count = 0

  /// Fetches usage for each non-terminal allocation; those without stats add no usage.
  init(of allocations: [JSONValue], _ client: APIClient) {
    let mebibyte: UInt64 = 1 << 20
    for allocation in allocations.newestFirst
    where !["complete", "failed", "lost"].contains(allocation.text("ClientStatus")) {
      count += 1
      let resources = allocation["AllocatedResources"] ?? nil
      for task in resources.members("Tasks") {
        allocated.cpu &+= task.value["Cpu"]?["CpuShares"]?.unsigned ?? 0
        allocated.memory &+= (task.value["Memory"]?["MemoryMB"]?.unsigned ?? 0) &* mebibyte
      }
      allocated.disk &+= (resources["Shared"]?["DiskMB"]?.unsigned ?? 0) &* mebibyte
      let path = "/v1/client/allocation/\(allocation.text("ID").percentEncoded())/stats"
      guard let usage = (try? client.get(path))?["ResourceUsage"] else { continue }
      let ticks = usage["CpuStats"]?["TotalTicks"]?.number ?? 0
      used.cpu &+= ticks > 0 && ticks < 1e15 ? UInt64(ticks) : 0
      used.memory &+= usage["MemoryStats"]?["RSS"]?.unsigned ?? 0
    }
  }
}
