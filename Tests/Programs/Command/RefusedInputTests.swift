import Testing

@testable import nomad

@Suite struct RefusedInputTests {
  private let agent = ScriptedAgent([:])

  @Test(arguments: [("k=@/bin/sh", ""), ("x=1 -namespace=prod", ""), ("- C=1", "A=1"), ("- C=1", #"{"A": "1"}"#)])
  func `a variable that would differ from its input is not written`(items: String, input: String) {
    #expect(agent.run("var put p \(items)", input: input) == 1 && agent.writes.isEmpty)
  }

  @Test func `an empty item is left out with a warning`() {
    #expect(agent.run("var put - user=u password=", input: #"path = "p""#) == 0)
    #expect(agent.errors.contains(#""password" is left out"#))
  }

  @Test func `the list of one's own policies is not shown as a policy`() {
    #expect(agent.run("acl policy info self") == 1 && agent.output.isEmpty)
  }
}
