import Base
import RPC
import Testing
import Wire

/// Replies that come in parts.
@Suite struct PartTests {
  private func part(_ value: [UInt8]) -> [UInt8] {
    var message: [UInt8] = []
    RPCResponseHeader.encodePart(into: &message)
    message.pack(raw: value)
    return message
  }

  private func begin(_ pair: inout Pair) throws -> (CallID, RequestID) {
    let call = pair.call(.serviceRegistrationList)
    pair.settle()
    pair.server.takeEvents(into: &pair.serverBatch)
    let requests = pair.serverBatch.events.compactMap { if case .request(let id, _, _, _) = $0 { id } else { nil } }
    return (call, try #require(requests.first))
  }

  @Test(arguments: [1, 7, Int.max]) func `parts arrive in order, and then the reply`(chunk: Int) throws {
    var pair = Pair(chunk: chunk)
    let (call, request) = try begin(&pair)
    // Those in one message share a frame.
    let messages = [part([1]), (2...200).flatMap { part([$0]) }]
    #expect(messages.map { pair.server.sendPart($0, to: request, effects: &pair.serverEffects) } == [true, true])
    pair.server.respond(to: request, at: .start, effects: &pair.serverEffects) { $0.pack(raw: [201]) }
    pair.settle()
    pair.client.takeEvents(into: &pair.clientBatch)
    var values: [UInt8] = []
    for case .responsePart(call, let body) in pair.clientBatch.events {
      values += pair.clientBatch.arena[body].suffix(1)
    }
    for case .response(call, .reply(let body)) in pair.clientBatch.events.suffix(1) {
      values += pair.clientBatch.arena[body].suffix(1)
    }
    #expect(values == Array(1...201))
    #expect(pair.server.sendPart(part([0]), to: request, effects: &pair.serverEffects) == false)
  }

  @Test func `nothing is queued for a caller who does not read`() throws {
    var pair = Pair()
    let (_, request) = try begin(&pair)
    let large = part([UInt8](repeating: 0, count: 100_000))
    let sent = (0..<10).map { _ in pair.server.sendPart(large, to: request, effects: &pair.serverEffects) }
    #expect(sent.count { $0 } == 3)
    pair.settle()
    #expect(pair.server.sendPart(large, to: request, effects: &pair.serverEffects) == true)
  }
}
