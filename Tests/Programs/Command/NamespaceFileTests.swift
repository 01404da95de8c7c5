import HTTP
import Testing

@testable import nomad

@Suite struct NamespaceFileTests {
  @Test(arguments: [
    ("node_pool_config", #"node_pool_config { denied = ["a"] }"#), ("vault", #"vault { allowed = ["a"] }"#),
    ("consul", #"consul { denied = ["a"] }"#), ("disabled_drivers", #"capabilities { disabled_drivers = ["a"] }"#),
    ("capabilities", "capabilities {}\ncapabilities { disabled_task_drivers = [\"a\"] }"),
  ])
  func `a restriction in a namespace's file is sent, or refused by name`(key: String, text: String) {
    let agent = ScriptedAgent([:])
    #expect(agent.run("namespace apply -", input: "name = \"team\"\n\(text)\n") == 1)
    #expect(agent.writes.isEmpty && agent.errors.contains("\"\(key)\""))
  }

  @Test func `a capability has the spelling of its file's format`() {
    let agent = ScriptedAgent([:])
    #expect(agent.run("namespace apply -json -", input: #"{"Capabilities":{"disabled_task_drivers":["a"]}}"#) == 1)
    #expect(agent.run("namespace apply -json -", input: #"{"Capabilities":{"DisabledTaskDrivers":["a"]}}"#) == 0)
    #expect(agent.run("namespace apply -", input: "capabilities { disabled_task_drivers = [\"a\"] }\n") == 0)
    #expect(agent.writes.last?.body["Capabilities"]?.texts("DisabledTaskDrivers") == ["a"])
  }
}
