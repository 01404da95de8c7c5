import Base
import Client
import Glibc
import Reactor
import Workload

/// The parts of the host's network that all agents on it share. The functions block the calling thread.
enum HostNetwork {
  /// An IPv4 address of one of the host's devices.
  struct Address: Equatable, Sendable {
    let device: String
    let host: UInt32
  }

  /// The directory of named network namespaces, which `ip netns` uses too.
  static let namespaces = GroupNetwork.directory
  static let ipForwardPath = "/proc/sys/net/ipv4/ip_forward"

  static func namespace(of allocation: AllocationID) -> String { "\(namespaces)/\(allocation)" }

  /// Keeps other agents on this host from changing the bridge and the chains meanwhile. Plugins fail when two create
  /// them concurrently. Calls must not nest.
  static func withHostLock<Value>(_ body: () throws(TaskFailure) -> Value) throws(TaskFailure) -> Value {
    let lock = unsafe open("/var/run/nomadd-cni.lock", O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard lock >= 0 else { throw TaskDirectory.failure("lock the CNI plugins") }
    defer { close(lock) }
    _ = lockf(lock, F_LOCK, 0)
    return try body()
  }

  enum IPTables { case missing, legacy, nftables }

  /// Which variant the host had when it was first needed.
  static let iptables: IPTables = {
    let run = ProgramCall(["iptables", "-V"])
    guard run.isSuccess else { return .missing }
    return String(decoding: run.output, as: UTF8.self).contains("nf_tables") ? .nftables : .legacy
  }()

  private static let lastRules = RulesetCache<FirewallRules>()
  private static let lastSaved = RulesetCache<Result<String, TaskFailure>>()
  private static let lastRuleset = RulesetCache<String>()

  static func firewall() throws(TaskFailure) -> FirewallRules {
    try lastRules.value(at: .ofIPTables) { () throws(TaskFailure) in FirewallRules(saved: try savedFirewall()) }
  }

  /// What `iptables-save` prints.
  static func savedFirewall() throws(TaskFailure) -> String {
    try lastSaved.value(at: .ofIPTables) { () throws(TaskFailure) in
      let saved = Result { () throws(TaskFailure) in try listing(["iptables-save"]) }
      // Only the lack of the program is a failure that lasts.
      return iptables == .missing ? saved : .success(try saved.get())
    }.get()
  }

  /// The tables of the family `inet`, which `iptables-save` does not show, without the elements of their sets.
  static func inetRuleset() throws(TaskFailure) -> String {
    try lastRuleset.value(at: .current) { () throws(TaskFailure) in
      try listing(["nft", "--terse", "list", "ruleset", "inet"])
    }
  }

  /// The tables of the family `ip`, without the elements of their sets.
  static func ipRuleset() throws(TaskFailure) -> String { try listing(["nft", "--terse", "list", "ruleset", "ip"]) }

  private static func listing(_ words: [String]) throws(TaskFailure) -> String {
    let run = ProgramCall(words, outputBytesMax: 64 << 20)
    guard run.isSuccess else { throw TaskFailure(.setup, "\(words[0]): \(run.errors)") }
    return String(decoding: run.output, as: UTF8.self)
  }

  /// Applies a `script` of `FirewallRules`.
  static func changeFirewall(_ script: String) throws(TaskFailure) {
    let run = ProgramCall(["iptables-restore", "--wait", "--noflush"], input: Array(script.utf8))
    guard run.isSuccess else { throw TaskFailure(.setup, "iptables-restore: \(run.errors)") }
  }

  /// The directory in `/proc` of one process in each network namespace, by the inode of the namespace.
  static func processesByNamespace() -> [UInt64: String] {
    var found: [UInt64: String] = [:]
    for name in FileTree.names(in: "/proc") where Int32(name) != nil {
      if let inode = inode(of: "/proc/\(name)/ns/net"), found[inode] == nil { found[inode] = "/proc/\(name)" }
    }
    return found
  }

  /// The inode number of the file at `path`, following links.
  static func inode(of path: String) -> UInt64? { OpenedFile(onHost: path)?.status.map { UInt64($0.st_ino) } }

  /// Whether the host has this IPv4 address. True if that cannot be found out.
  static func has(_ address: String) -> Bool {
    ownAddresses?.contains { IPAddress.v4($0.host) == IPAddress(address) } ?? true
  }

  /// The host's IPv4 addresses, including those of devices that are down. Nil if the kernel cannot be asked.
  static var ownAddresses: [Address]? {
    var found: [Address] = []
    var list: UnsafeMutablePointer<ifaddrs>?
    guard unsafe getifaddrs(&list) == 0 else { return nil }
    defer { unsafe freeifaddrs(list) }
    var next = unsafe list
    while let entry = unsafe next?.pointee {
      unsafe next = entry.ifa_next
      guard let own = unsafe entry.ifa_addr, unsafe Int32(own.pointee.sa_family) == AF_INET else { continue }
      let number = unsafe UnsafeRawPointer(own).loadUnaligned(as: sockaddr_in.self).sin_addr.s_addr
      let device = unsafe String(cString: entry.ifa_name)
      found.append(Address(device: device, host: UInt32(bigEndian: number)))
    }
    return found
  }

  /// Whether the host has an IPv6 address of global scope.
  static var hasIPv6: Bool {
    // The columns are the address, the device's index, the length of the prefix and the scope.
    (FileBytes.read("/proc/net/if_inet6", maximum: 4 << 20) ?? "").split(separator: "\n").contains {
      $0.split(separator: " ").dropFirst(3).first == "00"
    }
  }

  /// The IPv4 routes of the main table. The device of an `unreachable` route is `*`.
  static var routes: [(device: String, network: IPNetwork, metric: Int)] {
    // The columns are the device, the destination, the gateway, flags, two counters, the metric and the mask.
    (FileBytes.read("/proc/net/route", maximum: 4 << 20) ?? "").split(separator: "\n").compactMap { line in
      let row = line.split(separator: "\t")
      guard row.count > 7, let base = UInt32(row[1], radix: 16), let mask = UInt32(row[7], radix: 16),
        let network = IPNetwork("\(IPAddress.v4(UInt32(bigEndian: base)))/\(mask.nonzeroBitCount)")
      else { return nil }
      return (String(row[0]), network, Int(row[6]) ?? 0)
    }
  }

  /// Whether the main table has an IPv4 route through the device. True if that cannot be found out.
  static func hasRoute(through device: String) -> Bool {
    FileBytes.read("/proc/net/route", maximum: 4 << 20)?.contains("\n\(device)\t") ?? true
  }

  /// The MTU of the device that has the host's preferred default route for IPv4; nil if there is none.
  static var defaultRouteMTU: Int? {
    let defaults = routes.filter { $0.network.prefixLength == 0 }
    guard let device = defaults.min(by: { $0.metric < $1.metric })?.device else { return nil }
    let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    // A `struct ifreq`: 16 bytes for the name, and then the result.
    var request = [UInt8](repeating: 0, count: 40)
    for (index, byte) in device.utf8.prefix(15).enumerated() { request[index] = byte }
    return unsafe request.withUnsafeMutableBytes { bytes in
      guard let start = bytes.baseAddress, unsafe ioctl(descriptor, UInt(SIOCGIFMTU), start) == 0 else { return nil }
      return Int(unsafe bytes.loadUnaligned(fromByteOffset: 16, as: Int32.self))
    }
  }

  /// The IPv4 addresses in the network namespace of a process, which is given by its directory in `/proc`.
  static func addresses(of process: String) -> Set<String> {
    addresses(inTrie: FileBytes.read("\(process)/net/fib_trie", maximum: 64 << 20) ?? "")
  }

  /// A line for each IPv4 address and each route of the main table in the namespace at `path`, sorted.
  static func addressesAndRoutes(in path: String) throws(TaskFailure) -> [String] {
    do throws(LoopError) {
      let own = addresses(inTrie: try NetworkNamespace.table("fib_trie", in: path))
      // The columns are the device, the destination, the gateway, flags, two counters, the metric and the mask.
      let rows = try NetworkNamespace.table("route", in: path).split(separator: "\n").dropFirst()
      let routes = rows.map { $0.split(separator: "\t") }.filter { $0.count > 7 }
      return (own.map { "address \($0)" } + routes.map { "route \($0[0]) \($0[1])/\($0[7]) \($0[2])" }).sorted()
    } catch {
      throw TaskFailure(.setup, "\(error)")
    }
  }

  private static func addresses(inTrie text: String) -> Set<String> {
    // The table of routes has a line `|-- ADDRESS`, and below it `/32 host LOCAL` if the namespace has that address.
    var found: Set<String> = []
    var address = ""
    for line in text.split(separator: "\n") {
      let words = line.split(separator: " ")
      if words.first == "|--", let last = words.last { address = String(last) }
      if words == ["/32", "host", "LOCAL"] { found.insert(address) }
    }
    return found
  }
}
