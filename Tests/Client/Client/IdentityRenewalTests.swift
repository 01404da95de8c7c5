import Base
import Testing
import Wire
import Workload

@testable import Client

/// The root key that signed a task's identity may be removed while the task runs.
@Suite struct IdentityRenewalTests {
  @Test(arguments: [("Permission denied", true), ("No cluster leader", false)])
  func `a template that is refused has its allocation fetched again`(error: String, isFetched: Bool) {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    let template: Tree = ["DestPath": "f", "EmbeddedTmpl": "{{(nomadVar `a`).x}}"]
    server.allocations = [TestAllocation(tasks: [("main", [("Templates", [template])])])]
    server.allocationIndex = 10
    server.errors[.variablesRead] = error
    world.run(.seconds(30))
    #expect((server.count(.allocationGetAllocations) > 1) == isFetched)
    #expect(server.count(.allocationGetAllocations) <= 1 + server.count(.variablesRead))
  }

  @Test(arguments: ["old", "new"])
  func `identities that only the task uses are renewed once their root key is gone`(remaining: String) {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    let token = Tree.text(Base64.encodeForURL(Array(#"{"kid":"old"}"#.utf8)) + ".e30.c2ln")
    let members: [(String, Tree)] = [("Identity", ["Env": true]), ("Identities", [["Name": "a", "File": true]])]
    var allocation = TestAllocation(tasks: [("main", members)])
    allocation.identities = [("main", token)]
    server.allocations = [allocation]
    server.allocationIndex = 10
    server.replies[.allocationSignIdentities] = ["SignedIdentities": [["JWT": token]]]
    server.replies[.keyringListPublic] = ["Index": 1, "PublicKeys": [["KeyID": .text(remaining)]]]
    world.run(.minutes(2))
    #expect((server.count(.allocationGetAllocations) > 1) == (remaining == "new"))
    #expect((server.count(.allocationSignIdentities) > 1) == (remaining == "new"))
  }

  @Test func `the watch of the root keys blocks at any server, and then asks the leader without blocking`() throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    let members: [(String, Tree)] = [("Identity", ["Env": true])]
    var allocation = TestAllocation(tasks: [("main", members)])
    allocation.identities = [("main", .text("unsigned"))]
    server.allocations = [allocation]
    server.allocationIndex = 10
    server.replies[.keyringListPublic] = ["Index": 7, "PublicKeys": [["KeyID": "only"]]]
    world.run(.minutes(2))
    var queries: [QueryOptions] = []
    for request in server.requests where request.method == .keyringListPublic {
      var reader = MessagePackReader(request.body.bytes)
      queries.append(try QueryOptions(&reader))
    }
    let staleness: [Bool] = queries.prefix(3).map(\.allowStale)
    let indexes: [UInt64] = queries.prefix(3).map(\.minQueryIndex)
    #expect(staleness == [false, true, false])
    #expect(indexes == [0, 7, 0])
    #expect(queries.count <= server.count(.nodeRegister) + server.count(.nodeUpdateStatus) + 1)
  }

  @Test func `a client names the key of its identities, and keeps them until a server sends others`() throws {
    let world = World(World.configuration([1]))
    let server = world.addServer(1, list: [1])
    server.answersPollsAtOnce = true
    server.errors[.variablesRead] = "No cluster leader"
    let template: Tree = ["DestPath": "f", "EmbeddedTmpl": "{{(nomadVar `a`).x}}"]
    var allocation = TestAllocation(tasks: [("main", [("Templates", [template])])])
    func token(_ keyID: String) -> String { Base64.encodeForURL(Array(#"{"kid":"\#(keyID)"}"#.utf8)) + ".e30.c2ln" }
    let updates: [(namedKey: String, sent: String?, used: String)] = [
      ("", "unsigned", "unsigned"), ("", token("old"), token("old")), ("old", nil, token("old")),
      ("old", token("new"), token("new")), ("new", nil, token("new")),
    ]
    for update in updates {
      allocation.index += 1
      allocation.identities = update.sent.map { [("main", .text($0))] } ?? []
      server.allocations = [allocation]
      server.allocationIndex = UInt64(allocation.index)
      world.run(.minutes(2))
      let held = try #require(try world.sent("HeldIdentities", in: .allocationGetAllocations).last)
      #expect(held[allocation.id].string == update.namedKey)
      #expect(try world.sent("AuthToken", in: .variablesRead).last == .text(update.used))
    }
  }
}
