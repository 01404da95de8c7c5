import Base
import RPC
import Wire
import Workload

/// Allocation updates for the servers, batched briefly so that a burst becomes one request.
struct AllocationReports: Sendable {
  private(set) var call: CallID?
  /// The allocations in the pending request.
  private var ids: [AllocationID] = []
  private(set) var nextAt: Instant?
  private var batches = BatchSplitter(countMax: 512)
  /// Nothing is sent until then, because no server accepted the last request.
  private var heldUntil = Instant.start
  /// A report that has failed even in a batch of one is not sent again until this time.
  private var retryAt = Instant.start

  static let delay = Interval.milliseconds(200)
  /// The report of a failing check takes its instance out of DNS, and one under `ReleaseRules` may let a release go on,
  /// so they wait only this long.
  static let failureDelay = Interval.milliseconds(10)
  /// Bounds the search for a failing check, which is repeated after every event.
  private static let urgentCountMax = 128
  static let retryDelay = Interval.seconds(5)
  static let timeout = Interval.seconds(30)
  /// A request ends with the report that exceeds this size. The rest follow in the next one.
  static let byteCountMax = 1 << 20

  /// Nothing is reported before the first allocation list shows what the servers still want.
  mutating func schedule(_ core: ClientCore) {
    guard call == nil, core.allocations.hasServerAnswered, !core.allocations.unreported.isEmpty else { return }
    let hasUnfailedReport = core.allocations.unreported.contains { batches.failures(of: $0) == 0 }
    let delay = Self.hasUrgentReport(core) ? Self.failureDelay : Self.delay
    let due = max(core.now + delay, heldUntil, hasUnfailedReport ? core.now : retryAt)
    nextAt = earliest(nextAt, due)
  }

  private static func hasUrgentReport(_ core: ClientCore) -> Bool {
    core.allocations.unreported.count <= urgentCountMax
      && core.allocations.unreported.contains { id in
        guard let machine = core.allocations.machines[id] else { return false }
        return machine.services.histories.values.contains { $0.failure != nil }
          || (machine.group.releaseRules != nil && machine.status.0 != .pending)
      }
  }

  mutating func send(_ core: inout ClientCore, _ effects: inout Effects) {
    nextAt = nil
    guard call == nil, core.status.isRegistered, let address = core.servers.first else { return }
    let all = core.allocations.takeReports(maximum: .max)
    let chosen = Set(batches.next(of: all.map(\.id)))
    var packed = [UInt8]()
    var later = [AllocationID]()
    for report in all {
      if chosen.contains(report.id), packed.count < Self.byteCountMax {
        report.pack(into: &packed)
        ids.append(report.id)
      } else {
        later.append(report.id)
      }
    }
    core.allocations.requeueReports(later)
    let count = ids.count
    guard count > 0 else { return }
    let write = core.writeRequest
    call = core.call(RPCMethod.nodeUpdateAllocation.name, to: address, for: .reports, within: Self.timeout, &effects) {
      bytes in
      var list: [UInt8] = []
      list.packArrayHeader(count)
      var request = EncodedFields("Alloc", Encoded<[AllocationReport]>(bytes: list + packed))
      request.append("Evals", Untyped())
      request.pack(with: write, into: &bytes)
    }
  }

  mutating func finish(_ answer: Answer, from server: SocketAddress, _ core: inout ClientCore, _ effects: inout Effects)
  {
    call = nil
    defer {
      ids = []
      schedule(core)
    }
    if case .reply = answer {
      return core.allocations.unreported.isEmpty ? batches.reset() : batches.succeeded(ids)
    }
    core.allocations.requeueReports(ids)
    retryAt = core.now + effects.random.interval(Self.retryDelay, Self.retryDelay * 2)
    if answer.isOutage { heldUntil = retryAt } else { batches.failed(ids) }
    effects.log.log(
      .warn, ClientCore.logModule, "error updating allocations",
      [
        "error": answer.errorText, "server": server.description,
        "allocations": ids.count == 1 ? "\(ids[0])" : "\(ids.count)",
      ])
  }

  /// Call this when heartbeats have moved to another server. A request in flight is not cancelled, so that no later
  /// report can overtake it.
  mutating func resume(_ core: ClientCore) {
    heldUntil = core.now
    retryAt = core.now
    schedule(core)
  }

  mutating func stop(_ core: inout ClientCore, _ effects: inout Effects) {
    core.cancel(call, &effects)
    core.allocations.requeueReports(ids)
    self = Self()
  }
}

extension AllocationReport {
  /// On the private network, the report also tells other nodes which addresses are the job's.
  init(_ machine: AllocationMachine, on host: TaskHost) {
    self = machine.report(nodeID: host.nodeID)
    guard host.attributes[PrivateNetwork.Attribute.range] != nil else { return }
    // The address of a container that has ended may go to another job.
    for run in machine.tasks where run.state.state == .running && (run.phase == .running || !run.hasRepeated) {
      if let address = machine.network.containers[run.task.name] { network.containers.append(address.host) }
    }
  }
}
