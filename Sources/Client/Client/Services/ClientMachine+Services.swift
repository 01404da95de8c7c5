import Base
import RPC
import Wire
import Workload

/// A service that is, or may be, registered with the servers. One call at a time, so that a deregistration cannot
/// overtake its registration.
struct CatalogueEntry: Sendable {
  var service: OfferedService
  var isWanted = true
  /// The last call matches the desired state and has not failed.
  var isSent = false
  var call: CallID?
  var retryAt: Instant?
  var backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(10))

  static let maximumCalls = 16
  static let timeout = Interval.seconds(10)
}

/// Keeps the servers' catalogue in sync with the local services.
extension ClientMachine {
  mutating func updateCatalogue(at now: Instant, effects: inout Effects) {
    var offered: [String: OfferedService] = [:]
    for service in allocationTable.machines.values.flatMap(\.services.listed) {
      offered[service.id] = service
      if catalogue[service.id] == nil { catalogue[service.id] = CatalogueEntry(service: service) }
    }
    var calls = catalogue.count { $0.value.call != nil }
    for var entry in catalogue.values {
      let wanted = offered[entry.service.id]
      if wanted != (entry.isWanted ? entry.service : nil) {
        entry.service = wanted ?? entry.service
        entry.isWanted = wanted != nil
        entry.isSent = false
        entry.retryAt = nil
      }
      if let due = entry.retryAt, now >= due { entry.retryAt = nil }
      if !entry.isSent, entry.call == nil, entry.retryAt == nil, calls < CatalogueEntry.maximumCalls,
        allocationTable.hasServerAnswered, let address = servers.first
      {
        entry.call = send(entry, to: address, at: now, effects: &effects)
        entry.isSent = true
        calls += 1
      }
      catalogue[entry.service.id] = entry
    }
    allocationTable.inCatalogue = Set(catalogue.map(\.value.service.owner.allocation))
  }

  /// Allocations with a service that the servers have yet to confirm, unless an attempt has failed.
  var registeringAllocations: Set<AllocationID> {
    let open = catalogue.values.filter { $0.isWanted && (!$0.isSent || $0.call != nil) && $0.backoff.isFresh }
    return Set(open.map(\.service.owner.allocation))
  }

  /// Servers delete the services of a node that is down.
  mutating func registerServicesAgain(at now: Instant) {
    for id in catalogue.names {
      catalogue[id]?.isSent = false
      catalogue[id]?.retryAt = now
    }
  }

  private mutating func send(
    _ entry: CatalogueEntry, to address: SocketAddress, at now: Instant, effects: inout Effects
  ) -> CallID {
    var write = WriteRequest(region: configuration.region)
    write.namespace = entry.service.namespace
    write.authToken = token
    let host = allocationTable.host
    return rpc.call(
      named: entry.isWanted ? "ServiceRegistration.Upsert" : "ServiceRegistration.DeleteByID", to: address,
      deadline: now + CatalogueEntry.timeout, at: now, effects: &effects
    ) { bytes in
      bytes.packMapHeader(write.fieldCount + 1)
      if entry.isWanted {
        bytes.pack("Services")
        bytes.packArrayHeader(1)
        entry.service.packRegistration(on: host, into: &bytes)
      } else {
        bytes.pack("ID")
        bytes.pack(entry.service.id)
      }
      write.encodeFields(into: &bytes)
    }
  }

  mutating func finishServiceCall(_ id: String, _ answer: Answer, at now: Instant, effects: inout Effects) {
    guard var entry = catalogue[id] else { return }
    entry.call = nil
    let error = answer.errorText
    if error.isEmpty || error.contains("service registration not found") {
      entry.backoff.reset()
    } else {
      entry.isSent = false
      entry.retryAt = now + entry.backoff.next(using: &effects.random)
      effects.log.logSparingly(
        .warn, Self.logModule, "error updating service", ["service": entry.service.name, "error": error], at: now)
    }
    // Servers delete the services of a terminal allocation, so there is no need to retry forever.
    let isGone = !entry.isWanted && (entry.isSent || allocationTable.machines[entry.service.owner.allocation] == nil)
    catalogue[id] = isGone ? nil : entry
    updateCatalogue(at: now, effects: &effects)
    // Stops, restarts and templates may be waiting for this.
    renderAt = now
  }
}
