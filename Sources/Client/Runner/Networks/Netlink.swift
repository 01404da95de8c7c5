import Base
import Glibc

/// Finds out from the kernel whether something has changed (netlink(7)). What has changed is left to the programs and
/// files that list it, so no message is taken apart here. Nothing blocks.
enum Netlink {
  enum Family: Int32 {
    case route = 0
    case socketDiagnostics = 4
    case netfilter = 12
  }

  /// The size of `struct nlmsghdr`. Its numbers are in the host's order, which is little-endian wherever nomadd runs.
  private static let headerBytes = 16
  private static let errorType: UInt8 = 2

  /// A descriptor that becomes readable at each notification in the mask `groups`; nil if the kernel refuses.
  static func subscribe(to family: Family, groups: UInt32) -> Int32? {
    guard let descriptor = open(family) else { return nil }
    // SOL_NETLINK and NETLINK_NO_ENOBUFS: a full buffer is no error, since any one notification says enough.
    var isOn: Int32 = 1
    unsafe setsockopt(descriptor, 270, 5, &isOn, 4)
    // A `struct sockaddr_nl` has the family, a port that the kernel chooses, and the groups.
    var address = unsafe unsafeBitCast((UInt32(AF_NETLINK), UInt32(0), groups, UInt32(0)), to: sockaddr.self)
    if unsafe bind(descriptor, &address, 12) == 0 { return descriptor }
    close(descriptor)
    return nil
  }

  /// The low bits of the number that nftables raises by one with each transaction; nil without root or nftables.
  static var rulesetGeneration: UInt16? {
    // NFT_MSG_GETGEN is answered with a `struct nfgenmsg` that ends with these bits.
    guard let reply = ask(.netfilter, type: 0x0A10, isDump: false, [0, 0, 0, 0]), reply.count >= headerBytes + 4
    else { return nil }
    return UInt16(reply[headerBytes + 2]) << 8 | UInt16(reply[headerBytes + 3])
  }

  /// Bytes that differ whenever the listening TCP sockets do; nil if the kernel lacks sock_diag(7).
  static var listenersFingerprint: [UInt8]? {
    // TCPDIAG_GETSOCK covers both address families. Its `struct inet_diag_req` has a mask of states at byte 52.
    var request = [UInt8](repeating: 0, count: 60)
    request[53] = 1 << (UInt8(TCP_LISTEN) - 8)
    return ask(.socketDiagnostics, type: 18, isDump: true, request)
  }

  /// Sends a transaction of nftables. The kernel carries it out during the call, and answers only with errors.
  static func commit(_ batch: [UInt8]) -> Bool {
    guard let descriptor = open(.netfilter) else { return false }
    defer { close(descriptor) }
    guard unsafe send(descriptor, batch, batch.count, 0) == batch.count else { return false }
    return recv(descriptor, nil, 0, 0) < 0 && errno == EAGAIN
  }

  private static func open(_ family: Family) -> Int32? {
    let kind = Int32(SOCK_RAW.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
    let descriptor = socket(AF_NETLINK, kind, family.rawValue)
    return descriptor < 0 ? nil : descriptor
  }

  /// The kernel makes each part of its reply during the call before, so an empty socket means that it is complete.
  static func ask(_ family: Family, type: UInt16, isDump: Bool, _ body: [UInt8]) -> [UInt8]? {
    guard let descriptor = open(family) else { return nil }
    defer { close(descriptor) }
    // The length, the type, and NLM_F_REQUEST with or without NLM_F_DUMP.
    var request: [UInt8] = [UInt8(headerBytes + body.count), 0, 0, 0]
    request += [UInt8(type & 0xFF), UInt8(type >> 8), 1, isDump ? 3 : 0]
    request += [UInt8](repeating: 0, count: 8) + body
    guard unsafe send(descriptor, request, request.count, 0) == request.count else { return nil }
    var reply: [UInt8] = []
    let partBytesMax = 32 << 10
    while true {
      let part = unsafe [UInt8](unsafeUninitializedCapacity: partBytesMax) { buffer, count in
        count = max(0, unsafe recv(descriptor, buffer.baseAddress, partBytesMax, 0))
      }
      if part.isEmpty { break }
      reply += part
    }
    // A dump that has failed has only its closing message, which holds an error number.
    return errno == EAGAIN && reply.count > headerBytes + 4 && reply[4] != errorType ? reply : nil
  }
}
