import Base
import Configuration
import Reactor
import Wire
import Workload

/// The host's fingerprint: schedulable resources and node attributes, with Nomad's names and units.
enum HostDescription {
  static var coreCount: Int { HostSystem.processorCount }

  /// Adds the host's resources and attributes to `node`. `directory` is where allocations are stored, and `advertised`
  /// is the address of the HTTP API.
  static func complete(
    _ node: inout NodeDescription, on host: HostFacts, directory: String, advertising advertised: SocketAddress
  ) {
    let cores = coreCount
    let bytes = HostSystem.memoryBytes
    node.cores = UInt16(clamping: cores)
    node.cpuShares = Int64(cores) * megahertz
    node.memoryMB = Int64(clamping: bytes >> 20)
    node.network = network(of: advertised.host, among: host.interfaces)
    var list = [
      ("cpu.frequency", "\(megahertz)"), ("cpu.modelname", processorFields["model name"] ?? ""),
      ("cpu.numcores", "\(cores)"), ("cpu.reservablecores", "\(cores)"), ("cpu.totalcompute", "\(node.cpuShares)"),
      ("cpu.usablecompute", "\(node.cpuShares)"), ("kernel.version", line(of: "/proc/sys/kernel/osrelease")),
      ("memory.totalbytes", "\(bytes)"), ("nomad.advertise.address", "\(advertised)"),
      ("nomad.service_discovery", "true"), ("os.signals", signals),
      ("unique.network.ip-address", node.network?.addresses.first.map { "\($0)" } ?? ""),
    ]
    list += distribution + topology + [("unique.advertise.address", "\(advertised)")]
    if let disk = disk(of: directory) {
      node.diskMB = Int64(clamping: disk.size >> 20)
      list += [
        ("unique.storage.bytesfree", "\(disk.available)"), ("unique.storage.bytestotal", "\(disk.size)"),
        ("unique.storage.volume", disk.device),
      ]
    }
    node.attributes += list.filter { !$0.1.isEmpty }.map { NodeAttribute($0.0, $0.1) }
  }

  // MARK: Processors

  /// The clock rate of one core: the base frequency, else the maximum, else the current one. Single-board computers may
  /// report none, and are assumed to run at 1000 MHz.
  static let megahertz: Int64 = {
    let directory = "/sys/devices/system/cpu/cpu0/cpufreq"
    for name in ["base_frequency", "cpuinfo_max_freq"] {
      if let kilohertz = Int64(line(of: "\(directory)/\(name)")), kilohertz >= 1000 { return kilohertz / 1000 }
    }
    let present = processorFields["cpu MHz"]?.prefix { $0 != "." } ?? ""
    return Int64(present).flatMap { $0 > 0 ? $0 : nil } ?? 1000
  }()

  /// The `/proc/cpuinfo` fields of the first processor.
  private static var processorFields: [String: String] {
    fields(of: HostStatistics.read("/proc/cpuinfo").split(separator: "\n", maxSplits: 64), separator: ":")
  }

  private static var topology: [(String, String)] {
    let nodes = (0..<64).map { ("numa.node\($0).cores", line(of: "/sys/devices/system/node/node\($0)/cpulist")) }
      .filter { !$0.1.isEmpty }
    let isCgroupV2 = !line(of: "/sys/fs/cgroup/cgroup.controllers").isEmpty
    return (nodes.isEmpty ? [("numa.node0.cores", line(of: "/sys/devices/system/cpu/online"))] : nodes) + [
      ("numa.node.count", "\(max(1, nodes.count))"), ("os.cgroups.version", isCgroupV2 ? "2" : "1"),
      ("kernel.arch", ["amd64": "x86_64", "arm64": "aarch64"][NomadVersion.architecture] ?? ""),
    ]
  }

  // MARK: System

