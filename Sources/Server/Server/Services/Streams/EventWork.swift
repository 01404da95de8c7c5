import Base
import State
import Wire

/// What a subscriber to the event stream has asked for.
struct EventFilter: Sendable {
  private var keys: [String: Set<String>] = [:]
  private let namespace: String

  init(_ request: FieldMap) throws(WireError) {
    let given = try request.text("Namespace")
    namespace = given.isEmpty ? "default" : given
    let topics = try request.map("Topics")
    for topic in topics.names { keys[topic] = Set(try topics.texts(topic)) }
  }

  func matches(_ subject: StateEvent.Subject) -> Bool {
    guard namespace == "*" || subject.namespace.isEmpty || subject.namespace == namespace else { return false }
    return [keys["*"], keys[subject.topic]].contains { wanted in
      guard let wanted else { return false }
      // As in Nomad, `*` only counts where the topic has no other key.
      return wanted == ["*"] || wanted.contains(subject.key) || !wanted.isDisjoint(with: subject.filterKeys ?? [])
    }
  }
}

/// Events to be selected and encoded for some subscribers, off the loop.
public struct EventWork: Sendable {
  let parts: [(stream: StreamTaskID, filter: EventFilter, lines: [EventJournal.Line])]

  public struct Outcome: Sendable {
    let parts: [(stream: StreamTaskID, frames: Result<[UInt8], WireError>)]
  }

  /// Events are JSON even between servers. `json` converts one line from MessagePack.
  public func carryOut(json: ([UInt8]) throws(WireError) -> [UInt8]) -> Outcome {
    var results: [(stream: StreamTaskID, frames: Result<[UInt8], WireError>)] = []
    for part in parts {
      do throws(WireError) {
        var frames: [UInt8] = []
        for line in part.lines {
          if let encoded = Self.encode(line, part.filter) { frames += Self.frame(try json(encoded)) }
        }
        results.append((part.stream, .success(frames)))
      } catch {
        results.append((part.stream, .failure(error)))
      }
    }
    return Outcome(parts: results)
  }

  static func frame(_ json: [UInt8]) -> [UInt8] {
    var event = FieldMap()
    event.set("Data", bytes: json)
    return FieldMap("Event", map: event).encoded
  }

  private static func encode(_ line: EventJournal.Line, _ filter: EventFilter) -> [UInt8]? {
    var events: [FieldMap] = []
    for event in line.events {
      let subject = event.subject
      guard filter.matches(subject) else { continue }
      // Services are also removed with their allocation or job; subscribers know only one event type for that.
      let type = subject.topic == "Service" && line.type != "ServiceRegistration" ? "ServiceDeregistration" : line.type
      var fields = FieldMap(texts: [
        "Topic": subject.topic, "Type": type, "Key": subject.key, "Namespace": subject.namespace,
      ])
      fields.set("FilterKeys", texts: subject.filterKeys)
      fields.set("Index", unsigned: line.index)
      fields.set("Payload", map: event.payload)
      events.append(fields)
    }
    if events.isEmpty { return nil }
    var result = FieldMap("Events", maps: events)
    result.set("Index", unsigned: line.index)
    return result.encoded
  }
}
