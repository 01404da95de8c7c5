import Base
import RPC
import Testing
import Wire
import Workload

@testable import Client

/// No allocation, and no amount of other calls, keeps the rest from being fetched and reported.
@Suite struct BatchTests {
  private static func id(_ number: Int) -> String { "58f37e7b-474b-6b28-1f65-17cab3dfe\(100 + number)" }

  private func world(_ allocations: [TestAllocation]) -> (World, FakeServer) {
    var configuration = World.configuration([1])
    configuration.rpc.messageBytesMax = 64 << 10
    let world = World(configuration)
    let server = world.addServer(1, list: [1])
    (server.allocations, server.allocationIndex) = (allocations, 10)
    return (world, server)
  }

  private func statuses(_ world: World) throws -> [String: String] {
    let reports = try world.sent("Alloc", in: .nodeUpdateAllocation).flatMap(\.elements)
    return Dictionary(reports.map { ($0["ID"].string, $0["ClientStatus"].string) }) { $1 }
  }

  @Test func `an answer that is too large is split, and what is too large alone fails alone`() throws {
    let (world, server) = world((0..<20).map { TestAllocation(id: Self.id($0)) })
    server.padding = { $0 == Self.id(3) ? 400 << 10 : 20 << 10 }
    world.run(.seconds(5))
    #expect(world.starts == 19)
    world.run(.seconds(30))
    #expect(try statuses(world).filter { $0.value == "failed" }.map(\.key) == [Self.id(3)])
    #expect(try world.sent("Status", in: .nodeUpdateStatus).allSatisfy { $0 == .text("ready") })
  }

  @Test func `a report that the servers refuse holds up no other`() throws {
    let (world, server) = world((0..<10).map { TestAllocation(id: Self.id($0)) })
    server.refusedReport = Self.id(0)
    world.run(.seconds(4))
    let accepted = try world.sent("Alloc", in: .nodeUpdateAllocation).map { $0.elements.map { $0["ID"].string } }
      .filter { !$0.contains(Self.id(0)) }
    #expect(Set(accepted.joined()).count == 9)
    let count = server.count(.nodeUpdateAllocation)
    world.run(.minutes(1))
    #expect((5...13).contains(server.count(.nodeUpdateAllocation) - count))
  }

  @Test func `a request waits only for the allocations that it names`() throws {
    let (world, server) = world([TestAllocation(id: Self.id(0), index: 5), TestAllocation(id: Self.id(1), index: 9)])
    server.padding = { _ in 40 << 10 }
    world.run(.seconds(2))
    #expect(try world.sent("MinQueryIndex", in: .allocationGetAllocations).prefix(2) == [.integer(8), .integer(4)])
  }

  @Test func `all limited calls together leave room for the client's own`() {
    let rpc = ClientConfiguration.defaultRPC
    let others =
      TemplateWatch.blockingMax + TemplateWatch.nonBlockingMax + PeerQueries.callsMax
      + CatalogEntry.callsMax
      + Forwards.countMax
    #expect(others + 256 <= min(rpc.callsMax, RPCConfiguration.callsPerSession))
  }
}
