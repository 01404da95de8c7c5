import Base
import Client
import Glibc
import Reactor

/// Leads a Unix socket in an allocation's directory to one of Consul's ports, which a group's network cannot reach on
/// the host's loopback. It copies bytes and adds nothing, so TLS and tokens are the task's own.
final class SocketRelay {
  private let loop: Loop
  /// Nil while it is not known where Consul listens.
  private let target: () -> EndpointAddress?
  private var listener: PipeListener?
  /// The two ends of each connection, by its number: first the task's, then Consul's.
  private var connections: [Int: [PipeEndpoint]] = [:]
  private var count = 0

  /// Consul accepts 200 connections from one address, and the agent needs some of them itself.
  private static let connectionsMax = 128

  /// Takes over the listening `descriptor`.
  init(adopting descriptor: Int32, on loop: Loop, to target: @escaping () -> EndpointAddress?) throws(TaskFailure) {
    self.loop = loop
    self.target = target
    listener = PipeListener(adopting: descriptor, on: loop) { [unowned self] in accept($0) }
    if listener == nil { throw TaskDirectory.failure("watch the socket that leads to Consul") }
  }

  func close() {
    listener.take()?.close()
    for number in connections.keys { end(number) }
  }

  private func accept(_ descriptor: Int32) {
    guard connections.count < Self.connectionsMax, let target = target() else {
      Glibc.close(descriptor)
      return
    }
    count += 1
    let number = count
    let ends = [0, 1].map { side in
      PipeEndpoint(on: loop, isTCP: side == 1 && target.port != nil) { [weak self] in
        self?.pass($0, from: side, of: number)
      } ended: { [weak self] _ in
        self?.end(number)
      }
    }
    connections[number] = ends
    guard ends[0].adopt(descriptor) else { return end(number) }
    guard let port = target.port else { return ends[1].connect(to: target.host) }
    if let host = IPAddress(target.host) { return ends[1].connect(to: SocketAddress(host, port: port)) {} }
    loop.resolve(target.host) { [weak self] result in
      guard let self, connections[number] != nil else { return }
      let addresses = ((try? result.get()) ?? []).map { SocketAddress($0, port: port) }
      // The name localhost has two addresses, and Consul listens at 127.0.0.1.
      guard let address = addresses.first(where: { $0.host.networkBytes.count == 4 }) ?? addresses.first else {
        return end(number)
      }
      ends[1].connect(to: address) {}
    }
  }

  /// Nothing more is read until the bytes have been sent. So each direction holds one read at most, and has sent
  /// everything when it sees the end.
  private func pass(_ bytes: [UInt8], from side: Int, of number: Int) {
    guard let ends = connections[number] else { return }
    ends[side].setReading(false)
    ends[1 - side].whenSent = { [weak source = ends[side]] in source?.setReading(true) }
    ends[1 - side].write(bytes)
  }

  private func end(_ number: Int) {
    for end in connections.removeValue(forKey: number) ?? [] { end.close() }
  }
}
