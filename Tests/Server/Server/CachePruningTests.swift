import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Scheduler
@testable import Server

/// A cache must not fill up with what belonged to jobs that are gone.
@Suite struct CachePruningTests {
  @Test func `a garbage collection drops the compiled patterns`() throws {
    let server = try LoneServer()
    let before = try #require(CompiledPatterns.pattern("^of-a-deleted-job$"))
    _ = try server.call(.systemGarbageCollect, [:])
    server.pass(.seconds(1))
    let isKept = CompiledPatterns.pattern("^of-a-deleted-job$") === before
    #expect(!isKept)
  }

  @Test func `verified identities are dropped if their allocation is gone, and kept while it lives`() throws {
    let server = try LoneServer()
    try server.addNode()
    let live = try server.run()
    _ = try server.call(.keyringList, [:])
    var claims: [JSONObject] = [["nomad_allocation_id": live], ["nomad_node_id": LoneServer.nodeID]]
    for number in 100..<163 {
      claims.append(["nomad_allocation_id": .string("77777777-2222-4333-8444-555555555\(number)")])
    }
    let state = server.state
    let tokens = try JWT.sign(claims, with: RootKey(state.activeRootKey))
    var authenticator = Authenticator()
    for token in tokens {
      let isVerified = authenticator.claims(of: token, in: state) != nil
      #expect(isVerified)
    }
    // The 65th identity has caused the pruning, and stays with those of the live allocation and the node.
    #expect(authenticator.cachedCount == 3)
  }
}
