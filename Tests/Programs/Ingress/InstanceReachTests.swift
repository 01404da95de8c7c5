import APIClient
import Base
import Glibc
import Testing

@testable import Ingress

@Suite struct InstanceReachTests {
  private let targets = (1...6).map { (number: UInt32) in
    NameClaim.Target(address: SocketAddress(.v4(number), port: 80), nodeID: number <= 3 ? "ash" : "birch")
  }

  @Test func `the instances of a silent node are avoided until they answer, and those of a slow one are not`() {
    var reach = InstanceReach()
    var count = 0
    let far = Set(targets.suffix(3).map(\.address))
    func update(delay: Int32) -> Bool {
      reach.update([targets]) { addresses, limit in
        count += addresses.count
        return Dictionary(
          uniqueKeysWithValues: far.intersection(delay > limit ? addresses : []).map { ($0, ETIMEDOUT) })
      }
    }
    #expect(update(delay: 0) == false)
    #expect(count == 2)
    #expect([1100, .max, .max].map(update) == [false, true, false])
    #expect(reach.unreached == far)
    #expect(update(delay: 500) == false)
    #expect(reach.unreached.isEmpty)
  }

  @Test func `a backend keeps its instances if it reaches none`() {
    let instances = [
      ServiceRegistrationView(json: ["Address": "0.0.0.1", "Port": 80]),
      ServiceRegistrationView(json: ["Address": "0.0.0.2", "Port": 80]),
    ]
    let backend = NamespaceRoutes.Backend(name: "web", tags: [], instances: instances)
    #expect(backend.avoiding([targets[0].address]).instances.map(\.address) == ["0.0.0.2"])
    #expect(backend.avoiding(Set(targets.map(\.address))).instances.count == 2)
  }
}
