import Testing

@Suite struct DroppedOptionTests {
  @Test(arguments: [
    ("acl policy apply -namespace a -job= p -", "", "-job is empty"),
    ("acl token create -type management -ttl=", "", "-ttl is empty"),
    ("acl token create -type management -namespace a", "", "would not limit"),
    ("acl binding-rule create -auth-method m -bind-type management -selector=", "", "-selector is empty"),
    ("acl role create -name r -namespace a -policy deployer", "", "would not limit"),
    ("acl role update -namespace a -policy deployer r", "", "would not limit"),
    ("acl binding-rule create -namespace a -auth-method m -bind-type management", "", "would not limit"),
    ("node intro create -node-name=", "", "-node-name is empty"),
    ("namespace apply -quota q -", "name = \"a\"\n", "-quota"),
    ("node pool apply -", "node_pool \"a\" {}\nnode_identity_ttl = \"1h\"\n", "node_identity_ttl"),
    (
      "acl auth-method create -name m -type JWT -token-locality local -max-token-ttl 1h -config -",
      #"{"BoundAudience": ["a"]}"#, "did you mean BoundAudiences?"
    ),
  ])
  func `a restriction that a command would drop is refused by name`(line: String, input: String, expected: String) {
    let agent = ScriptedAgent([:])
    #expect(agent.run(line, input: input) == 1)
    #expect(agent.writes.isEmpty && agent.errors.contains(expected), "\(agent.errors)")
  }
}
