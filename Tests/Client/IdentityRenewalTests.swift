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
}
