import Base
import Configuration
import JSON
import Testing
import Workload

@testable import Scheduler
@testable import Templates

/// What Nomad's templates offer either works, or is refused when the job is registered.
@Suite struct MissingFeatureTests {
  private func missing(_ text: String, left: JSONValue = "{{", right: JSONValue = "}}") -> NomadOnlyFeature? {
    TemplateFeatures.firstMissing(
      in: TemplateBlock(["EmbeddedTmpl": .string(text), "LeftDelim": left, "RightDelim": right]))
  }

  @Test func `servers refuse exactly the functions that clients lack`() {
    let lacking = TemplateFunction.unsupported + TemplateFunction.disabled + TemplateFunction.needingConnect
    #expect(TemplateFeatures.missingFunctions == Set(lacking))
  }

  @Test func `servers refuse the steps of sockaddr that clients lack`() {
    let steps = ["host", "name", "mask_bits", "type", "string", "network", "netmask", "size"].map { "attr `\($0)`" }
    for step in steps + ["math `address` `+1`", "include `size` `24`", "exclude `flags` `up|down`"] {
      let pipeline = "GetAllInterfaces | " + step.replacing("`", with: "\"")
      let works = (try? HostFacts(hostName: "", interfaces: []).evaluate("{{ \(pipeline) }}")) != nil
      #expect(works == (missing("{{ sockaddr \(pipeline.quoted) }}") == nil), "\(step)")
    }
  }

  @Test func `a missing function is found anywhere in an action`() {
    #expect(missing(#"{{ "}}\"" | writeToFile "a" }}"#) == .template("writeToFile"))
    #expect(missing(#"{{/* " */}}{{- print '"' `\` (sprig_genCA "a" 1).Cert }}"#) == .template("sprig_genCA"))
    #expect(missing("{{ plugin }} $$caRoots$$", left: "$$", right: "$$") == .template("caRoots"))
  }

  @Test(arguments: [
    "plugin {{ 1 }} call", #"{{ .plugin }}{{ $call := "plugin" }}{{ (a).call }}{{ $.a.call }}"#,
    "{{- /* }} {{ plugin */ -}}", "{{", #"{{ "\"#, "{{ /*", "{{ sockaddr `",
  ])
  func `text, comments, strings, fields and variables are no functions`(text: String) { #expect(missing(text) == nil) }

  @Test func `without Consul, the nearest instances are those of this node`() throws {
    var inputs = TemplateInputs()
    inputs.environment = { $0 == "node.unique.id" ? "here" : nil }
    inputs.answer = { $0.name == "db" ? .some([["ID": "a"], ["ID": "b", "NodeID": "here"]]) : .none }
    #expect(try Template(#"{{range service "db~_agent"}}{{.ID}}{{end}}"#).render(inputs).result.get() == "ba")
  }

  @Test func `a template's output can be a value, and a hash stays the same`() throws {
    let template = try Template(
      #"{{define "a"}}<{{.}}>{{end}}x{{executeTemplate "a" "b" | toUpper}}{{sprig_bcrypt "p"}}"#)
    let text = try template.render(TemplateInputs()).result.get()
    #expect(text.hasPrefix("x<B>$2a$10$") && template.render(TemplateInputs()).result == .success(text))
  }

  @Test(arguments: [
    #"{{key "a?token=b"}}"#, #"{{service "~_agent"}}"#, #"{{services "~_agent"}}"#,
    #"{{define "a"}}{{executeTemplate "a"}}{{end}}{{template "a"}}"#, #"{{sprig_repeat 73 "a" | sprig_bcrypt}}"#,
  ])
  func `a bad argument or an endless call is an error`(text: String) throws {
    let result = try Template(text).render(TemplateInputs()).result
    #expect(throws: TemplateError.self) { try result.get() }
  }
}
