import Client
import Glibc
import Reactor

/// Finds the ports that are open in the network namespaces of tasks.
///
/// It reads the kernel's tables. A connection would miss UDP, show up in the task's log, and be accepted by an engine's
/// port proxy before the task listens.
final class PortSearch {
  struct Request: Sendable {
    let task: TaskID
    let processes: TaskProcesses?
    let inGroupNetwork: Bool
  }

  /// The requests that arrive during a search share the next one.
  private var waiting: [Request] = []
  private var isSearching = false

  /// `report` must be the same for all requests.
  func add(_ request: Request, on loop: Loop, report: @escaping (TaskID, TaskReport) -> Void) {
    waiting.append(request)
    search(on: loop, report)
  }

  private func search(on loop: Loop, _ report: @escaping (TaskID, TaskReport) -> Void) {
    guard !isSearching, !waiting.isEmpty else { return }
    let requests = waiting
    waiting = []
    isSearching = true
    loop.submitWork(in: .disk) {
      Self.answer(requests)
    } completion: { [weak self] answers in
      guard let self else { return }
      for (request, ports) in zip(requests, answers) { report(request.task, .openPorts(ports)) }
      isSearching = false
      search(on: loop, report)
    }
  }

  private static func answer(_ requests: [Request]) -> [Set<UInt16>?] {
    lazy var onHost = ports(of: "self")
    lazy var usages = TaskUsage.measure(requests.map { ("", $0.processes) })
    var answers: [Set<UInt16>?] = []
    for (position, request) in requests.enumerated() {
      switch request.processes {
      case nil: answers.append([])
      case .below where !request.inGroupNetwork: answers.append(onHost)
      case .below:
        // The first of these processes may be a runtime, which stays in the host's namespace.
        let inner = usages[position].processes.first { namespace(of: "\($0.id)") != namespace(of: "self") }
        answers.append(inner.flatMap { ports(of: "\($0.id)") } ?? [])
      case .inGroup(_, let first):
        answers.append((first ?? usages[position].processes.first?.id).flatMap { ports(of: "\($0)") })
      }
    }
    return answers
  }

  private static func namespace(of process: String) -> ino_t? {
    var status = stat()
    return unsafe stat("/proc/\(process)/ns/net", &status) == 0 ? status.st_ino : nil
  }

  /// Nil if the process cannot be seen.
  private static func ports(of process: String) -> Set<UInt16>? {
    var ports: Set<UInt16>?
    // The states are those of a listening TCP socket and of an unconnected UDP socket.
    for (table, state) in [("tcp", "0A"), ("tcp6", "0A"), ("udp", "07"), ("udp6", "07")] {
      guard let bytes = FileBytes.readAll("/proc/\(process)/net/\(table)") else { continue }
      // A line begins like `0: 0100007F:1F90 00000000:0000 0A`.
      let open = bytes.split(separator: UInt8(ascii: "\n")).compactMap { line -> UInt16? in
        let columns = line.split(separator: UInt8(ascii: " "), maxSplits: 4)
        guard columns.count > 3, columns[3].elementsEqual(state.utf8) else { return nil }
        return UInt16(String(decoding: columns[1].suffix(4), as: UTF8.self), radix: 16)
      }
      ports = Set(open).union(ports ?? [])
    }
    return ports
  }
}
