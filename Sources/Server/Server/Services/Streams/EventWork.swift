import ACL
import Base
import State
import Wire
import Workload

/// What a subscriber to the event stream has asked for.
struct EventFilter: Sendable {
  private var keys: [String: Set<String>] = [:]
  private let namespace: String

  /// The subscriber, who gets only the events that its token may read.
  var reader: Caller
  /// The index at which each namespace was created. Earlier events under its name are those of a deleted one.
  var firstIndexes: [String: UInt64] = [:]

  init(_ request: EventSubscription, in namespace: String, for reader: Caller) {
    self.reader = reader
    self.namespace = namespace.isEmpty ? "default" : namespace
    keys = request.topics.mapValues(Set.init)
  }

  /// Whether the subscriber would get the events of tokens or of auth methods, which hold those records.
  var showsCredentials: Bool { ["*", "ACLToken", "ACLAuthMethod"].contains { keys[$0] != nil } }

  /// Whether the caller may read something of every topic.
  func isAllowed(_ caller: Caller) -> Bool { keys.keys.allSatisfy { isAllowed(caller, topic: $0) } }

  /// Names what the caller lacks for the first topic that it may not read; nil if it may read all.
  func denial(of caller: Caller) -> Denial? {
    guard let topic = keys.keys.sorted().first(where: { !isAllowed(caller, topic: $0) }) else { return nil }
    return topic == "Variable"
      ? caller.denial(lacking: "list on some variable in the namespace \(Denial.quote(namespace))")
      : caller.denial(lacking: permission(for: topic), on: .init(namespace: namespace))
  }

  private func isAllowed(_ caller: Caller, topic: String) -> Bool {
    topic == "Variable"
      ? caller.rights.allowsSearchingVariables(in: namespace)
      : caller.may(permission(for: topic), on: .init(namespace: namespace))
  }

  private func permission(for topic: String) -> Permission {
    switch topic {
    case "Job", "Allocation", "Evaluation", "Deployment": .namespace([.readJob])
    // Unlike in Nomad, any caller who may read the service catalog may watch it.
    case "Service": namespace == "*" ? .namespace([.readJob]) : .anyOf([.namespace([.readJob]), .signedIdentity])
    case "Node": .level(.read, on: .node)
    case "Operator": .level(.read, on: .operator)
    case "HostVolume": .namespace([.hostVolumeRead])
    case "CSIVolume": .namespace([.csiReadVolume])
    default: .management
    }
  }

  private func mayRead(_ subject: StateEvent.Subject) -> Bool {
    // The record of a node names the volumes of all namespaces.
    if subject.topic == "Node", reader.rights.isTenant { return false }
    return subject.topic == "Variable"
      ? reader.may(.list, onVariable: ScopedName(subject.key, in: subject.namespace))
      : reader.may(permission(for: subject.topic), on: .init(namespace: subject.namespace))
  }

  func matches(_ subject: StateEvent.Subject, at index: UInt64) -> Bool {
    guard index >= firstIndexes[subject.namespace] ?? 0 else { return false }
    guard reader.rights.isManagement || mayRead(subject) else { return false }
    guard namespace == "*" || subject.namespace.isEmpty || subject.namespace == namespace else { return false }
    return [keys["*"], keys[subject.topic]].contains { wanted in
      guard let wanted else { return false }
      // `*` is a wildcard only if the topic has no other key.
      return wanted == ["*"] || wanted.contains(subject.key) || !wanted.isDisjoint(with: subject.filterKeys ?? [])
    }
  }
}

/// Events to be selected and encoded for some subscribers, off the loop. A line of the event stream is encoded once for
/// all subscribers that want the same events of it. A line holds events of one Raft index; its position is its sequence
/// number in the event buffer.
public struct EventWork: Sendable {
  /// Encoded frames, keyed by the position of their event buffer entry and by the events selected from it.
  struct Cache: Sendable {
    fileprivate struct Key: Hashable {
      let position: Int
      let selected: [Bool]
    }

    fileprivate var frames: [Key: [UInt8]] = [:]
    fileprivate var bytes = 0
  }

  /// The most bytes that the event loop has to send in one turn. The remaining subscribers are served in the next
  /// batch.
  private static let bytesPerBatch = 4 << 20
  private static let bytesPerSubscriber = 128 << 10
  private static let cacheBytes = 16 << 20

  /// The subscribers, each with the position of its next line.
  let parts: [(stream: StreamTaskID, filter: EventFilter, position: Int)]
  let lines: [Int: EventBuffer.Line]
  /// No subscriber needs a line before this one.
  let oldest: Int
  let cache: Cache

  /// For each subscriber that was served, its frames or why they could not be encoded, and its next line.
  public struct Outcome: Sendable {
    var parts: [(stream: StreamTaskID, frames: Result<[UInt8], WireError>, position: Int)] = []
    var cache: Cache
  }

  /// Events are JSON even between servers. `json` converts one line from MessagePack.
  public func carryOut(json: ([UInt8]) throws(WireError) -> [UInt8]) -> Outcome {
    var outcome = Outcome(cache: Cache())
    if cache.bytes < Self.cacheBytes {
      outcome.cache.frames = cache.frames.filter { $0.key.position >= oldest }
      outcome.cache.bytes = outcome.cache.frames.values.reduce(0) { $0 + $1.count }
    }
    var subjects = [Int: [StateEvent.Subject]]()
    var total = 0
    for part in parts where total < Self.bytesPerBatch {
      var frames = [UInt8]()
      var position = part.position
      do throws(WireError) {
        while frames.count < Self.bytesPerSubscriber, let line = lines[position] {
          defer { position += 1 }
          let all = subjects[position] ?? line.events.map(\.subject)
          subjects[position] = all
          let key = Cache.Key(position: position, selected: all.map { part.filter.matches($0, at: line.index) })
          guard key.selected.contains(true) else { continue }
          if outcome.cache.frames[key] == nil {
            let frame = Self.frame(try json(Self.encode(line, all, key.selected)))
            outcome.cache.frames[key] = frame
            outcome.cache.bytes += frame.count
          }
          let frame = outcome.cache.frames[key] ?? []
          if frames.isEmpty { frames = frame } else { frames += frame }
        }
        total += frames.count
        outcome.parts.append((part.stream, .success(frames), position))
      } catch {
        outcome.parts.append((part.stream, .failure(error), position))
      }
    }
    return outcome
  }

  static func frame(_ json: [UInt8]) -> [UInt8] {
    EncodedFields("Event", EncodedFields("Data", json, .neverNil)).packed
  }

  private static func encode(_ line: EventBuffer.Line, _ subjects: [StateEvent.Subject], _ selected: [Bool]) -> [UInt8]
  {
    var events: [EncodedFields] = []
    for (number, event) in line.events.enumerated() where selected[number] {
      let subject = subjects[number]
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
    var result = EncodedFields("Events", events)
    result.append("Index", line.index)
    return result.packed
  }
}
