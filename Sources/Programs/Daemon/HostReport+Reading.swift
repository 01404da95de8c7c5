import Configuration
import RPC
import Reactor
import Wire

extension AgentConfiguration {
  /// Nil unless `enable_debug` is set or ACLs are enabled.
  var hostReport: HostReport? {
    guard agent.api.enableDebug || acl.isEnabled else { return nil }
    return HostReport { [dataDirectory] in HostReport.read(directories: Set(["/", dataDirectory ?? "/"]).sorted()) }
  }
}

extension HostReport {
  /// The environment variables that the report shows. Any other may hold a secret.
  private static let shownVariables = ["HOME", "LANG", "PATH", "TZ", "USER"]

  fileprivate static func read(directories: [String]) -> [UInt8] {
    let disks = directories.compactMap { HostStatistics.disk(device: "", mountPoint: $0) }
    let sizes = NameMap<[String: UInt64]>(
      disks.map { ($0.mountPoint, ["DiskMB": $0.size >> 20, "UsedMB": $0.used >> 20]) })
    let variables = NameMap(ProcessEnvironment.all.filter { shownVariables.contains($0.name) })
    let kernel = ["ostype", "hostname", "osrelease", "version"].map { HostStatistics.read("/proc/sys/kernel/" + $0) }
    return EncodedFields { field in
      field.derived("Disk", sizes, .neverNil)
      field.derived("Environment", variables, .neverNil)
      field.derived("Hosts", HostStatistics.read("/etc/hosts"))
      field.derived("Network", each: HostSystem.interfaces()) { ["address": "\($0.address)", "name": $0.name] }
      field.derived("OS", kernel.joined().split(separator: "\n").joined(separator: " "))
      field.derived("ResolvConf", HostStatistics.read("/etc/resolv.conf"))
    }.packed
  }
}
