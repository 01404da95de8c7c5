import JSON
import Testing

@testable import Templates

/// Consul's keys may hold any bytes. The folder `app` has the text `a`, and the bytes ff 00 fe as `store`.
@Suite struct BinaryValueTests {
  private func render(_ text: String) throws -> Result<String, TemplateError> {
    let store: JSONValue = ["Key": "app/store", "Value": "/wD+"]
    let folder: JSONValue = [["Key": "app/a", "Value": "b25l"], store]
    var inputs = TemplateInputs()
    inputs.usesConsul = true
    inputs.answer = { .some($0.name.contains("recurse") ? folder : .array([store])) }
    return try Template(text).render(inputs).result
  }

  @Test(arguments: [
    (#"{{range ls "app"}}{{if eq .Key "a"}}{{.Value}}{{end}}{{end}}"#, "one"),
    (#"{{range tree "app"}}{{.Key}}={{len .Value}} {{ne .Value ""}} {{end}}"#, "a=3 true store=3 true "),
    (#"{{(tree "app" | explode).a}}"#, "one"), (#"{{keyExists "app/store"}}"#, "true"),
    (#"{{key "app/store" | base64Encode}} {{keyOrDefault "app/store" "x" | base64URLEncode}}"#, "/wD+ _wD-"),
    (#"{{index (key "app/store") 2}}"#, "254"),
  ])
  func `bytes can be passed over, measured and encoded`(text: String, output: String) throws {
    #expect(try render(text).get() == output)
  }

  @Test func `bytes reach the file unchanged, and so does text that looks like their escapes`() throws {
    let output = try render(#"{{key "app/store"}}é{{"\ufdd1"}}{{base64Decode "gA=="}}"#).get()
    #expect(TemplateOutput.bytes(of: output) == [0xFF, 0, 0xFE, 0xC3, 0xA9, 0xEF, 0xB7, 0x91, 0x80])
  }

  @Test(arguments: [
    #"{{ls "app"}}"#, #"{{key "app/store" | printf "%s"}}"#,
    #"{{tree "app" | explode | toJSON}}"#, #"{{key "app/store" | toUpper}}"#,
  ])
  func `bytes are never turned into other text`(text: String) throws {
    let result = try render(text)
    let error = #expect(throws: TemplateError.self) { try result.get() }
    #expect(error?.text.contains("not UTF-8 text") == true)
  }
}
