import JSON
import Testing

@testable import Templates

/// The expected texts are those of Nomad 1.11.3 beside Consul 1.7.3.
@Suite struct ConsulNodeTests {
  private func render(_ text: String, answer: JSONValue?) throws -> String {
    var inputs = TemplateInputs()
    inputs.usesConsul = true
    inputs.answer = { _ in answer }
    return try Template(text).render(inputs).result.get()
  }

  @Test func `without Consul, only the function service leaves out failing instances`() throws {
    let passing: JSONValue = ["ID": "a", "NodeID": "n", "Meta": ["team": "blue"]]
    var inputs = TemplateInputs()
    inputs.answer = { query in .some(.array(query.isPassingOnly ? [passing] : [passing, ["ID": "b"]])) }
    let text =
      #"{{range service "db"}}{{.NodeID}} {{.Status}} {{.ServiceMeta.team}}{{end}} "#
      + #"{{len (service "db|any")}} {{len (nomadService "db")}}"#
    #expect(try Template(text).render(inputs).result.get() == "n passing blue 2 2")
  }

  @Test func `an empty filter is an error, not an empty list of instances`() {
    #expect(throws: TemplateError.self) { try render(#"{{service "db" ""}}"#, answer: .some(.array([]))) }
  }

  @Test func `an unknown node is a struct without a node`() throws {
    let text = #"{{with node "absent"}}in {{.Node}} {{len .Services}}{{if .Node}} known{{end}}{{end}}"#
    #expect(try render(text, answer: .some(.null)) == "in <nil> 0")
    #expect(try render(text, answer: .none) == "")
    #expect(throws: TemplateError.self) { try render(#"{{(node "absent").Node.Address}}"#, answer: .some(.null)) }
  }

  @Test func `the fields of a node keep their order in JSON`() throws {
    let text = #"[{"ID":"1","Node":"n","Address":"a","Datacenter":"d","TaggedAddresses":{},"Meta":{"k":"v"}}]"#
    #expect(try render("{{nodes | toJSON}}", answer: JSONValue(parsing: Array(text.utf8))) == text)
  }
}
