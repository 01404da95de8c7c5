import Base
import Gossip
import MessagePack

/// A query to the members of the pool.
public struct Query: Sendable {
  /// The kind of query, such as `_serf_conflict`.
  public var name: String
  /// The query's argument, opaque to Serf; may be empty.
  public var payload: [UInt8]
  /// If not empty, only these members respond.
  public var nodes: [String] = []
  /// Only members whose tags match all of these patterns respond.
  public var tags: [(name: String, pattern: String)] = []
  /// Asks every member to confirm receipt, apart from any answer.
  public var wantsAcknowledgements = false
  /// Number of members that forward a copy of each response, for networks that lose packets.
  public var relayFactor: UInt8 = 0
  /// `nil` means the default, which grows with the pool: 8 s for up to nine members.
  public var timeout: Interval?

  public init(name: String, payload: [UInt8] = []) {
    self.name = name
    self.payload = payload
  }

  var filters: [[UInt8]] {
    var result: [[UInt8]] = []
    if !nodes.isEmpty {
      var filter: [UInt8] = [SerfFilter.nodeKind]
      filter.packArrayHeader(nodes.count)
      for node in nodes { filter.pack(node) }
      result.append(filter)
    }
    for tag in tags {
      var filter: [UInt8] = [SerfFilter.tagKind]
      filter.packMapHeader(2)
      filter.pack("Expr" as StaticString)
      filter.pack(tag.pattern)
      filter.pack("Tag" as StaticString)
      filter.pack(tag.name)
      result.append(filter)
    }
    return result
  }
}

/// A query from a member; pass it to `MembershipMachine.respond` to answer it.
public struct ReceivedQuery: Hashable, Sendable {
  /// The kind of query, such as `_serf_conflict`.
  public let name: String
  /// The query's argument, opaque to Serf; may be empty.
  public let payload: [UInt8]
  /// Responses after this time are not sent.
  public let deadline: Instant
  let answer: QueryReplyTarget
}

/// The result of one of our queries.
public struct QueryResult: Hashable, Sendable {
  /// Number of members that received the query, if acknowledgements were requested.
  public var acknowledgements: Int
  /// Number of responses, not counting acknowledgements.
  public var answers: Int

  public init(acknowledgements: Int = 0, answers: Int = 0) {
    self.acknowledgements = acknowledgements
    self.answers = answers
  }
}

extension MembershipMachine {
  /// Sends a query to all members, including ourselves. `queryAnswered` and `queryAcknowledged` follow, and
  /// `queryFinished` when the time is over. Returns `nil` for a query of more than 1024 bytes.
  public mutating func sendQuery(_ query: Query, at now: Instant, effects: inout Effects) -> QueryID? {
    let id = serf.startQuery(query, purpose: .application, now: now, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
    return id
  }

  /// Sends a response to the member that asked. Returns false if it is too late or the response is longer than 1024
  /// bytes.
  public mutating func respond(
    to query: ReceivedQuery, _ payload: [UInt8], at now: Instant, effects: inout Effects
  ) -> Bool {
    guard now < query.deadline, serf.answerBytes(payload, to: query.answer) <= SerfLimits.responseBytesMax else {
      return false
    }
    serf.send(payload, flags: 0, to: query.answer, effects: &effects)
    runDeferredWork(at: now, effects: &effects)
    return true
  }
}
