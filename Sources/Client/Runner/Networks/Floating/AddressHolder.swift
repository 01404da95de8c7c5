import Base
import Client
import Reactor
import Wire
import Workload

/// Obeys the leader's `AddressOrder`s, one piece of work at a time (docs/internals/failover.md).
///
/// When the orders stop, the servers may be down, and the site must go on. So the host gives the address up only for
/// what it sees on its link: another holder, or a router that has stopped answering.
public final class AddressHolder {
  private let loop: Loop
  private let report: (IPAddress?) -> Void
  private let warn: (String) -> Void
  private var held: FloatingAddress? { didSet { if held?.address != oldValue?.address { report(held?.address) } } }
  private var waiting: [(order: AddressOrder, answer: NodeHandlers.Completion<EncodedFields>)] = []
  private var isBusy: Bool = false
  private var isClosed: Bool = false
  private var timer: DelayedCall?
  private var orderedAt: Instant
  /// Counts the seconds since the address was taken, and those in a row in which the router was silent.
  private var seconds: Int = 0
  private var silentSeconds: Int = 0

  private static let silence: Interval = .seconds(3)

  /// Goes on with the address that an earlier agent has held. `report` gets each change.
  public init(on loop: Loop, report: @escaping (IPAddress?) -> Void, warn: @escaping (String) -> Void) {
    self.loop = loop
    self.report = report
    self.warn = warn
    // The leader may have moved the address meanwhile, so it is not announced before an order has come.
    orderedAt = loop.now - Self.silence
    held = FloatingAddress.current
    guard let held else { return }
    report(held.address)
    schedule(after: .zero)
  }

  /// Calls `answer` once, possibly at once.
  public func perform(_ order: AddressOrder, answer: @escaping NodeHandlers.Completion<EncodedFields>) {
    orderedAt = loop.now
    if waiting.isEmpty, held != nil, held?.address == IPAddress(order.address) {
      return answer(.success(EncodedFields()))
    }
    waiting.append((order, answer))
    obeyNext()
  }

  /// Leaves the address to expire, unless the next agent renews it.
  public func close() {
    timer.take()?.cancel()
    isClosed = true
  }

  private func obeyNext() {
    guard !isBusy, let (order, answer) = waiting.first else { return }
    run { former in
      guard former?.address != IPAddress(order.address) else { return former }
      try former?.giveUp()
      return order.address.isEmpty ? nil : try FloatingAddress.take(order)
    } then: { [self] failure in
      waiting.removeFirst()
      seconds = 0
      answer(failure.map { .failure(.refused($0)) } ?? .success(EncodedFields()))
    }
  }

  private func schedule(after pause: Interval) {
    timer.take()?.cancel()
    guard held != nil else { return }
    timer = DelayedCall(on: loop, after: pause) { [weak self] in self?.tick() }
  }

  private func tick() {
    guard !isBusy, let address = held else { return }
    seconds += 1
    guard loop.now - orderedAt >= Self.silence else {
      silentSeconds = 0
      return renew(announces: true)
    }
    isBusy = true
    loop.submitWork(in: .host) {
      address.probe()
    } completion: { [self] finding in
      guard !isClosed else { return }
      isBusy = false
      silentSeconds = finding == .cutOff ? silentSeconds + 1 : 0
      // An order may have come during the probe.
      guard loop.now - orderedAt >= Self.silence, finding == .rival || silentSeconds >= 2 else {
        return renew(announces: false)
      }
      warn("giving up \(address.address), because " + (finding == .rival ? "another host has it" : "its link is cut"))
      run { former in
        try former?.giveUp()
        return nil
      } then: { [warn] in
        $0.map(warn)
      }
    }
  }

  /// The first announcements may be lost, and the later ones undo a late order to another host.
  private func renew(announces: Bool) {
    let seeksRouter = seconds % 60 == 0
    guard seconds <= 2 || seconds % 3 == 0 else {
      schedule(after: .seconds(1))
      return obeyNext()
    }
    run { address in
      try address?.renew(announces: announces)
      return seeksRouter ? try address?.withGateway() : address
    } then: { [warn] in
      $0.map(warn)
    }
  }

  /// `work` returns the address that the host holds afterwards, and `then` gets its failure.
  private func run(
    _ work: @escaping @Sendable (FloatingAddress?) throws -> FloatingAddress?, then: @escaping (String?) -> Void
  ) {
    isBusy = true
    loop.submitWork(in: .host) { [held] () -> (FloatingAddress?, String?) in
      do { return (try work(held), nil) } catch { return (FloatingAddress.current, "\(error)") }
    } completion: { [self] result in
      guard !isClosed else { return }
      isBusy = false
      held = result.0
      then(result.1)
      schedule(after: .seconds(1))
      obeyNext()
    }
  }
}
