import Base
import RPC
import State
import Testing
import Wire

@testable import Region
@testable import Server

/// How many blocking queries each address may hold, and what happens to the rest.
@Suite struct RequestTableTests {
  private static let greedy = IPAddress.v4(1)
  private static let honest = IPAddress.v4(2)

  private func query(_ number: UInt64, from host: IPAddress, bytes: Int = 100) -> RequestTable.RetainedRequest {
    RequestTable.RetainedRequest(
      caller: .local(LocalCallID(number: number, host: host)), host: host, method: .nodeList, name: "",
      body: [UInt8](repeating: 0, count: bytes), until: .start + .seconds(300))
  }

  private func filled(by host: IPAddress, bytes: Int = 100) -> (table: RequestTable, count: UInt64) {
    var table = RequestTable()
    var count: UInt64 = 0
    while case let one = query(count, from: host, bytes: bytes), table.hasCapacity(for: one) {
      table.block(table.makeWaiter(), one)
      count += 1
    }
    return (table, count)
  }

  @Test func `one address cannot shut others out`() {
    var (table, _) = filled(by: Self.greedy)
    // It was alone and took every slot; now it gets no more, and others get slots as they become free.
    #expect(!table.hasCapacity(for: query(0, from: Self.honest)))
    for number in 0..<2000 { _ = table.forget(LocalCallID(number: UInt64(number), host: Self.greedy)) }
    table.block(table.makeWaiter(), query(100_000, from: Self.honest))
    #expect(!table.hasCapacity(for: query(1, from: Self.greedy)))
    #expect(table.hasCapacity(for: query(100_001, from: Self.honest)))
  }

  @Test func `a large body takes more slots`() {
    #expect(filled(by: Self.greedy).count == 65_536)
    #expect(filled(by: Self.greedy, bytes: 63 << 10).count == 1024)
  }

  /// If answered immediately, the whole region would retry at the same time.
  @Test func `a query without a slot is answered later`() {
    var (table, _) = filled(by: Self.greedy)
    let now = Instant.start + .seconds(10)
    let taken = table.delay(query(1, from: Self.honest), until: now + .seconds(1))
    #expect(taken)
    #expect(table.takeExpiredBlocked(at: now + .milliseconds(900)).isEmpty)
    #expect(table.takeExpiredBlocked(at: now + .milliseconds(1250)).map(\.1.host) == [Self.honest])
  }

  @Test func `a caller that disconnects is forgotten`() {
    var table = RequestTable()
    let waiter = table.makeWaiter()
    table.block(waiter, query(7, from: Self.honest))
    #expect(table.forget(LocalCallID(number: 7, host: Self.honest)) == waiter)
    #expect(table.blocked.isEmpty)
    _ = table.hold(query(8, from: Self.honest))
    #expect(table.forget(LocalCallID(number: 8, host: Self.honest)) == nil)
    #expect(table.held.isEmpty)
  }

  @Test func `streams from one address leave room for others`() {
    var table = StreamService()
    var number: UInt64 = 0
    func open(_ method: RPCMethod, from host: IPAddress) -> String? {
      number += 1
      let origin = Origin(host: host, certificate: .unchecked, session: nil)
      let task = StreamTask(.local(LocalStreamID(number: number, host: host)), method, from: origin)
      let refusal = table.refusal(of: task, StreamLimits())
      if refusal == nil { table.insert(task) }
      return refusal
    }
    #expect((0..<1024).allSatisfy { _ in open(.eventStream, from: Self.greedy) == nil })
    #expect(open(.eventStream, from: Self.greedy)?.contains("limits.max_streams_per_client is 1024") == true)
    #expect((0..<2000).count { _ in open(.eventStream, from: Self.honest) == nil } == 1024)
    #expect(open(.eventStream, from: .loopback) == "too many streams: limits.max_streams is 2048")
  }

  @Test func `only so many snapshots are made at once`() throws {
    let server = try LoneServer()
    let request = ["Region": "global"].packed
    server.drive { machine, now, effects in
      for number in 1...17 as ClosedRange<UInt64> {
        machine.openStream(.init(number: number), .operatorSnapshotSave, request: request, at: now, effects: &effects)
      }
    }
    let text = String(decoding: server.streamed, as: UTF8.self)
    #expect(text.ranges(of: "16 snapshots are being saved or restored").count == 1)
    #expect(text.ranges(of: "sha-256=").count == 16)
  }
}
