import Base
import CLibUV
import CSystem
import Glibc

/// One address of a network interface, as listed by the system.
public struct HostInterface: Hashable, Sendable {
  /// The interface's name, such as `eth0`.
  public var name: String
  /// One IPv4 or IPv6 address; an interface with several is listed once for each.
  public var address: IPAddress
  /// Number of bits in the network part of `address`.
  public var prefixLength: Int
  /// Whether the host's default route leads through this interface.
  public var hasDefaultRoute: Bool
}

/// Information about this host from the operating system.
public enum HostSystem {
  /// The host name; `localhost` if the system has none.
  public static var name: String {
    var bytes = [CChar](repeating: 0, count: 256)
    var size = bytes.count
    let code = unsafe bytes.withUnsafeMutableBufferPointer { unsafe uv_os_gethostname($0.baseAddress, &size) }
    guard code == 0 else { return "localhost" }
    return String(decoding: bytes.prefix(size).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Whether no NTP client keeps the wall clock right, by the rule of `timedatectl`: the kernel's bound on its error
  /// has grown to the limit of 16 seconds.
  public static var isClockUnsynchronized: Bool { csystem_clock_error_max() >= 16_000_000 }

  /// The ID that Linux generates at each boot; nil if there is none.
  public static var bootID: String? { beginning(of: "/proc/sys/kernel/random/boot_id", count: 36) }

  /// The ID generated when this system was installed, 32 hexadecimal digits; nil if there is none, as in many
  /// containers.
  public static var machineID: String? {
    guard let id = beginning(of: "/etc/machine-id", count: 32), id.allSatisfy(\.isHexDigit) else { return nil }
    return id
  }

  private static func beginning(of path: String, count: Int) -> String? {
    guard let file = unsafe fopen(path, "re") else { return nil }
    defer { unsafe fclose(file) }
    var bytes = [UInt8](repeating: 0, count: count)
    let size = unsafe bytes.withUnsafeMutableBytes { unsafe fread($0.baseAddress, 1, $0.count, file) }
    return size == count ? String(decoding: bytes, as: UTF8.self) : nil
  }

  /// Addresses of the interfaces that are up, in the system's order; empty after an error.
  public static func interfaces() -> [HostInterface] {
    var list: UnsafeMutablePointer<uv_interface_address_t>?
    var count: Int32 = 0
    guard unsafe uv_interface_addresses(&list, &count) == 0, let entries = unsafe list else { return [] }
    defer { unsafe uv_free_interface_addresses(entries, count) }
    let defaultInterface = defaultRouteInterface()
    var result: [HostInterface] = []
    for index in 0..<Int(count) {
      let entry = unsafe entries[index]
      let name = unsafe String(cString: entry.name)
      let isIPv6 = unsafe Int32(entry.address.address4.sin_family) == AF_INET6
      let address: IPAddress?
      let mask: IPAddress?
      if isIPv6 {
        address = unsafe withUnsafeBytes(of: entry.address.address6.sin6_addr) {
          unsafe IPAddress(networkBytes: [UInt8]($0))
        }
        mask = unsafe withUnsafeBytes(of: entry.netmask.netmask6.sin6_addr) {
          unsafe IPAddress(networkBytes: [UInt8]($0))
        }
      } else {
        address = unsafe withUnsafeBytes(of: entry.address.address4.sin_addr) {
          unsafe IPAddress(networkBytes: [UInt8]($0))
        }
        mask = unsafe withUnsafeBytes(of: entry.netmask.netmask4.sin_addr) {
          unsafe IPAddress(networkBytes: [UInt8]($0))
        }
      }
      guard let address else { continue }
      let bits = (mask?.networkBytes ?? []).reduce(0) { $0 + $1.nonzeroBitCount }
      result.append(
        HostInterface(name: name, address: address, prefixLength: bits, hasDefaultRoute: name == defaultInterface))
    }
    return result
  }

  /// The first address of a name, preferably IPv4. Blocks, so call it only before the loop runs.
  public static func firstAddress(of name: String) -> IPAddress? {
    var hints = unsafe addrinfo()
    unsafe hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
    var list: UnsafeMutablePointer<addrinfo>?
    guard unsafe getaddrinfo(name, nil, &hints, &list) == 0 else { return nil }
    defer { unsafe freeaddrinfo(list) }
    var found: IPAddress?
    var next = unsafe list
    while let entry = unsafe next {
      var system = csystem_address()
      if let from = unsafe entry.pointee.ai_addr, unsafe csystem_from_sockaddr(from, &system) == 0 {
        let address = SocketAddress(system).host
        if case .v4 = address { return address }
        found = found ?? address
      }
      unsafe next = entry.pointee.ai_next
    }
    return found
  }

  /// This host's address on the route to a peer; nil without a route. No packet is sent.
  public static func sourceAddress(toward peer: IPAddress) -> IPAddress? {
    var target = SocketAddress(peer, port: 1).system
    var source = csystem_address()
    return unsafe csystem_source_address(&target, &source) == 0 ? SocketAddress(source).host : nil
  }

  /// Physical memory in bytes.
  public static var memoryBytes: UInt64 { uv_get_total_memory() }
  /// Number of processors that this process may use, as libuv estimates it; at least 1.
  public static var processorCount: Int { Int(uv_available_parallelism()) }

  /// The interface of the IPv4 default route; nil if there is none.
  private static func defaultRouteInterface() -> String? {
    guard let file = unsafe fopen("/proc/net/route", "r") else { return nil }
    defer { unsafe fclose(file) }
    var line = [CChar](repeating: 0, count: 512)
    while unsafe line.withUnsafeMutableBufferPointer({ unsafe fgets($0.baseAddress, 512, file) }) != nil {
      let text = String(decoding: line.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
      let fields = text.split(separator: "\t")
      // The default route has zero as both its destination (column 1) and its mask (column 7).
      if fields.count > 7, fields[1] == "00000000", fields[7] == "00000000" { return String(fields[0]) }
    }
    return nil
  }
}
