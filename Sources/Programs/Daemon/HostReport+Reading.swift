import Configuration
import RPC
import Reactor
import Wire

extension AgentConfiguration {
  /// Nil without `enable_debug`.
  var hostReport: HostReport? {
    guard agent.api.enableDebug || acl.isEnabled else { return nil }
    return HostReport { [dataDirectory] in HostReport.read(directories: Set(["/", dataDirectory ?? "/"]).sorted()) }
  }
}

extension HostReport {
  /// Any other variable may hold a secret.
  private static let shownVariables = ["HOME", "LANG", "PATH", "TZ", "USER"]

  fileprivate static func read(directories: [String]) -> [UInt8] {
    var out: [UInt8] = []
    func pack(_ texts: [(name: String, value: String)]) {
      out.packMapHeader(texts.count)
      for text in texts {
        out.pack(text.name)
        out.pack(text.value)
      }
    }
    out.packMapHeader(6)
    out.pack("Disk" as StaticString)
    let disks = directories.compactMap { HostStatistics.disk(device: "", mountPoint: $0) }
    out.packMapHeader(disks.count)
    for disk in disks {
      out.pack(disk.mountPoint)
      out.packMapHeader(2)
      out.pack("DiskMB" as StaticString)
      out.pack(unsigned: disk.size >> 20)
      out.pack("UsedMB" as StaticString)
      out.pack(unsigned: disk.used >> 20)
    }
    out.pack("Environment" as StaticString)
    let environment = ProcessEnvironment.all
    pack(shownVariables.compactMap { name in environment[name].map { (name, $0) } })
    out.pack("Hosts" as StaticString)
    out.pack(HostStatistics.read("/etc/hosts"))
    out.pack("Network" as StaticString)
    let interfaces = HostSystem.interfaces()
    out.packArrayHeader(interfaces.count)
    for interface in interfaces { pack([("address", "\(interface.address)"), ("name", interface.name)]) }
    out.pack("OS" as StaticString)
    let kernel = ["ostype", "hostname", "osrelease", "version"].map { HostStatistics.read("/proc/sys/kernel/" + $0) }
    out.pack(kernel.joined().split(separator: "\n").joined(separator: " "))
    out.pack("ResolvConf" as StaticString)
    out.pack(HostStatistics.read("/etc/resolv.conf"))
    return out
  }
}
