import Base
import Mesh

/// Reads connection tracking and the set of refusals over netlink, so that no program has to start or be installed.
enum Netfilter {
  private typealias Bytes = ArraySlice<UInt8>

  /// A `struct nfgenmsg` for IPv4, and one for the family `inet`.
  private static let ipv4: [UInt8] = [2, 0, 0, 0], inet: [UInt8] = [1, 0, 0, 0]

  /// The IPv4 flows that are not closing, each with its key for `deleteFlow`.
  static func flows() -> [(flow: FlowSweep.Flow, key: [UInt8])] {
    // The numbers are those of linux/netfilter/nfnetlink_conntrack.h, beginning with IPCTNL_MSG_CT_GET.
    dump(type: 0x0101, ipv4).compactMap { entry in
      let original = value(in: entry, 1)
      let kind: FlowSweep.Flow.Kind
      // CTA_PROTO_NUM, and CTA_PROTOINFO_TCP_STATE.
      switch (value(in: original, 2, 1).first, value(in: entry, 4, 1, 1).first) {
      case (17, _): kind = .datagrams
      case (6, 1): kind = .connecting
      case (6, 3): kind = .established
      default: return nil
      }
      let flow = FlowSweep.Flow(
        kind, from: socket(value(in: original, 1, 1), value(in: original, 2, 2)),
        to: socket(value(in: original, 1, 2), value(in: original, 2, 3)), target: .v4(number(value(in: entry, 2, 1, 1)))
      )
      return (flow, Array(original))
    }
  }

  /// The only expected error is that the entry has just expired.
  static func deleteFlow(_ key: [UInt8]) {
    _ = Netlink.ask(.netfilter, type: 0x0102, isDump: false, ipv4 + attribute(0x8001, key))
  }

  /// The elements of `ServicePlan.refusedSet`; none if there is no such set.
  static func refusals() -> [(source: IPAddress, destination: SocketAddress)] {
    // NFT_MSG_GETSETELEM takes the names of the table and the set. Each part of a key has four bytes.
    let names = attribute(1, Array("nomadd\0".utf8)) + attribute(2, Array("\(ServicePlan.refusedSet)\0".utf8))
    return dump(type: 0x0A0D, inet + names).flatMap { attributes(in: value(in: $0, 3)) }.map { element in
      let key = value(in: element.value, 1, 1)
      return (.v4(number(key.prefix(4))), socket(key.dropFirst(4).prefix(4), key.dropFirst(8).prefix(2)))
    }
  }

  /// The attributes of each message of the reply.
  private static func dump(type: UInt16, _ body: [UInt8]) -> [Bytes] {
    var rest = (Netlink.ask(.netfilter, type: type, isDump: true, body) ?? [])[...]
    var messages: [Bytes] = []
    while case let length = Int(number(rest.prefix(4).reversed())), length >= 20 {
      messages.append(rest.prefix(length).dropFirst(20))
      rest = rest.dropFirst((length + 3) & ~3)
    }
    return messages
  }

  private static func attributes(in bytes: Bytes) -> [(type: UInt8, value: Bytes)] {
    var found: [(type: UInt8, value: Bytes)] = []
    var start = bytes.startIndex
    while start + 4 <= bytes.endIndex {
      let length = Int(bytes[start]) | Int(bytes[start + 1]) << 8
      guard length >= 4, start + length <= bytes.endIndex else { break }
      found.append((bytes[start + 2], bytes[start + 4..<start + length]))
      start += (length + 3) & ~3
    }
    return found
  }

  /// Follows the types of nested attributes; empty if one is missing.
  private static func value(in bytes: Bytes, _ path: UInt8...) -> Bytes {
    path.reduce(bytes) { outer, type in attributes(in: outer).first { $0.type == type }?.value ?? [] }
  }

  private static func attribute(_ type: UInt16, _ value: [UInt8]) -> [UInt8] {
    let head: [UInt8] = [UInt8(clamping: value.count + 4), 0, UInt8(type & 0xFF), UInt8(type >> 8)]
    return head + value + [UInt8](repeating: 0, count: -value.count & 3)
  }

  private static func number(_ bigEndian: some Sequence<UInt8>) -> UInt32 {
    bigEndian.reduce(0) { $0 << 8 | UInt32($1) }
  }

  private static func socket(_ address: Bytes, _ port: Bytes) -> SocketAddress {
    SocketAddress(.v4(number(address)), port: UInt16(truncatingIfNeeded: number(port)))
  }
}
