import Client
import Glibc
import Reactor

/// Finds the ports that are open in the network namespaces of tasks.
///
/// It reads the kernel's tables. A connection from outside would miss UDP, and be accepted by an engine's port proxy
/// before the task listens.
final class PortSearch {
  struct Request: Sendable {
    let processes: TaskProcesses?
    let inGroupNetwork: Bool
    /// The TCP ports that count only once they have accepted a connection, which is made if there has been none.
    var tried: Set<UInt16> = []
  }

  /// How long a search waits for its own connections to be accepted. A later one sees those that take longer.
  private static let acceptingMicroseconds: UInt32 = 20_000

  /// The requests that arrive during a search share the next one.
  private var waiting: [(request: Request, report: (ReadinessFinding) -> Void)] = []
  private var isSearching = false

  func add(_ request: Request, on loop: Loop, report: @escaping (ReadinessFinding) -> Void) {
    waiting.append((request, report))
    search(on: loop)
  }

  private func search(on loop: Loop) {
    guard !isSearching, !waiting.isEmpty else { return }
    let requests = waiting.map { $0.request }
    let reports = waiting.map { $0.report }
    waiting = []
    isSearching = true
    loop.submitWork(in: .disk) {
      Self.answer(requests)
    } completion: { [weak self] answers in
      guard let self else { return }
      for (report, finding) in zip(reports, answers) { report(finding) }
      isSearching = false
      search(on: loop)
    }
  }

  private static func answer(_ requests: [Request]) -> [ReadinessFinding] {
    lazy var onHost = ports(of: "self")
    lazy var usages = TaskUsage.measure(requests.map { ("", $0.processes) })
    var answers: [ReadinessFinding] = []
    for (position, request) in requests.enumerated() {
      func look(at process: String) -> ReadinessFinding? {
        let finding = ports(of: process)
        guard knock(at: request.tried.intersection(finding?.ports ?? []), of: process) else { return finding }
        usleep(acceptingMicroseconds)
        return ports(of: process)
      }
      switch request.processes {
      case nil: answers.append(ReadinessFinding(ports: []))
      case .below where !request.inGroupNetwork:
        answers.append((request.tried.isEmpty ? onHost : look(at: "self")) ?? ReadinessFinding())
      case .below:
        // The first of these processes may be a runtime, which stays in the host's namespace.
        let inner = usages[position].processes.first { namespace(of: "\($0.id)") != namespace(of: "self") }
        answers.append(inner.flatMap { look(at: "\($0.id)") } ?? ReadinessFinding(ports: []))
      case .inGroup(_, let first):
        // Process IDs wrap around, so the lowest may be that of a check, which is gone when it is looked at.
        let process = first ?? usages[position].processes.min { $0.start < $1.start }?.id
        answers.append(process.flatMap { look(at: "\($0)") } ?? ReadinessFinding())
      }
    }
    return answers
  }

  private static func namespace(of process: String) -> ino_t? {
    var status = stat()
    return unsafe stat("/proc/\(process)/ns/net", &status) == 0 ? status.st_ino : nil
  }

  /// Connects to those of the ports that listen and have had no connection lately, and hangs up. The connection stays
  /// in the port's backlog until it is accepted. Returns whether there was such a port.
  private static func knock(at wanted: Set<UInt16>, of process: String) -> Bool {
    guard !wanted.isEmpty else { return false }
    let tables = ["tcp", "tcp6"].flatMap { FileBytes.readAll("/proc/\(process)/net/\($0)") ?? [] }
    let rows = String(decoding: tables, as: UTF8.self).split(separator: "\n")
    let visited = Set(
      rows.map { $0.split(separator: " ") }.filter { $0.count > 3 && $0[3] != "0A" }
        .compactMap { UInt16($0[1].suffix(4), radix: 16) })
    let unvisited = wanted.subtracting(visited)
    let listeners = rows.compactMap(PortRelay.Listener.init).filter { unvisited.contains($0.port) }
    for listener in listeners {
      for address in listener.addresses {
        let family = address.count == 4 ? AF_INET : AF_INET6
        guard let stream = NetworkNamespace.socket(family: family, in: "/proc/\(process)/ns/net") else { continue }
        defer { close(stream) }
        if PortRelay.connect(stream, to: address, port: listener.port) { break }
      }
    }
    return !listeners.isEmpty
  }

  /// Nil if the process cannot be seen.
  private static func ports(of process: String) -> ReadinessFinding? {
    var ports: Set<UInt16>?
    var reachable: Set<UInt16> = []
    var stalled: Set<UInt16> = []
    // The states are those of a listening TCP socket and of an unconnected UDP socket.
    for (table, state) in [("tcp", "0A"), ("tcp6", "0A"), ("udp", "07"), ("udp6", "07")] {
      guard let bytes = FileBytes.readAll("/proc/\(process)/net/\(table)") else { continue }
      // A line begins like `0: 0100007F:1F90 00000000:0000 0A 00000000:00000001`, and its tenth column is the inode.
      let rows = bytes.split(separator: UInt8(ascii: "\n")).map { $0.split(separator: UInt8(ascii: " ")) }
        .filter { $0.count > 9 }
      // A connection has an inode once it is accepted, and the state 06 after the server has closed it.
      let served = rows.filter {
        $0[3].elementsEqual("06".utf8) || !($0[3].elementsEqual(state.utf8) || $0[9].elementsEqual("0".utf8))
      }
      let servedPorts = Set(served.map { $0[1].suffix(4) })
      let open = rows.compactMap { columns -> UInt16? in
        guard columns[3].elementsEqual(state.utf8) else { return nil }
        // A pre-forking server binds its port before it loads the application, which may still fail.
        let hasBacklog = table.hasPrefix("tcp") && !columns[4].suffix(8).elementsEqual("00000000".utf8)
        guard let port = UInt16(String(decoding: columns[1].suffix(4), as: UTF8.self), radix: 16) else { return nil }
        if hasBacklog, !servedPorts.contains(columns[1].suffix(4)) {
          stalled.insert(port)
          return nil
        }
        if !isLoopback(String(decoding: columns[1].dropLast(5), as: UTF8.self)) { reachable.insert(port) }
        return port
      }
      ports = Set(open).union(ports ?? [])
    }
    guard let ports else { return nil }
    var finding = ReadinessFinding(ports: ports)
    finding.stalledPorts = stalled
    finding.loopbackPorts = ports.subtracting(reachable)
    // An agent that may not look at the namespace must reckon with the ports of other programs.
    finding.isOnHost = namespace(of: process).map { $0 == namespace(of: "self") } ?? true
    return finding
  }

  /// Takes 32-bit words in little-endian order: 127.0.0.0/8, also mapped to IPv6, or ::1.
  private static func isLoopback(_ address: String) -> Bool {
    let isIPv4 = address.utf8.count == 8 || address.hasPrefix("0000000000000000FFFF0000")
    return isIPv4 ? address.hasSuffix("7F") : address == "00000000000000000000000001000000"
  }
}
