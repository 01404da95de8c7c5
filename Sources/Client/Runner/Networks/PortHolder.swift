import Base
import Client
import Glibc
import Mesh
import Synchronization
import Workload

/// A program that listens on a port of the host.
///
/// A CNI plugin maps a port with a rule of the firewall, which takes its traffic away from a program that listens
/// there, also on loopback. Unlike `bind`, it does not fail. Docker 20.10.24 does fail, but only after its rule has
/// been in force for a moment. So the agent checks for listeners first.
public struct PortHolder: Hashable, Sendable {
  /// Where the program is reached; an unspecified host stands for all addresses.
  public let address: SocketAddress
  /// The program, as the subject of a sentence.
  let name: String
  private var isIPv6Relay = false

  public init(_ address: SocketAddress, name: String) {
    self.address = address
    self.name = name
  }

  /// A line of `/proc/net/tcp` or the like for a listening socket.
  struct Listener: Hashable {
    let address: SocketAddress
    let user: String
    let inode: String

    /// The socket as `openFiles` names it.
    var file: String { "socket:[\(inode)]" }
  }

  /// Throws if mapping the ports would take one from a listening program. The ports of `trusted` count as taken even
  /// while their programs are down. With `everywhere`, ports are mapped on all addresses instead of `hostIP`. Blocks.
  static func requireFree(_ ports: [AllocatedPort], everywhere: Bool, trusted: [PortHolder]) throws(TaskFailure) {
    guard !ports.isEmpty else { return }
    let all = listeners()
    for port in ports {
      let mapped = IPAddress(port.hostIP).flatMap { everywhere || $0.isUnspecified ? nil : $0 }
      let isTaken = { (address: SocketAddress) in
        Int(address.port) == port.value && (mapped == nil || address.host.isUnspecified || address.host == mapped)
      }
      // The relay of a public port listens on IPv6 alone, and leaves that number free at the private address.
      let holder =
        (trusted.filter { isTaken($0.address) } + all.filter { isTaken($0.address) }.prefix(8).map(PortHolder.init))
        .first {
          !($0.isIPv6Relay && mapped?.networkBytes.count == 4)
        }
      guard let holder else { continue }
      // The failure is retryable, because the holder may be a task that is just ending.
      throw TaskFailure(
        .setup,
        "port \(port.value) (\(port.label.quoted)) is held by \(holder.name) at \(holder.address); choose another port",
        isFinal: false)
    }
  }

  /// The kernel's numbers for the states of sockets.
  private static let listening = "0A"
  private static let unconnected = "07"

  /// The host's listening sockets. Blocks.
  static func listeners() -> [Listener] { listeners(of: .tcp) + listeners(of: .udp) }

  /// For `/proc/net/tcp` the kernel walks its whole table of connections, which takes milliseconds even if it is empty.
  private static let lastTCP = Mutex<(fingerprint: [UInt8], listeners: [Listener])>(([], []))

  static func listeners(of transport: HostPort.Transport) -> [Listener] {
    guard transport == .tcp, let fingerprint = Netlink.listenersFingerprint else { return readListeners(of: transport) }
    let last = lastTCP.withLock { $0 }
    if last.fingerprint == fingerprint { return last.listeners }
    let found = readListeners(of: .tcp)
    if !found.isEmpty, Netlink.listenersFingerprint == fingerprint { lastTCP.withLock { $0 = (fingerprint, found) } }
    return found
  }

  private static func readListeners(of transport: HostPort.Transport) -> [Listener] {
    let state = transport == .tcp ? listening : unconnected
    return [transport.rawValue, transport.rawValue + "6"].flatMap { name in
      listeners(in: FileBytes.read("/proc/net/\(name)", maximum: 1 << 30) ?? "", state: state)
    }
  }

  static func openFiles(of process: Int32) -> [String] {
    FileTree.names(in: "/proc/\(process)/fd").compactMap {
      OpenedFile("/proc/\(process)/fd/\($0)", in: AT_FDCWD)?.target
    }
  }

  static func listeners(in table: String, state: String) -> [Listener] {
    table.utf8.split(separator: 0x0A).compactMap { line in
      let fields = line.split(separator: 0x20)
      guard fields.count > 9, fields[3].elementsEqual(state.utf8) else { return nil }
      let texts = fields.map { String(decoding: $0, as: UTF8.self) }
      return address(texts[1]).map { Listener(address: $0, user: texts[7], inode: texts[9]) }
    }
  }

  /// The kernel prints the host as words of 32 bits in its own byte order, and then the port.
  private static func address(_ text: String) -> SocketAddress? {
    let halves = text.fields(separatedBy: ":")
    guard halves.count == 2, let port = UInt16(halves[1], radix: 16) else { return nil }
    var bytes: [UInt8] = []
    for start in stride(from: 0, to: halves[0].count, by: 8) {
      guard let word = UInt32(halves[0].dropFirst(start).prefix(8), radix: 16) else { return nil }
      bytes += [0, 8, 16, 24].map { (shift: UInt32) in UInt8(truncatingIfNeeded: word.littleEndian >> shift) }
    }
    return IPAddress(networkBytes: bytes).map { SocketAddress($0, port: port) }
  }

  /// Identifies the program that owns the socket, by searching the open files of all processes.
  private init(_ listener: Listener) {
    let process = FileTree.names(in: "/proc").compactMap { Int32($0) }.first {
      Self.openFiles(of: $0).contains(listener.file)
    }
    address = listener.address
    if process == getpid() {
      name = "the agent itself"
    } else if let process, let program = FileBytes.read("/proc/\(process)/comm") {
      name = "\(String(program.dropLast()).quoted) (process \(process))"
      isIPv6Relay = program.dropLast() == NetworkAttachment.relayName && address.host.networkBytes.count == 16
    } else {
      name = "a process of user \(listener.user)"
    }
  }
}
