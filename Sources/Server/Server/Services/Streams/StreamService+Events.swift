import ACL
import Base
import Region
import State
import Wire

/// The subscribers to this server's event journal.
struct EventSubscribers: Sendable {
  fileprivate struct Subscriber {
    let stream: StreamTaskID
    var filter: EventFilter
    /// The next line of the journal.
    var position: Int
  }

  /// The most recently served subscribers are last.
  fileprivate var list: [Subscriber] = []
  fileprivate var isEncoding = false
  fileprivate(set) var heartbeatAt: Instant?

  /// False if the stream is a subscription to topics that the caller may not read.
  func allows(_ caller: Caller, toRead stream: StreamTaskID) -> Bool {
    list.first { $0.stream == stream }?.filter.isAllowed(caller) ?? true
  }
}

/// `Event.Stream`. A subscriber that would miss an event is disconnected instead.
extension StreamService {
  private static let heartbeatInterval = Interval.seconds(30)
  private static let heartbeat = EventWork.frame(Array("{}".utf8))
  private static let eventsPerSubscriber = 512
  private static let eventsPerBatch = 4096

  mutating func subscribe(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    let id = request.id
    guard !core.replica.state.hasForeignData else {
      if leads(request, &core, &effects) { failStream(id, 501, RequestError.unsupported.text, &core, &effects) }
      return
    }
    guard core.replica.watches.journal.capacity > 0 else {
      return failStream(id, 500, "the event stream is disabled on this server", &core, &effects)
    }
    do throws(WireError) {
      let fields = try EventFilter.Subscription(decoding: request.body.bytes)
      let position = core.replica.watches.journal.position(ofIndex: fields.index)
      let filter = EventFilter(fields, for: request.from)
      guard filter.isAllowed(request.from) else { return failStream(id, 403, Permission.denied, &core, &effects) }
      subscribers.list.append(.init(stream: id, filter: filter, position: position))
    } catch {
      return failStream(id, 400, "msgpack decode error: \(error)", &core, &effects)
    }
    core.replica.watches.journal.unread = subscribers.list.map(\.position).min()
    subscribers.heartbeatAt = subscribers.heartbeatAt ?? core.now.instant + Self.heartbeatInterval
    tasks[id]?.stage = .monitoring
    deliver(Self.heartbeat, to: id, &core, &effects)
  }

  /// Starts encoding new events for the subscribers that have consumed their previous ones.
  mutating func publishEvents(_ core: inout ServerCore, _ effects: inout Effects) {
    guard !subscribers.list.isEmpty, !subscribers.isEncoding else { return }
    let positions = core.replica.watches.journal.positions
    let isComplete = !core.replica.state.hasForeignData
    guard !isComplete || core.replica.watches.journal.unread != positions.upperBound else { return }
    var parts: [(stream: StreamTaskID, filter: EventFilter, lines: [EventJournal.Line])] = []
    var (idle, served) = ([EventSubscribers.Subscriber](), [EventSubscribers.Subscriber]())
    var total = 0
    for var one in subscribers.list where tasks[one.stream]?.stage == .monitoring {
      guard isComplete, one.position >= positions.lowerBound else {
        failStream(one.stream, 500, "subscription closed by server, client should resubscribe", &core, &effects)
        continue
      }
      guard one.position < positions.upperBound, total < Self.eventsPerBatch,
        tasks[one.stream]?.toCaller.isEmpty == true
      else {
        idle.append(one)
        continue
      }
      // No event is sent on the strength of rights that are gone.
      guard let reader = reader(of: one.stream, &core), one.filter.isAllowed(reader) else {
        failStream(one.stream, 403, Permission.denied, &core, &effects)
        continue
      }
      one.filter.reader = reader
      var lines: [EventJournal.Line] = []
      let limit = total + Self.eventsPerSubscriber
      while total < limit, let line = core.replica.watches.journal[one.position] {
        lines.append(line)
        total += line.events.count
        one.position += 1
      }
      parts.append((one.stream, one.filter, lines))
      served.append(one)
    }
    subscribers.list = idle + served
    core.replica.watches.journal.unread = subscribers.list.map(\.position).min()
    subscribers.isEncoding = !parts.isEmpty
    if !parts.isEmpty { core.events.append(.encodeEvents(EventWork(parts: parts))) }
  }

  mutating func eventsEncoded(_ outcome: EventWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    subscribers.isEncoding = false
    for (id, frames) in outcome.parts {
      switch frames {
      case .success(let bytes): deliver(bytes, to: id, &core, &effects)
      case .failure(let error): failStream(id, 500, "cannot encode an event: \(error)", &core, &effects)
      }
    }
  }

  mutating func sendEventHeartbeats(_ core: inout ServerCore, _ effects: inout Effects) {
    for one in subscribers.list where tasks[one.stream]?.toCaller.isEmpty == true {
      deliver(Self.heartbeat, to: one.stream, &core, &effects)
    }
    subscribers.heartbeatAt = subscribers.list.isEmpty ? nil : core.now.instant + Self.heartbeatInterval
  }

  mutating func unsubscribe(_ id: StreamTaskID, _ core: inout ServerCore) {
    subscribers.list.removeAll { $0.stream == id }
    core.replica.watches.journal.unread = subscribers.list.map(\.position).min()
  }

  private mutating func deliver(
    _ frames: [UInt8], to id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard tasks[id]?.stage == .monitoring else { return }
    tasks[id]?.toCaller.append(frames)
    pump(id, &core, &effects)
  }
}
