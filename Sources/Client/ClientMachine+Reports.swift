import Base
import RPC
import Wire
import Workload

/// Allocation updates for the servers, batched briefly so that a burst becomes one request.
struct AllocationReports: Sendable {
  var call: CallID?
  var address: SocketAddress?
  /// The allocations in the pending request.
  var ids: [AllocationID] = []
  var nextAt: Instant?

  static let delay = Interval.milliseconds(200)
  static let retryDelay = Interval.seconds(5)
  static let timeout = Interval.seconds(30)
  /// The rest follow in the next request.
  static let maximumCount = 512
}

extension ClientMachine {
  /// Nothing is reported before the first allocation list shows what the servers still want.
  mutating func scheduleReport(at now: Instant) {
    guard reports.call == nil, reports.nextAt == nil, keeper.hasServerAnswered, !keeper.unreported.isEmpty else {
      return
    }
    reports.nextAt = now + AllocationReports.delay
  }

  mutating func sendReports(at now: Instant, effects: inout Effects) {
    reports.nextAt = nil
    guard reports.call == nil, status.isRegistered, let address = servers.first else { return }
    let list = keeper.applyReports(maximum: AllocationReports.maximumCount)
    guard !list.isEmpty else { return }
    var write = WriteRequest(region: configuration.region)
    write.authToken = token
    reports.ids = list.map(\.id)
    reports.address = address
    reports.call = rpc.call(
      .nodeUpdateAllocation, to: address, deadline: now + AllocationReports.timeout, at: now, effects: &effects
    ) { bytes in
      bytes.packMapHeader(write.fieldCount + 2)
      bytes.pack("Alloc")
      bytes.packArrayHeader(list.count)
      for report in list { report.pack(into: &bytes) }
      bytes.pack("Evals")
      bytes.packNil()
      write.encodeFields(into: &bytes)
    }
  }

  mutating func finishReports(_ answer: Answer, at now: Instant, effects: inout Effects) {
    reports.call = nil
    if case .reply = answer {
      reports.ids = []
      return scheduleReport(at: now)
    }
    keeper.returnReports(reports.ids)
    reports.ids = []
    reports.nextAt =
      now + effects.random.interval(AllocationReports.retryDelay, AllocationReports.retryDelay * 2)
    effects.log.log(.warn, Self.logModule, "error updating allocations", ["error": answer.errorText])
  }

  /// The session or registration was lost: resend the updates that were in flight.
  mutating func endReports(at now: Instant, effects: inout Effects) {
    if let call = reports.call { rpc.cancel(call, at: now, effects: &effects) }
    keeper.returnReports(reports.ids)
    reports = AllocationReports()
  }
}
