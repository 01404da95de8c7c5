import ACL
import Base
import Region
import State
import Wire
import Workload

/// The subscribers to this server's event buffer.
struct EventSubscribers: Sendable {
  fileprivate struct Subscriber {
    let stream: StreamTaskID
    var filter: EventFilter
    /// The next entry of the event buffer to send. An entry holds the events of one Raft index.
    var position: Int
  }

  /// The most recently served subscribers are last.
  fileprivate var list: [Subscriber] = []
  /// An upper bound on the number of subscribers in `list` whose stream has ended.
  fileprivate var goneCount = 0
  fileprivate var isEncoding = false
  fileprivate var cache = EventWork.Cache()
  /// The event buffer's end when the list was last scanned, and whether a subscriber has drained its buffer since.
  fileprivate var seenEnd = 0
  var mayHaveWork = false
  fileprivate(set) var heartbeatAt: Instant?

  var filters: [StreamTaskID: EventFilter] { Dictionary(uniqueKeysWithValues: list.map { ($0.stream, $0.filter) }) }
}

/// `Event.Stream`. A subscriber that would miss an event is disconnected instead.
extension StreamService {
  private static let heartbeatInterval = Interval.seconds(30)
  private static let heartbeat = EventWork.frame(Array("{}".utf8))
  private static let eventsPerSubscriber = 512
  /// Each subscriber costs a system call in the turn that passes its events on.
  private static let subscribersPerBatch = 256

  mutating func subscribe(_ request: StreamRequest, _ core: inout ServerCore, _ effects: inout Effects) {
    let id = request.id
    guard !core.replica.state.hasUnsupportedData else {
      if isLeaderElseForward(request, &core, &effects) {
        failStream(id, 501, RequestError.unsupported.text, &core, &effects)
      }
      return
    }
    guard core.replica.watches.eventBuffer.capacity > 0 else {
      return failStream(id, 500, "the event stream is disabled on this server", &core, &effects)
    }
    do throws(WireError) {
      let fields = try EventSubscription(decoding: request.body.bytes)
      let position = core.replica.watches.eventBuffer.position(ofIndex: fields.index)
      var filter = EventFilter(fields, in: request.options.namespace, for: request.from)
      if !request.from.rights.isManagement {
        for namespace in core.replica.state.namespaces {
          filter.firstIndexes[namespace.name] = namespace.indexes.create
        }
      }
      if let denial = filter.denial(of: request.from) { return failStream(id, 403, denial.text, &core, &effects) }
      do throws(RequestError) {
        // The event buffer replays past events, so a subscription reveals as much as a list.
        if filter.showsCredentials {
          try core.requireLeaderOrLocalCaller(for: "the events of tokens and auth methods", from: request.from.address)
        }
      } catch {
        return failStream(id, 500, error.text, &core, &effects)
      }
      subscribers.list.append(.init(stream: id, filter: filter, position: position))
    } catch {
      return failStream(id, 400, "msgpack decode error: \(error)", &core, &effects)
    }
    core.replica.watches.eventBuffer.unread = subscribers.list.map(\.position).min()
    subscribers.heartbeatAt = subscribers.heartbeatAt ?? core.now.instant + Self.heartbeatInterval
    tasks[id]?.stage = .monitoring
    deliver(Self.heartbeat, to: id, &core, &effects)
  }

  /// Starts encoding new events for the subscribers that have consumed their previous ones.
  mutating func publishEvents(_ core: inout ServerCore, _ effects: inout Effects) {
    guard !subscribers.list.isEmpty, !subscribers.isEncoding else { return }
    let positions = core.replica.watches.eventBuffer.positions
    let isComplete = !core.replica.state.hasUnsupportedData
    guard !isComplete || subscribers.mayHaveWork || subscribers.seenEnd != positions.upperBound else { return }
    subscribers.mayHaveWork = false
    subscribers.seenEnd = positions.upperBound
    var parts: [(stream: StreamTaskID, filter: EventFilter, position: Int)] = []
    var kept = [EventSubscribers.Subscriber]()
    var lines = [Int: EventBuffer.Line]()
    var starts = Set<Int>()
    for var one in subscribers.list where tasks[one.stream]?.stage == .monitoring {
      guard isComplete, one.position >= positions.lowerBound else {
        failStream(one.stream, 500, "subscription closed by server, client should resubscribe", &core, &effects)
        continue
      }
      if one.position < positions.upperBound, parts.count < Self.subscribersPerBatch,
        tasks[one.stream]?.isReadyForOutput == true
      {
        // Recheck the token, so that no event is sent after its rights were revoked.
        guard let reader = reader(of: one.stream, &core), one.filter.isAllowed(reader) else {
          failStream(one.stream, 403, Denial.revoked.text, &core, &effects)
          continue
        }
        one.filter.reader = reader
        parts.append((one.stream, one.filter, one.position))
        starts.insert(one.position)
      }
      kept.append(one)
    }
    for start in starts {
      var position = start
      var count = 0
      while count < Self.eventsPerSubscriber, let line = core.replica.watches.eventBuffer[position] {
        lines[position] = line
        position = position + 1
        count = count + line.events.count
      }
    }
    subscribers.list = kept
    let oldest = kept.map(\.position).min()
    core.replica.watches.eventBuffer.unread = oldest
    guard let oldest, !parts.isEmpty else { return }
    subscribers.isEncoding = true
    core.events.append(.encodeEvents(EventWork(parts: parts, lines: lines, oldest: oldest, cache: subscribers.cache)))
  }

  mutating func eventsEncoded(_ outcome: EventWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    subscribers.isEncoding = false
    subscribers.mayHaveWork = true
    if !subscribers.list.isEmpty { subscribers.cache = outcome.cache }
    let reached = Dictionary(uniqueKeysWithValues: outcome.parts.map { ($0.stream, $0.position) })
    var others = [EventSubscribers.Subscriber]()
    var served = [EventSubscribers.Subscriber]()
    for var one in subscribers.list {
      one.position = reached[one.stream] ?? one.position
      if reached[one.stream] == nil { others.append(one) } else { served.append(one) }
    }
    subscribers.list = others + served
    for (id, frames, _) in outcome.parts {
      switch frames {
      case .success(let bytes): if !bytes.isEmpty { deliver(bytes, to: id, &core, &effects) }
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

  /// Records that a subscriber has disconnected. A thousand may do so at once, so the list is compacted only when half
  /// of its subscribers are gone.
  mutating func unsubscribe(_ id: StreamTaskID, _ core: inout ServerCore) {
    subscribers.goneCount += 1
    guard subscribers.goneCount * 2 >= subscribers.list.count else { return }
    let kept = subscribers.list.filter { $0.stream != id && tasks[$0.stream] != nil }
    subscribers.list = kept
    subscribers.goneCount = 0
    if kept.isEmpty { subscribers.cache = EventWork.Cache() }
    core.replica.watches.eventBuffer.unread = kept.map(\.position).min()
  }

  private mutating func deliver(
    _ frames: [UInt8], to id: StreamTaskID, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    guard tasks[id]?.stage == .monitoring else { return }
    tasks[id]?.toCaller.append(frames)
    pump(id, &core, &effects)
  }
}
