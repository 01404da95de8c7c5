import HTTP

struct AllocatedResourcesView: APIView {
  let json: JSONValue

  var tasks: ViewMap<ResourcesView> { json.view("Tasks") }
  var taskLifecycles: ViewMap<LifecycleView> { json.view("TaskLifecycles") }
  var shared: SharedResourcesView { json.view("Shared") }
}

struct SharedResourcesView: APIView {
  let json: JSONValue

  var diskMB: UInt64 { json["DiskMB"]?.unsigned ?? 0 }
  var networks: [NetworkView] { json.views("Networks") }
  var ports: [PortView] { json.views("Ports") }
}

/// The resources of a task or a node.
struct ResourcesView: APIView {
  let json: JSONValue

  var cpu: CPUResourcesView { json.view("Cpu") }
  var memory: MemoryResourcesView { json.view("Memory") }
  var disk: DiskResourcesView { json.view("Disk") }
  var networks: [NetworkView] { json.views("Networks") }
}

struct CPUResourcesView: APIView {
  let json: JSONValue

  var cpuShares: UInt64 { json["CpuShares"]?.unsigned ?? 0 }
}

struct MemoryResourcesView: APIView {
  let json: JSONValue

  var memoryMB: UInt64 { json["MemoryMB"]?.unsigned ?? 0 }
  var memoryMaxMB: UInt64 { json["MemoryMaxMB"]?.unsigned ?? 0 }
}

struct DiskResourcesView: APIView {
  let json: JSONValue

  var diskMB: UInt64 { json["DiskMB"]?.unsigned ?? 0 }
}

struct NetworkView: APIView {
  let json: JSONValue

  var mode: String { json.text("Mode") }
  var ip: String { json.text("IP") }
  var dynamicPorts: [PortView] { json.views("DynamicPorts") }
  var reservedPorts: [PortView] { json.views("ReservedPorts") }
}

struct PortView: APIView {
  let json: JSONValue

  var label: String { json.text("Label") }
  var hostIP: String { json.text("HostIP") }
  var value: Int64 { json.integer("Value") }
  var to: Int64 { json.integer("To") }
}

/// The resource usage of an allocation, or of one of its tasks.
struct AllocationStatsView: APIView {
  let json: JSONValue

  var resourceUsage: ResourceUsageView { json.view("ResourceUsage") }
  var tasks: ViewMap<AllocationStatsView> { json.view("Tasks") }
}

struct ResourceUsageView: APIView {
  let json: JSONValue

  var cpuStats: CPUStatsView { json.view("CpuStats") }
  var memoryStats: MemoryStatsView { json.view("MemoryStats") }
}

struct CPUStatsView: APIView {
  let json: JSONValue

  var measured: [String] { json.texts("Measured") }
  var totalTicks: Double { json["TotalTicks"]?.number ?? 0 }
}

struct MemoryStatsView: APIView {
  let json: JSONValue

  var measured: [String] { json.texts("Measured") }
  var rss: UInt64 { json["RSS"]?.unsigned ?? 0 }
  var usage: UInt64 { json["Usage"]?.unsigned ?? 0 }
}

struct HostStatsView: APIView {
  let json: JSONValue

  var uptime: Int64? { json["Uptime"]?.integer }
  var cpuTicksConsumed: Double { json["CPUTicksConsumed"]?.number ?? 0 }
  var cpu: [HostCPUView] { json.views("CPU") }
  var memory: HostMemoryView { json.view("Memory") }
  var allocDirStats: HostDiskView { json.view("AllocDirStats") }
  var diskStats: [HostDiskView] { json.views("DiskStats") }
}

struct HostCPUView: APIView {
  let json: JSONValue

  var cpu: String { json.text("CPU") }
  var user: String { json.percent("User") }
  var system: String { json.percent("System") }
  var idle: String { json.percent("Idle") }
}

struct HostMemoryView: APIView {
  let json: JSONValue

  var total: UInt64 { json["Total"]?.unsigned ?? 0 }
  var available: UInt64 { json["Available"]?.unsigned ?? 0 }
  var used: UInt64 { json["Used"]?.unsigned ?? 0 }
  var free: UInt64 { json["Free"]?.unsigned ?? 0 }
}

struct HostDiskView: APIView {
  let json: JSONValue

  var device: String { json.text("Device") }
  var mountpoint: String { json.text("Mountpoint") }
  var size: UInt64 { json["Size"]?.unsigned ?? 0 }
  var used: UInt64 { json["Used"]?.unsigned ?? 0 }
  var available: UInt64 { json["Available"]?.unsigned ?? 0 }
  var usedPercent: String { json.percent("UsedPercent") }
  var inodesUsedPercent: String { json.percent("InodesUsedPercent") }
}
