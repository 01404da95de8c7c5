import Base
import JSON
import Joining
import Server
import Testing
import Wire
import Workload

@Suite struct PrivateNetworkTests {
  private typealias Attribute = PrivateNetwork.Attribute
  private let server: LoneServer

  init() throws { server = try LoneServer { $0.privateNetwork = PrivateNetwork("10.92.0.0/21") } }

  private func id(_ number: Int) -> JSONValue { .string("0000000\(number)-2222-4333-8444-555555555555") }

  private func registration(_ number: Int, wish: String = "", key: Character? = nil) -> (RPCMethod, JSONObject) {
    var attributes = JSONObject()
    attributes[Attribute.range] = "10.92.0.0/21"
    attributes[Attribute.subnet] = .string(wish)
    attributes[Attribute.key] = key.map { .string(String(repeating: $0, count: 44)) }
    let id = id(number)
    let node: JSONValue = [
      "ID": id, "SecretID": id, "Name": id, "Datacenter": "dc1", "Attributes": .object(attributes),
    ]
    return (.nodeRegister, ["Node": node])
  }

  private func members(_ field: String, after calls: [(RPCMethod, JSONObject)]) throws -> [String] {
    for result in server.together(calls) { _ = try result.get() }
    return try server.call(.nomaddNetworkMembers, [:])["Members"]?.array?.compactMap { $0[field]?.string } ?? []
  }

  @Test func `nodes that register together get a subnet each, until none is left`() throws {
    let results = server.together((1...4).map { registration($0, wish: "10.92.6.0/23") })
    #expect(try members("Subnet", after: []) == [0, 2, 4].map { "10.92.\($0).0/23" })
    #expect("\(results[3])".contains("is full: it has room for 3 hosts"))
    #expect(server.machine.clusterForJoiners.details()?.newNodeRefusal.contains("is full") == true)
  }

  @Test func `in a full range a new node takes the place of the one that has been down the longest`() throws {
    _ = try members("Subnet", after: (1...3).map { registration($0) })
    for number in [3, 1] {
      _ = try server.call(.nodeUpdateStatus, ["NodeID": id(number), "Status": "down", "AuthToken": id(number)])
      server.pass(.seconds(2))
    }
    #expect(server.machine.clusterForJoiners.details()?.newNodeRefusal == "")
    #expect(try members("NodeID", after: [registration(4)]) == [1, 2, 4].map { id($0).string })
    let results = server.together([5, 3].map { registration($0) })
    #expect(try members("NodeID", after: []) == [2, 4, 5].map { id($0).string })
    #expect("\(results[1])".contains("is full"))
  }

  @Test func `a node keeps its subnet, and can take neither subnet nor key from another`() throws {
    let claims = [2, 1].map { registration($0, wish: "10.92.4.0/23", key: "a") }
    #expect(try members("Key", after: claims).map(\.count) == [0, 44])
    let wishes = [1, 2].map { registration($0, wish: "10.92.2.0/23") }
    #expect(try members("Subnet", after: wishes) == ["10.92.0.0/23", "10.92.4.0/23"])
  }
}
