import Base

/// Deploys, dispatches and reads over HTTP, and follows each new allocation until its client has it.
final class SimulatedUsers {
  /// A request whose allocations have not all reached their clients.
  private struct Ticket {
    /// Nil for a dispatch.
    let service: Int?
    var missing: Int
    var acceptedAt = Instant.distantFuture
    let done: ReplyHandler
  }

  /// The number of services that run.
  private(set) var serviceCount = 0
  private let fleet: SimulatedFleet
  private var tickets: [Int: Ticket] = [:]
  private var ticketCount = 0
  private var deployCount = 0
  private var readCount = 0

  init(beside fleet: SimulatedFleet) {
    self.fleet = fleet
    fleet.onStart = { [weak self] in self?.started($0) }
  }

  /// Starts services until there are this many.
  func grow(to count: Int) throws {
    if serviceCount == 0 { try fleet.api.ask(fleet.scope.batchJob) }
    try fleet.loop.perform(serviceCount..<count, width: 8) { service, done in
      submit(service: service, due: fleet.loop.now) { [self] result in
        serviceCount += 1
        done(result.mapError { BenchFailure("service \(service + 1) did not start: \($0)") })
      }
    }
  }

  func read(due: Instant) {
    readCount += 1
    let node = fleet.clients[fleet.loop.random.below(fleet.clients.count)].id
    let request = fleet.scope.read(readCount, service: fleet.loop.random.below(serviceCount), node: node)
    fleet.perform(.read, due: due, { self.fleet.api.send(request, then: $0) }, then: { _ in })
  }

  func dispatch(due: Instant) { submit(service: nil, due: due) { _ in } }

  func deploy(due: Instant) {
    deployCount += 1
    submit(service: deployCount % serviceCount, due: due) { _ in }
  }

  private func submit(service: Int?, due: Instant, then done: @escaping ReplyHandler) {
    ticketCount += 1
    let number = ticketCount
    let entry = fleet.log?.begin(.start, due: due)
    tickets[number] = Ticket(service: service, missing: service == nil ? 1 : RunScope.serviceSize) { [fleet] result in
      switch result {
      case .success: entry?.succeed(at: fleet.loop.now)
      case .failure(let failure):
        entry?.note(error: failure.description)
        entry?.fail()
      }
      done(result)
    }
    let request = service.map { fleet.scope.deploy($0, ticket: number) } ?? fleet.scope.dispatch(ticket: number)
    fleet.perform(service == nil ? .dispatch : .deploy, due: due) { [fleet] in
      fleet.api.send(request, then: $0)
    } then: { [self] result in
      if case .failure = result { close(number, result) } else { tickets[number]?.acceptedAt = fleet.loop.now }
    }
    fleet.loop.at(due + BenchLoop.patience) { [self] in
      close(number, .failure(BenchFailure("its tasks reached no client within \(GoDuration.text(BenchLoop.patience))")))
    }
  }

  private func started(_ number: Int) {
    tickets[number]?.missing -= 1
    guard let ticket = tickets[number], ticket.missing == 0 else { return }
    guard let service = ticket.service else { return close(number, .success([])) }
    // Of a service's versions that are under way together, the scheduler places only the last that it was given.
    for (key, other) in tickets where other.service == service {
      if key <= number || other.acceptedAt < ticket.acceptedAt { close(key, .success([])) }
    }
  }

  private func close(_ number: Int, _ result: Result<[UInt8], BenchFailure>) {
    let ticket = tickets.removeValue(forKey: number)
    ticket?.done(result)
  }
}
