import Base
import Client
import Descriptors
import Glibc
import Reactor

/// A process that joins its standard input and output to a TCP port of an allocation, for `nomad port-forward`.
///
/// It connects only to a port whose listening sockets all belong to a task's processes. So a task on the host's network
/// opens no other port of the host, whatever its job declares.
public enum PortRelay {
  /// A row of `/proc/net/tcp` or `tcp6`.
  struct Listener: Equatable {
    /// 4 or 16 bytes, in network order. Loopback stands in for the unspecified address.
    var address: [UInt8]
    var port: UInt16
    var inode: UInt64
    var isWildcard = false

    /// Nil unless the socket listens.
    init?(row: Substring) {
      let columns = row.split(separator: " ")
      guard columns.count > 9, columns[3] == "0A", let port = UInt16(columns[1].suffix(4), radix: 16),
        let inode = UInt64(columns[9]), case let digits = Array(columns[1].dropLast(5)), [8, 32].contains(digits.count)
      else { return nil }
      self.port = port
      self.inode = inode
      // The kernel prints each four bytes as a number in the host's order.
      address = stride(from: 0, to: digits.count, by: 8).flatMap { start -> [UInt8] in
        let word = (UInt32(String(digits[start..<start + 8]), radix: 16) ?? 0).littleEndian
        return (0..<4).map { (index: UInt32) in UInt8(truncatingIfNeeded: word >> (8 * index)) }
      }
      guard address.allSatisfy({ $0 == 0 }) else { return }
      if address.count == 4 { address = [127, 0, 0, 1] } else { address[15] = 1 }
      isWildcard = true
    }

    /// Where to connect. A container may have no IPv6 loopback, and its program may still listen on `::` for both
    /// families.
    var addresses: [[UInt8]] { [address] + (isWildcard && address.count > 4 ? [[127, 0, 0, 1]] : []) }
  }

  private static let subcommand = "task-port-relay"
  private static let chunkBytes = 64 << 10

  /// The first of `tasks` that listens gets the connection.
  static func command(port: UInt16, isTrial: Bool, tasks: [TaskProcesses]) -> ProcessCommand {
    let places = tasks.map { task -> String in
      switch task {
      case .below(let first): "\(first):"
      case .inGroup(let name, let first): "\(first?.description ?? ""):\(name)"
      }
    }
    return ProcessCommand(
      program: "/proc/\(getpid())/exe", arguments: [subcommand, "\(port)", "\(isTrial)"] + places, directory: "/",
      environment: [:], isRelay: true, halfCloses: true)
  }

  /// `nomadd task-port-relay PORT IS-TRIAL PID:CGROUP...`. Returns 0, or 1 after printing what went wrong.
  public static func run(_ arguments: [String]) -> Int32 {
    signal(SIGPIPE, SIG_IGN)
    do throws(TaskFailure) {
      guard arguments.count >= 2, let port = UInt16(arguments[0]) else {
        throw TaskFailure(.setup, "\(subcommand) is for internal use only")
      }
      let tasks = arguments.dropFirst(2).compactMap { place -> TaskProcesses? in
        let first = Int32(place.prefix { $0 != ":" })
        let group = String(place.drop { $0 != ":" }.dropFirst())
        return group.isEmpty ? first.map { .below($0) } : .inGroup(group, first: first)
      }
      let processes = TaskUsage.measure(tasks.map { ("", $0) }).map { $0.processes.map(\.id) }
      let (namespace, listener) = try find(port, among: processes)
      if HostNetwork.inode(of: namespace) != HostNetwork.inode(of: "/proc/self/ns/net") {
        do throws(LoopError) { try NetworkNamespace.enter(namespace) } catch {
          throw TaskFailure(.setup, "\(error); the node's agent must run as root")
        }
      }
      if arguments[1] == "true" { return 0 }
      for address in listener.addresses {
        guard let stream = connect(to: address, port: port) else { continue }
        try relay(stream)
        return 0
      }
      throw TaskDirectory.failure("connect to port \(port)")
    } catch {
      _ = Descriptor.writeAll(Array(error.text.utf8), to: STDERR_FILENO)
      return 1
    }
  }

