import HTTP
import Testing

@testable import nomad

/// A host was rebuilt under its former name.
@Suite struct LostNodeTests {
  private static let old = "11111111-0000-4000-8000-000000000000", new = "22222222-0000-4000-8000-000000000000"

  private func node(_ id: String, _ status: JSONValue) -> JSONValue {
    ["ID": .string(id), "Name": "oak", "Status": status]
  }

  @Test func `a name means its only ready node as a destination, but not for a drain`() {
    let named = "/v1/nodes?filter=Name == \"oak\""
    let agent = ScriptedAgent([named: [node(Self.old, "initializing"), node(Self.new, "ready")]])
    let file = "type = \"host\"\nname = \"data\"\nplugin_id = \"mkdir\"\nnode_id = \"oak\"\n"
    agent.run("volume create -detach -", input: file)
    #expect(agent.writes.first?.body["Volume"]?["NodeID"]?.string == Self.new)
    agent.run("node drain -enable -yes oak")
    #expect(agent.errors.contains("matched multiple nodes"))
    agent.answers[named] = [node(Self.old, "ready"), node(Self.new, "ready")]
    agent.run("volume create -detach -", input: file)
    #expect(agent.errors.contains("matched multiple nodes"))
  }

  @Test func `a drain does not wait for a node that cannot answer`() {
    let lost = node(Self.old, "initializing")
    let agent = ScriptedAgent([
      "/v1/nodes?prefix=\(Self.old)": [lost], "/v1/node/\(Self.old)": lost,
      "/v1/node/\(Self.old)/allocations": [["ID": "a", "ClientStatus": "running"]],
    ])
    #expect(agent.run("node drain -enable -force -yes \(Self.old)") == 0)
    #expect(agent.output.contains("The node is initializing, so it cannot confirm"))
  }
}
