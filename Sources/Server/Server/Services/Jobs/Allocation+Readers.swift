import Base
import State
import Wire
import Workload

extension Allocation {
  /// The allocation for the API: without its secrets, and with its resources also in the layout from before Nomad 0.9,
  /// where scripts still look for ports. Storing these copies would make every allocation larger.
  func forReaders() throws(WireError) -> FieldMap {
    var bytes: [UInt8] = []
    withoutIdentities.pack(into: &bytes)
    var record = try FieldMap(bytes.bytes)
    record.set("SigningKeyID", signingKeyID ?? "")
    guard !record.has("SharedResources") else { return record }

    let allocated = try record.map("AllocatedResources")
    var shared = FieldMap()
    shared.adopt("DiskMB", "Networks", from: try allocated.map("Shared"))
    var networks = try shared.maps("Networks")
    var memoryMax: Int64 = 0
    var tasks = try allocated.map("Tasks")
    for name in tasks.names {
      let task = try tasks.map(name)
      var legacy = try task.map("Memory")
      legacy.set("CPU", signed: try task.map("Cpu").signed("CpuShares"))
      legacy.set("DiskMB", signed: 0)
      legacy.adopt("Networks", from: task)
      networks += try task.maps("Networks")
      memoryMax &+= max(try legacy.signed("MemoryMB"), try legacy.signed("MemoryMaxMB"))
      tasks.set(name, map: legacy)
    }
    var sum = try record.map("Resources")
    sum.set("MemoryMaxMB", signed: memoryMax)
    sum.set("Networks", maps: networks.isEmpty ? nil : networks)
    record.set("Resources", map: sum)
    record.set("SharedResources", map: shared)
    record.set("TaskResources", map: tasks)
    return record
  }
}