  /// `tasks` has the process IDs of each task. Returns the path of a network namespace, and a listener in it.
  static func find(_ port: UInt16, among tasks: [[Int32]]) throws(TaskFailure) -> (String, Listener) {
    var open = Set<UInt16>()
    for processes in tasks {
      let own = Set(processes.flatMap(sockets(of:)))
      var seen = Set<UInt64>()
      for process in processes {
        let namespace = "/proc/\(process)/ns/net"
        guard let inode = HostNetwork.inode(of: namespace), seen.insert(UInt64(inode)).inserted else { continue }
        let tables = ["tcp", "tcp6"].flatMap { FileBytes.readAll("/proc/\(process)/net/\($0)") ?? [] }
        let all = String(decoding: tables, as: UTF8.self).split(separator: "\n").compactMap(Listener.init)
        let foreign = Set(all.filter { !own.contains($0.inode) }.map(\.port))
        let usable = all.filter { !foreign.contains($0.port) }
        if let listener = usable.first(where: { $0.port == port }) { return (namespace, listener) }
        open.formUnion(usable.map(\.port))
      }
    }
    let others = open.sorted().prefix(16).map(\.description).joined(separator: ", ")
    throw TaskFailure(
      .setup, "the allocation does not listen on port \(port)" + (open.isEmpty ? "" : ", but on \(others)"))
  }

  /// The links are read and not followed, because a task's open file may be on a file system that hangs.
  private static func sockets(of process: Int32) -> [UInt64] {
    FileTree.names(in: "/proc/\(process)/fd").compactMap { name in
      var bytes = [CChar](repeating: 0, count: 32)
      let count = unsafe readlink("/proc/\(process)/fd/\(name)", &bytes, 32)
      let target = String(decoding: bytes.prefix(max(0, count)).map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
      return target.hasPrefix("socket:[") ? UInt64(target.dropFirst(8).dropLast()) : nil
    }
  }

  private static func connect(to host: [UInt8], port: UInt16) -> Int32? {
    let stream = socket(host.count == 4 ? AF_INET : AF_INET6, Int32(SOCK_STREAM.rawValue), 0)
    var isOn: Int32 = 1
    unsafe setsockopt(stream, Int32(IPPROTO_TCP), TCP_NODELAY, &isOn, socklen_t(MemoryLayout<Int32>.size))
    var limit = timeval(tv_sec: 10, tv_usec: 0)
    unsafe setsockopt(stream, SOL_SOCKET, SO_SNDTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    return connect(stream, to: host, port: port) ? stream : nil
  }

  /// Whether the socket is connected, or on its way there if it does not block.
  static func connect(_ stream: Int32, to host: [UInt8], port: UInt16) -> Bool {
    let family = host.count == 4 ? AF_INET : AF_INET6
    // Both families begin alike, and IPv4 has its address where IPv6 has its flow label.
    var address = sockaddr_in6()
    address.sin6_family = sa_family_t(family)
    address.sin6_port = port.bigEndian
    let code = unsafe withUnsafeMutableBytes(of: &address) { bytes in
      for (index, byte) in host.enumerated() { unsafe bytes[(family == AF_INET ? 4 : 8) + index] = byte }
      return unsafe Glibc.connect(
        stream, bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t(bytes.count))
    }
    return code == 0 || (errno == EINPROGRESS && fcntl(stream, F_GETFL) & O_NONBLOCK != 0)
  }

  /// Runs until both directions have ended, or nobody reads standard error. Each direction holds at most one chunk.
  private static func relay(_ stream: Int32) throws(TaskFailure) {
    for descriptor in [stream, STDOUT_FILENO] { _ = fcntl(descriptor, F_SETFL, O_NONBLOCK) }
    var directions = [(from: STDIN_FILENO, to: stream, held: [UInt8]()), (from: stream, to: STDOUT_FILENO, held: [])]
    var buffer = [UInt8](repeating: 0, count: chunkBytes)
    while !directions.isEmpty {
      var events = directions.map {
        pollfd(fd: $0.held.isEmpty ? $0.from : $0.to, events: Int16($0.held.isEmpty ? POLLIN : POLLOUT), revents: 0)
      }
      events.append(pollfd(fd: STDERR_FILENO, events: 0, revents: 0))
      unsafe poll(&events, nfds_t(directions.count + 1), -1)
      guard events[directions.count].revents == 0 else {
        // A reset keeps the task from taking half of its input for the whole.
        var abort = linger(l_onoff: 1, l_linger: 0)
        unsafe setsockopt(stream, SOL_SOCKET, SO_LINGER, &abort, socklen_t(MemoryLayout<linger>.size))
        return
      }
      for (index, (from, to, held)) in directions.enumerated().reversed() where events[index].revents != 0 {
        let count = unsafe held.isEmpty ? read(from, &buffer, chunkBytes) : write(to, held, held.count)
        if count > 0 {
          directions[index].held = Array(held.isEmpty ? buffer[..<count] : held[count...])
        } else if count == 0 || (errno != EAGAIN && errno != EINTR) {
          // After a failed write, the task's last answer may still wait to be read.
          if count < 0, held.isEmpty { throw TaskDirectory.failure("read from the task") }
          shutdown(to, Int32(SHUT_WR))
          directions.remove(at: index)
        }
      }
    }
  }
}
