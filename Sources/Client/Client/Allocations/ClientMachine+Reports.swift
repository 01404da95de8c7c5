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
  var batches = BatchSplitter(maximumCount: 512)
  /// Nothing is sent until then, because no server took the last request.
  var heldUntil = Instant.start
  /// Reports that have failed alone are not sent until then.
  var retryAt = Instant.start

  static let delay = Interval.milliseconds(200)
  static let retryDelay = Interval.seconds(5)
  static let timeout = Interval.seconds(30)
  /// A request ends with the report that passes this size. The rest follow in the next one.
  static let maximumBytes = 1 << 20
}

extension ClientMachine {
  /// Nothing is reported before the first allocation list shows what the servers still want.
  mutating func scheduleReport(at now: Instant) {
    guard reports.call == nil, allocationTable.hasServerAnswered, !allocationTable.unreported.isEmpty else { return }
    let hasSound = allocationTable.unreported.contains { reports.batches.failures(of: $0) == 0 }
    let due = max(now + AllocationReports.delay, reports.heldUntil, hasSound ? now : reports.retryAt)
    reports.nextAt = earliest(reports.nextAt, due)
  }

  mutating func sendReports(at now: Instant, effects: inout Effects) {
    reports.nextAt = nil
    guard reports.call == nil, status.isRegistered, let address = servers.first else { return }
    let all = allocationTable.applyReports(maximum: .max)
    let chosen = Set(reports.batches.next(of: all.map(\.id)))
    var (packed, later) = ([UInt8](), [AllocationID]())
    for report in all {
      if chosen.contains(report.id), packed.count < AllocationReports.maximumBytes {
        report.pack(into: &packed)
        reports.ids.append(report.id)
      } else {
        later.append(report.id)
      }
    }
    allocationTable.returnReports(later)
    let count = reports.ids.count
    guard count > 0 else { return }
    var write = WriteRequest(region: configuration.region)
    write.authToken = token
    reports.address = address
    reports.call = rpc.call(
      .nodeUpdateAllocation, to: address, deadline: now + AllocationReports.timeout, at: now, effects: &effects
    ) { bytes in
      bytes.packMapHeader(write.fieldCount + 2)
      bytes.pack("Alloc")
      bytes.packArrayHeader(count)
      bytes += packed
      bytes.pack("Evals")
      bytes.packNil()
      write.encodeFields(into: &bytes)
    }
  }

  mutating func finishReports(_ answer: Answer, at now: Instant, effects: inout Effects) {
    reports.call = nil
    let ids = reports.ids
    reports.ids = []
    defer { scheduleReport(at: now) }
    if case .reply = answer {
      return allocationTable.unreported.isEmpty ? reports.batches.reset() : reports.batches.succeeded(ids)
    }
    allocationTable.returnReports(ids)
    reports.retryAt = now + effects.random.interval(AllocationReports.retryDelay, AllocationReports.retryDelay * 2)
    if answer.isOutage { reports.heldUntil = reports.retryAt } else { reports.batches.failed(ids) }
    effects.log.log(
      .warn, Self.logModule, "error updating allocations",
      [
        "error": answer.errorText, "server": reports.address?.description ?? "",
        "allocations": ids.count == 1 ? "\(ids[0])" : "\(ids.count)",
      ])
  }

  /// Heartbeats go to another server now. A request that is under way is left to end, so that no later report can
  /// overtake it.
  mutating func resumeReports(at now: Instant) {
    (reports.heldUntil, reports.retryAt) = (now, now)
    scheduleReport(at: now)
  }

  /// The session or registration was lost: resend the updates that were in flight.
  mutating func endReports(at now: Instant, effects: inout Effects) {
    if let call = reports.call { rpc.cancel(call, at: now, effects: &effects) }
    allocationTable.returnReports(reports.ids)
    reports = AllocationReports()
  }
}
