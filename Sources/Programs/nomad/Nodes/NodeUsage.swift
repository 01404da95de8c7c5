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

  /// Fetches usage for each running allocation; those without stats add no usage.
  init(of allocations: [JSONValue], _ client: APIClient) {
    let mebibyte: UInt64 = 1 << 20
    for allocation in allocations.newestFirst where allocation.text("ClientStatus") == "running" {
      count += 1
      let resources = allocation["AllocatedResources"] ?? nil
      allocated.cpu &+= Self.peak(of: resources) { $0["Cpu"]?["CpuShares"]?.unsigned ?? 0 }
      allocated.memory &+= Self.peak(of: resources) { $0["Memory"]?["MemoryMB"]?.unsigned ?? 0 } &* mebibyte
      allocated.disk &+= (resources["Shared"]?["DiskMB"]?.unsigned ?? 0) &* mebibyte
      let path = "/v1/client/allocation/\(allocation.text("ID").percentEncoded())/stats"
      guard let usage = (try? client.get(path))?["ResourceUsage"] else { continue }
      let ticks = usage["CpuStats"]?["TotalTicks"]?.number ?? 0
      used.cpu &+= ticks > 0 && ticks < 1e15 ? UInt64(ticks) : 0
      used.memory &+= usage["MemoryStats"]?["RSS"]?.unsigned ?? 0
    }
  }

  /// What the tasks need at one time, as the scheduler counts it: those that end before the main tasks start, or start
  /// after they end, share their room.
  private static func peak(of resources: JSONValue, _ amount: (JSONValue) -> UInt64) -> UInt64 {
    var phases: [String: UInt64] = [:]
    var sidecars: UInt64 = 0
    for task in resources.members("Tasks") {
      let lifecycle = resources["TaskLifecycles"]?[task.name] ?? .null
      let hook = lifecycle.text("Hook")
      if hook == "prestart", lifecycle.flag("Sidecar") {
        sidecars &+= amount(task.value)
      } else {
        phases[hook == "poststart" ? "" : hook, default: 0] &+= amount(task.value)
      }
    }
    return sidecars &+ (phases.values.max() ?? 0)
  }
}
