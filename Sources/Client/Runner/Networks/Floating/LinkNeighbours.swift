import Base
import Glibc
import Reactor

/// Announces an address to the other machines on a link, and asks them for one: by ARP for IPv4 (RFC 5227), and by
/// neighbour discovery for IPv6 (RFC 4861). Blocks.
struct LinkNeighbours {
  private let index: UInt32
  private let hardwareAddress: [UInt8]

  /// How long a machine on the link gets to answer.
  private static let patience: Interval = .milliseconds(400)
  private static let arpProtocol: UInt16 = 0x0806
  /// An ARP request for an IPv4 address on Ethernet.
  private static let arpHeader: [UInt8] = [0, 1, 8, 0, 6, 4, 0, 1]

  /// Nil unless the device is like Ethernet.
  init?(device: String) {
    index = unsafe if_nametoindex(device)
    let shown = (try? FloatingAddress.ip(["link", "show", "dev", device]))?["address"]?.string ?? ""
    hardwareAddress = shown.split(separator: ":").compactMap { UInt8($0, radix: 16) }
    guard index != 0, hardwareAddress.count == 6 else { return nil }
  }

  /// Has the neighbours send the address's traffic to this host from now on.
  func announce(_ address: IPAddress) throws {
    let target = address.networkBytes
    if case .v4 = address {
      close(try sendARP(from: target, about: target))
      return
    }
    // An advertisement with the flag "override" and this host's link-layer address, to all nodes.
    let message: [UInt8] = [136, 0, 0, 0, 0x20, 0, 0, 0] + target + [2, 1] + hardwareAddress
    close(try sendDiscovery(message, to: [0xFF, 2] + [UInt8](repeating: 0, count: 13) + [1]))
  }

  /// Whether another machine answers for the address. The question changes no neighbour's entry for it.
  func hasAnswer(for address: IPAddress) throws -> Bool {
    let target = address.networkBytes
    if case .v4 = address {
      return try Self.awaitPacket(on: sendARP(from: [0, 0, 0, 0], about: target)) {
        $0.count >= 18 && $0[14..<18].elementsEqual(target) && !$0[8..<14].elementsEqual(hardwareAddress)
      }
    }
    let solicitation: [UInt8] = [135, 0, 0, 0, 0, 0, 0, 0] + target + [1, 1] + hardwareAddress
    let group: [UInt8] = [0xFF, 2] + [UInt8](repeating: 0, count: 9) + [1, 0xFF] + target.suffix(3)
    return try Self.awaitPacket(on: sendDiscovery(solicitation, to: group)) {
      $0.count >= 24 && $0[0] == 136 && $0[8..<24].elementsEqual(target)
    }
  }

  /// These two return the socket, on which answers arrive.
  private func sendARP(from sender: [UInt8], about target: [UInt8]) throws -> Int32 {
    let descriptor = socket(AF_PACKET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    // A `struct sockaddr_ll` with the broadcast address.
    var name: [UInt8] = Self.native(UInt16(AF_PACKET)) + Self.native(Self.arpProtocol.bigEndian) + Self.native(index)
    name += [0, 0, 0, 6, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0, 0]
    var packet: [UInt8] = Self.arpHeader + hardwareAddress + sender
    packet += [UInt8](repeating: 0, count: 6) + target
    return try Self.send(packet, to: name, on: descriptor, binds: true)
  }

  private func sendDiscovery(_ message: [UInt8], to group: [UInt8]) throws -> Int32 {
    let descriptor = socket(AF_INET6, Int32(SOCK_RAW.rawValue | SOCK_CLOEXEC.rawValue), Int32(IPPROTO_ICMPV6))
    // Neighbours ignore any other hop limit, and this host must not answer itself.
    for (option, setting) in [(IPV6_MULTICAST_HOPS, Int32(255)), (IPV6_MULTICAST_LOOP, 0)] {
      var value = setting
      unsafe setsockopt(descriptor, Int32(IPPROTO_IPV6), option, &value, 4)
    }
    // A `struct sockaddr_in6`.
    let name: [UInt8] = Self.native(UInt16(AF_INET6)) + [0, 0, 0, 0, 0, 0] + group + Self.native(index)
    return try Self.send(message, to: name, on: descriptor, binds: false)
  }

  private static func native(_ number: some FixedWidthInteger) -> [UInt8] {
    unsafe withUnsafeBytes(of: number) { unsafe [UInt8]($0) }
  }

  private static func send(_ packet: [UInt8], to name: [UInt8], on descriptor: Int32, binds: Bool) throws -> Int32 {
    let isSent = unsafe name.withUnsafeBytes { bytes in
      let address = unsafe bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self)
      if binds, unsafe bind(descriptor, address, socklen_t(bytes.count)) != 0 { return false }
      return unsafe sendto(descriptor, packet, packet.count, 0, address, socklen_t(bytes.count)) == packet.count
    }
    if isSent { return descriptor }
    defer { close(descriptor) }
    throw VolumeFailure(cannot: "send to the other machines on the link")
  }

  /// Closes the socket.
  private static func awaitPacket(on descriptor: Int32, where matches: ([UInt8]) -> Bool) -> Bool {
    defer { close(descriptor) }
    let limit = Loop.monotonicNow() + patience
    var event = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
    while case let left = limit - Loop.monotonicNow(), left > .zero {
      guard unsafe poll(&event, 1, Int32(left.milliseconds) + 1) > 0 else { continue }
      var packet = [UInt8](repeating: 0, count: 64)
      let count = unsafe recv(descriptor, &packet, 64, Int32(MSG_DONTWAIT))
      if count > 0, matches(Array(packet[..<count])) { return true }
    }
    return false
  }
}
