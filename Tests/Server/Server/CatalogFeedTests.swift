import Base
import Discovery
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// The catalog that clients replicate.
@Suite struct CatalogFeedTests {
  private let server: LoneServer
  private let allocation: JSONValue

  init() throws {
    server = try LoneServer { $0.catalogHistoryBytes = 4000 }
    _ = try server.addNode()
    allocation = try server.run()
  }

  private func register(_ numbers: Range<Int>, name: JSONValue = "web", tagBytes: Int = 1) throws {
    let services = numbers.map { number -> JSONValue in
      [
        "ID": .string("\(number)"), "ServiceName": name, "Namespace": "default", "JobID": "web", "AllocID": allocation,
        "NodeID": LoneServer.nodeID, "Tags": [.string(String(repeating: "a", count: tagBytes))],
      ]
    }
    _ = try server.call(.serviceRegistrationUpsert, ["Services": .array(services)])
  }

  /// Sends the cursor's query, and returns the reply that comes within a second of `change`.
  private func follow(_ cursor: inout CatalogCursor, during change: () throws -> Void = {}) throws -> CatalogChanges? {
    let id = server.send(.serviceRegistrationList, body: cursor.nextCall.body(region: "global", token: ""))
    try change()
    guard let reply = try server.reply(to: id) else { return nil }
    return try cursor.advance(by: reply)
  }

  @Test func `a change sends its own row, and no change sends nothing`() throws {
    try register(0..<100)
    var cursor = CatalogCursor()
    #expect(try follow(&cursor)?.shards.flatMap { try $0.decoded()?.instances ?? [] }.count == 100)
    #expect(cursor.nextCall.body(region: "global", token: "").count < 400)
    #expect(try follow(&cursor) { try register(0..<100) } == nil)
    let changes = try follow(&cursor) { try register(100..<101) }
    #expect(changes?.edits.count == 1 && changes.packed.count < 600)
  }

  @Test func `a client that is behind the history gets only the shards that differ`() throws {
    try register(0..<10, name: "db")
    var cursor = CatalogCursor()
    _ = try follow(&cursor)
    try register(10..<30)
    #expect(try follow(&cursor)?.hasMore == true)
    #expect(try follow(&cursor)?.shards.map { try $0.decoded()?.instances.count } == [20])
    #expect(try follow(&cursor) == nil)
  }

  @Test func `an instance that finds no room is marked, and gets its share from the next projection`() throws {
    func names(_ projection: CatalogProjection) throws -> Set<String> {
      Set(try projection.store.shards.flatMap { try $0.encoded.decoded()?.instances ?? [] }.map(\.registration.name))
    }
    let budget = CatalogBudget(historyBytes: 0, namespaceBytes: 10_000)
    try register(0..<1, name: "large", tagBytes: 9000)
    var projection = CatalogProjection(server.state, network: nil, budget: budget)
    #expect(!projection.needsRebalancing)
    try register(1..<2)
    projection.refresh([.instance(ScopedName("1", in: "default"))], from: server.state)
    #expect(try names(projection) == ["large", ""] && projection.needsRebalancing)
    #expect(try names(CatalogProjection(server.state, network: nil, budget: budget)) == ["web", ""])
  }
}
