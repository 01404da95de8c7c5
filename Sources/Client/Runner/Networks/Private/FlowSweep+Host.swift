import Base
import Client
import Glibc
import Mesh
import Reactor

/// In these functions, `tasks` has a running task for each address; other addresses are the host's. They block.
extension FlowSweep {
  /// Carries out the verdicts. Returns the connections that were aborted at their callers.
  func perform(tasks: [String: TaskProcesses]) -> (aborted: [Flow], failure: TaskFailure?) {
    let chosen = Netfilter.flows().filter { verdict(on: $0.flow) != .keep }
    // Where a socket cannot be aborted, its next packet reaches another instance or none, and that resets it.
    defer { for entry in chosen { Netfilter.deleteFlow(entry.key) } }
    let aborted = chosen.map(\.flow).filter { verdict(on: $0) == .reset }
    var sockets: [IPAddress: [String]] = [:]
    for flow in aborted {
      sockets[flow.source.host, default: []].append("( src \(flow.source) and dst \(flow.destination) )")
    }
    for (flow, _) in chosen where verdict(on: flow) == .release {
      sockets[flow.target, default: []].append("dst \(flow.source)")
    }
    var failure: TaskFailure?
    for (address, filters) in sockets {
      let namespace = Self.namespace(of: address, tasks)
      // The kernel limits the size of a filter.
      for start in stride(from: 0, to: filters.count, by: 200) {
        let words =
          "ss -KtnH state established state syn-sent " + filters[start...].prefix(200).joined(separator: " or ")
        do { try namespace.run(words.fields(separatedBy: " ")) } catch { failure = error }
      }
    }
    return (aborted.filter { $0.kind == .established }, failure)
  }

  /// Tells instances that are reached again of the connections whose resets they have missed.
  ///
  /// It connects from the same port once more. The instance's kernel answers with the old connection's sequence number,
  /// and the caller's kernel resets that (RFC 9293, 3.5.1).
  static func repeatResets(of flows: [Flow], tasks: [String: TaskProcesses]) {
    var sockets: [Int32] = []
    for (source, own) in Dictionary(grouping: flows, by: \.source.host) {
      let path = namespace(of: source, tasks).path
      for flow in own {
        guard let socket = NetworkNamespace.socket(family: AF_INET, in: path) else { break }
        sockets.append(socket)
        // If another connection has the port by now, the one that was aborted may have to wait for its keepalive.
        guard unsafe flow.source.withName({ unsafe bind(socket, $0, $1) }) == 0 else { continue }
        _ = unsafe SocketAddress(flow.target, port: flow.destination.port).withName { unsafe connect(socket, $0, $1) }
      }
    }
    let deadline = Loop.monotonicNow() + .seconds(3)
    for socket in sockets {
      var wanted = pollfd(fd: socket, events: Int16(POLLOUT), revents: 0)
      unsafe poll(&wanted, 1, Int32(clamping: max(0, (deadline - Loop.monotonicNow()).nanoseconds / 1_000_000)))
      close(socket)
    }
  }

  private static func namespace(of address: IPAddress, _ tasks: [String: TaskProcesses]) -> TaskNamespace {
    tasks["\(address)"].flatMap(TaskNamespace.of) ?? TaskNamespace(path: "/proc/self/ns/net")
  }
}
