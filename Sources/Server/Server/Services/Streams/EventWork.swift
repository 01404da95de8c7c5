import ACL
import Base
import State
import Wire
import Workload

/// What a subscriber to the event stream has asked for.
struct EventFilter: Sendable {
  private var keys: [String: Set<String>] = [:]
  private let namespace: String

  /// Gets only the events that it may read.
  var reader: Caller

  /// The request of `Event.Stream`.
  struct Subscription: Record {
    var namespace = ""
    /// Keys by topic.
    var topics: [String: [String]] = [:]
    /// Of the first event.
    var index: UInt64 = 0

    mutating func declare(_ field: inout Fields) {
      field("Index", &index)
      field("Namespace", &namespace)
      field("Topics", &topics)
    }
  }

  init(_ request: Subscription, for reader: Caller) {
    self.reader = reader
    namespace = request.namespace.isEmpty ? "default" : request.namespace
    keys = request.topics.mapValues(Set.init)
  }

  /// Whether the caller may read something of every topic.
  func isAllowed(_ caller: Caller) -> Bool {
    keys.keys.allSatisfy { topic in
      topic == "Variable"
        ? caller.rights.allowsSearchingVariables(in: namespace)
        : caller.may(permission(for: topic), on: .init(namespace: namespace))
    }
  }

  private func permission(for topic: String) -> Permission {
    switch topic {
    case "Job", "Allocation", "Evaluation", "Deployment": .namespace([.readJob])
    // Unlike in Nomad, whoever may read the catalogue may watch it.
    case "Service": namespace == "*" ? .namespace([.readJob]) : .anyOf([.namespace([.readJob]), .signedIdentity])
    case "Node": .level(.read, on: .node)
    case "Operator": .level(.read, on: .operator)
    case "HostVolume": .namespace([.hostVolumeRead])
    case "CSIVolume": .namespace([.csiReadVolume])
    default: .management
    }
  }

  private func mayRead(_ subject: StateEvent.Subject) -> Bool {
    subject.topic == "Variable"
      ? reader.may(.list, onVariable: ScopedName(subject.key, in: subject.namespace))
      : reader.may(permission(for: subject.topic), on: .init(namespace: subject.namespace))
  }

  func matches(_ subject: StateEvent.Subject) -> Bool {
    guard reader.rights.isManagement || mayRead(subject) else { return false }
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

  /// For each subscriber, its encoded frames or why they could not be encoded.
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
    EncodedFields("Event", EncodedFields("Data", json, .neverNil)).packed
  }

  private static func encode(_ line: EventJournal.Line, _ filter: EventFilter) -> [UInt8]? {
    var events: [EncodedFields] = []
    for event in line.events {
      let subject = event.subject
      guard filter.matches(subject) else { continue }
      // Services are also removed with their allocation or job; subscribers know only one event type for that.
      let type = subject.topic == "Service" && line.type != "ServiceRegistration" ? "ServiceDeregistration" : line.type
      events.append(
        EncodedFields { field in
          field.derived("FilterKeys", subject.filterKeys)
          field.derived("Index", line.index)
          field.derived("Key", subject.key)
          field.derived("Namespace", subject.namespace)
          field.derived("Payload", event.payload)
          field.derived("Topic", subject.topic)
          field.derived("Type", type)
        })
    }
    if events.isEmpty { return nil }
    var result = EncodedFields("Events", events)
    result.append("Index", line.index)
    return result.packed
  }
}
