import Base
import Region
import Testing
import Wire

@testable import Server

/// More requests than a turn has time for.
@Suite struct FloodTests {
  private let server: LoneServer

  init() throws {
    server = try LoneServer()
    server.drive { machine, _, _ in machine.budget = .requests(4) }
  }

  /// Opens a connection from a host and sends stale reads. Returns the number of answers in this turn.
  @discardableResult
  private func send(_ count: Int, _ method: RPCMethod, from host: UInt32, over number: UInt64, waits: Bool = false)
    -> Int
  {
    var options = QueryOptions(region: "global", allowStale: true)
    if waits { (options.minQueryIndex, options.maxQueryTime) = (1000, .milliseconds(100)) }
    var bytes: [UInt8] = [1]
    for _ in 0..<count {
      RPCRequestHeader.encode(method: method.name, sequence: 1, into: &bytes)
      options.pack(into: &bytes)
    }
    let id = ConnectionID(number: 1 << 40 + number)
    return answers(to: method) {
      $0.handleAccepted(id, from: SocketAddress(.v4(0x0A02_0000 + host), port: 1), on: .rpc, at: $1, effects: &$2)
      $0.handleReceived(id, bytes.bytes, at: $1, effects: &$2)
    }
  }

  private func answers(
    to method: RPCMethod,
    in turn: (inout ServerMachine, Moment, inout Effects) -> Void = { $0.handleTimeout(at: $1, effects: &$2) }
  ) -> Int {
    var count = 0
    server.drive { machine, now, effects in
      machine.budget.renew()
      turn(&machine, now, &effects)
      count = effects.outbox.arena.ranges(of: method.name.utf8).count
    }
    return count
  }

  @Test func `pipelined requests are spread over turns`() {
    #expect(send(10, .nodeList, from: 1, over: 0) == 4)
    #expect((0..<3).map { _ in answers(to: .nodeList) } == [4, 2, 0])
  }

  @Test func `the scan of a stream's request resumes where it stopped`() {
    var header: [UInt8] = [5]
    StreamingHeader.encode(method: RPCMethod.eventStream.name, into: &header)
    let id = ConnectionID(number: 1 << 40)
    server.drive { $0.handleAccepted(id, from: SocketAddress(.loopback, port: 1), on: .rpc, at: $1, effects: &$2) }
    let parts: [[UInt8]] = [header, [0x95, 1], [2]]
    for part in parts { server.drive { $0.handleReceived(id, part.bytes, at: $1, effects: &$2) } }
    var offsets: [Int] = []
    server.drive { machine, _, _ in offsets = machine.streams.tasks.values.map { $0.requestScanner.offset } }
    #expect(offsets == [3])
  }

  @Test func `another host does not wait for the flood`() {
    for number in 0..<UInt64(50) { send(20, .nodeList, from: 1, over: number) }
    #expect(send(1, .statusMembers, from: 2, over: 50) + answers(to: .statusMembers) == 1)
  }

  @Test func `a call that is cancelled in the backlog is not served`() {
    var options = QueryOptions(region: "global", allowStale: true)
    (options.minQueryIndex, options.maxQueryTime) = (1000, .milliseconds(100))
    var body: [UInt8] = []
    options.pack(into: &body)
    let calls = (1...6).map { LocalCallID(number: $0) }
    for call in calls { server.drive { $0.call(call, "Node.List", body, at: $1, effects: &$2) } }
    server.sleep(.seconds(1))
    _ = answers(to: .nodeList)
    var answered: [LocalCallID] = []
    _ = answers(to: .nodeList) {
      $0.cancel(calls[4], effects: &$2)
      $0.handleTimeout(at: $1, effects: &$2)
      for case .answered(let id, _) in $0.takeEvents() { answered.append(id) }
    }
    #expect(answered == [calls[5]])
  }

  @Test func `queries that time out together are spread over turns`() {
    for number in 0..<UInt64(10) { #expect(send(1, .nodeList, from: 1, over: number, waits: true) == 0) }
    server.sleep(.seconds(1))
    #expect((0..<4).map { _ in answers(to: .nodeList) } == [4, 4, 2, 0])
  }
}