  private static let signals =
    "SIGABRT,SIGALRM,SIGBUS,SIGCHLD,SIGCONT,SIGFPE,SIGHUP,SIGILL,SIGINT,SIGIO,SIGIOT,SIGKILL,SIGPIPE,SIGPROF,SIGQUIT,"
    + "SIGSEGV,SIGSTOP,SIGSYS,SIGTERM,SIGTRAP,SIGTSTP,SIGTTIN,SIGTTOU,SIGURG,SIGUSR1,SIGUSR2,SIGWINCH,SIGXCPU,SIGXFSZ"

  private static var distribution: [(String, String)] {
    let release = fields(of: HostStatistics.read("/etc/os-release").split(separator: "\n"), separator: "=")
    let name = release["ID"] ?? ""
    let debian = name == "debian" ? line(of: "/etc/debian_version") : ""
    return [("os.name", name), ("os.version", debian.isEmpty ? release["VERSION_ID"] ?? "" : debian)]
  }

  // MARK: Disk and network

  /// The file system containing a directory, and its device.
  private static func disk(of directory: String) -> HostStatistics.Disk? {
    var best = (device: "", mountPoint: "")
    for mount in HostStatistics.read("/proc/self/mounts").split(separator: "\n") {
      let fields = mount.split(separator: " ")
      guard fields.count > 1 else { continue }
      let place = fields[1]
      let isAncestor = place == "/" || directory == place || directory.hasPrefix(place + "/")
      // A later mount hides an earlier one.
      if isAncestor, place.count >= best.mountPoint.count { best = (String(fields[0]), String(place)) }
    }
    return HostStatistics.disk(device: best.device, mountPoint: directory)
      ?? HostStatistics.disk(device: best.device, mountPoint: best.mountPoint)
  }

  /// The interface with the advertised address, else the one with the default route.
  static func network(of advertised: IPAddress, among all: [InterfaceAddress]) -> NodeNetwork? {
    // Match loopback addresses separately. The loopback interface lists only one of them, so the search below could put
    // tasks on a public interface.
    if advertised.isLoopback {
      var network = NodeNetwork(device: "lo")
      network.addresses = [advertised]
      return network
    }
    guard let main = all.first(where: { $0.address == advertised }) ?? all.first(where: \.hasDefaultRoute) ?? all.first
    else { return nil }
    // Tasks get the first address, and a provider may have put a public one before the private one.
    let ordered = all.filter { $0.address == advertised } + all.filter { $0.address != advertised }
    return network(device: main.name, among: ordered)
  }

  static func network(device: String, among all: [InterfaceAddress]) -> NodeNetwork {
    var network = NodeNetwork(device: device)
    let addresses = all.filter { $0.name == device }.map(\.address)
    let nonLinkLocal = addresses.filter(isNotLinkLocal)
    network.addresses = nonLinkLocal.isEmpty ? addresses : nonLinkLocal
    let hardware = line(of: "/sys/class/net/\(device)/address")
    network.hardwareAddress = hardware == "00:00:00:00:00:00" ? "" : hardware
    if let speed = Int64(line(of: "/sys/class/net/\(device)/speed")), speed > 0 { network.megabits = speed }
    return network
  }

  static func isNotLinkLocal(_ address: IPAddress) -> Bool {
    !["fe80:", "169.254."].contains(where: "\(address)".hasPrefix)
  }

  // MARK: Files

  private static func line(of path: String) -> String {
    String(HostStatistics.read(path).prefix { $0 != "\n" })
  }

  /// Parses lines of the form `name separator value`. If a name repeats, its first value wins.
  private static func fields(of lines: [Substring], separator: Character) -> [String: String] {
    var result: [String: String] = [:]
    for line in lines {
      guard let splitAt = line.firstIndex(of: separator) else { continue }
      let ignored: Set<Unicode.Scalar> = [" ", "\t", "\""]
      let name = String(line[..<splitAt]).trimmed(ignored.contains)
      if result[name] == nil { result[name] = String(line[splitAt...].dropFirst()).trimmed(ignored.contains) }
    }
    return result
  }
}
