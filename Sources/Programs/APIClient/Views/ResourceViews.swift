import HTTP

package final class AllocatedResourcesView: ObjectView {
  package var tasks: ViewMap<ResourcesView> { json.view("Tasks") }
  package var taskLifecycles: ViewMap<LifecycleView> { json.view("TaskLifecycles") }
  package var shared: SharedResourcesView { json.view("Shared") }
}

package final class SharedResourcesView: ObjectView {
  package var diskMB: UInt64 { json["DiskMB"]?.unsigned ?? 0 }
  package var networks: [NetworkView] { json.views("Networks") }
  package var ports: [PortView] { json.views("Ports") }
}

/// The resources of a task or a node.
package final class ResourcesView: ObjectView {
  package var cpu: CPUResourcesView { json.view("Cpu") }
  package var memory: MemoryResourcesView { json.view("Memory") }
  package var disk: DiskResourcesView { json.view("Disk") }
  package var networks: [NetworkView] { json.views("Networks") }
  package var devices: [DevicesView] { json.views("Devices") }
}

/// Devices of one model. A node has `instances`, and a task has `ids`.
package final class DevicesView: ObjectView {
  package var name: String { ["Vendor", "Type", "Name"].map { json.text($0) }.joined(separator: "/") }
  package var ids: [String] { json.texts("DeviceIDs") }
  package var instances: [DeviceInstanceView] { json.views("Instances") }
}

package final class DeviceInstanceView: ObjectView {
  package var id: String { json.text("ID") }
  package var isHealthy: Bool { json.flag("Healthy") }
  package var fault: String { "unhealthy: " + json.text("HealthDescription") }
}

package final class CPUResourcesView: ObjectView {
  package var cpuShares: UInt64 { json["CpuShares"]?.unsigned ?? 0 }
}

package final class MemoryResourcesView: ObjectView {
  package var memoryMB: UInt64 { json["MemoryMB"]?.unsigned ?? 0 }
  package var memoryMaxMB: UInt64 { json["MemoryMaxMB"]?.unsigned ?? 0 }
}

package final class DiskResourcesView: ObjectView {
  package var diskMB: UInt64 { json["DiskMB"]?.unsigned ?? 0 }
}

package final class NetworkView: ObjectView {
  package var mode: String { json.text("Mode") }
  package var ip: String { json.text("IP") }
  package var dynamicPorts: [PortView] { json.views("DynamicPorts") }
  package var reservedPorts: [PortView] { json.views("ReservedPorts") }
}

package final class PortView: ObjectView {
  package var label: String { json.text("Label") }
  package var hostIP: String { json.text("HostIP") }
  package var value: Int64 { json.integer("Value") }
  package var to: Int64 { json.integer("To") }
}

/// The resource usage of an allocation, or of one of its tasks.
package final class AllocationStatsView: ObjectView {
  package var resourceUsage: ResourceUsageView { json.view("ResourceUsage") }
  package var tasks: ViewMap<AllocationStatsView> { json.view("Tasks") }
}

package final class ResourceUsageView: ObjectView {
  package var cpuStats: CPUStatsView { json.view("CpuStats") }
  package var memoryStats: MemoryStatsView { json.view("MemoryStats") }
}

package final class CPUStatsView: ObjectView {
  package var measured: [String] { json.texts("Measured") }
  package var totalTicks: Double { json["TotalTicks"]?.number ?? 0 }
}

package final class MemoryStatsView: ObjectView {
  package var measured: [String] { json.texts("Measured") }
  package var rss: UInt64 { json["RSS"]?.unsigned ?? 0 }
  package var usage: UInt64 { json["Usage"]?.unsigned ?? 0 }
}

package final class HostStatsView: ObjectView {
  package var uptime: Int64? { json["Uptime"]?.integer }
  package var cpuTicksConsumed: Double { json["CPUTicksConsumed"]?.number ?? 0 }
  package var cpu: [HostCPUView] { json.views("CPU") }
  package var memory: HostMemoryView { json.view("Memory") }
  package var allocDirStats: HostDiskView { json.view("AllocDirStats") }
  package var diskStats: [HostDiskView] { json.views("DiskStats") }
}

package final class HostCPUView: ObjectView {
  package var cpu: String { json.text("CPU") }
  package var user: String { json.percent("User") }
  package var system: String { json.percent("System") }
  package var idle: String { json.percent("Idle") }
}

package final class HostMemoryView: ObjectView {
  package var total: UInt64 { json["Total"]?.unsigned ?? 0 }
  package var available: UInt64 { json["Available"]?.unsigned ?? 0 }
  package var used: UInt64 { json["Used"]?.unsigned ?? 0 }
  package var free: UInt64 { json["Free"]?.unsigned ?? 0 }
}

package final class HostDiskView: ObjectView {
  package var device: String { json.text("Device") }
  package var mountpoint: String { json.text("Mountpoint") }
  package var size: UInt64 { json["Size"]?.unsigned ?? 0 }
  package var used: UInt64 { json["Used"]?.unsigned ?? 0 }
  package var available: UInt64 { json["Available"]?.unsigned ?? 0 }
  package var usedPercent: String { json.percent("UsedPercent") }
  package var inodesUsedPercent: String { json.percent("InodesUsedPercent") }
}
