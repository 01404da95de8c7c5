import Base
import Client
import Metrics
import Reactor
import Wire
import Workload

/// Sends the requests of a `ConsulMachine`, and the queries of templates, to the local Consul agent.
public final class ConsulAgent {
  private let loop: Loop
  private let connection: ConsulConnection
  let reader: ConsulReader
  /// The port on which Consul last said that it serves gRPC.
  private(set) var grpcPort: UInt16?
  var settings: ConsulSettings { connection.settings }
  private var machine: ConsulMachine
  private let notify: (ConsulMachine.Event) -> Void
  private var registeredServices = Series()
  private var registeredChecks = Series()
  private var timer: DelayedCall?
  private var waitingCalls: [(call: ConsulTokenCall, completion: (ConsulMachine.Reply) -> Void)] = []
  private var tokenCallCount = 0

  static let absenceText = "no Consul address is configured; set consul.address on the client"
  /// Consul accepts 200 connections per address, and a restarted agent verifies all its tokens at once.
  private static let tokenCallsMax = 16

  /// Makes the first request in the next turn of the loop.
  public init(_ connection: ConsulConnection, on loop: Loop, notify: @escaping (ConsulMachine.Event) -> Void) {
    self.loop = loop
    self.connection = connection
    self.notify = notify
    reader = ConsulReader(connection, on: loop)
    machine = ConsulMachine(isNamed: connection.settings.isConfigured, usesTLS: connection.endpoint.address.usesTLS)
    if !connection.token.isEmpty { machine.handleNewToken() }
    advance(after: .zero)
  }

  /// Registers the services again, because the connection has another token.
  public func handleNewToken() {
    machine.handleNewToken()
    advance(after: .zero)
  }

  /// Adds the numbers of services and checks.
  public func report(into metrics: inout Metrics) {
    let counts = machine.registeredCounts
    metrics.gauge("nomad.client.consul.services", counts.services)
    metrics.gauge("nomad.client.consul.checks", counts.checks)
    metrics.counter("nomad.client.consul.service_registrations", registeredServices)
    metrics.counter("nomad.client.consul.check_registrations", registeredChecks)
  }

  /// Sets the services and checks that should be registered in Consul.
  func announce(_ wanted: ConsulAnnouncement) {
    machine.announce(wanted, at: loop.now)
    // Deferred to the next turn: the client is calling us, and `notify` must not reenter it.
    advance(after: .zero)
  }

  /// Sends a request about a token when its turn has come. Each token has one request at a time.
  func perform(_ call: ConsulTokenCall, completion: @escaping (ConsulMachine.Reply) -> Void) {
    waitingCalls.append((call, completion))
    advance(after: .zero)
  }

  private func sendTokenCalls() {
    while tokenCallCount < Self.tokenCallsMax, !waitingCalls.isEmpty {
      let (call, completion) = waitingCalls.removeFirst()
      tokenCallCount += 1
      connection.send("acl/" + call.path, body: call.body, method: "POST", token: call.token) { [self] reply in
        tokenCallCount -= 1
        completion(reply)
        advance(after: .zero)
      }
    }
  }

  func close() {
    waitingCalls = []
    reader.close()
    timer?.cancel()
  }

  private func advance(after delay: Interval) {
    timer?.cancel()
    timer = DelayedCall(on: loop, after: delay) { [weak self] in self?.advance() }
  }

  private func advance() {
    if let path = machine.nextCatalogPath(at: loop.now) {
      connection.send("catalog/" + path) { [self] reply in
        machine.handleCatalog(reply, at: loop.now)
        advance(after: .zero)
      }
    }
    let call = machine.nextCall(at: loop.now)
    if let due = machine.deadline { advance(after: max(.zero, due - loop.now)) }
    for event in machine.takeEvents() {
      if case .registered(let services, let checks) = event {
        registeredServices.add(Double(services), at: loop.now)
        registeredChecks.add(Double(checks), at: loop.now)
      }
      if case .attributes(let all) = event, let port = all.first(where: { $0.name == ConsulMachine.grpcAttribute }) {
        grpcPort = UInt16(port.value)
      }
      notify(event)
    }
    if let logout = machine.nextLogout(at: loop.now) {
      perform(logout) { [self] in machine.handleLogout($0, at: loop.now) }
    }
    sendTokenCalls()
    guard let call else { return }
    connection.send("agent/" + call.path, body: call.body, token: call.token) { [self] reply in
      machine.handle(reply, at: loop.now)
      advance(after: .zero)
    }
  }
}
