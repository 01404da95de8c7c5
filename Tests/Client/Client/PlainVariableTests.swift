import Base
import Testing

@testable import Client

/// The strings of `config` that the agent evaluates without an interpreter.
@Suite struct PlainVariableTests {
  private var interpolation: Interpolation {
    let names = ["A", "a.b", "a-b", "a.1", "1", "env.A", "true", "null", "for", "if", "a b", "A~", ""]
    var variables = Dictionary(uniqueKeysWithValues: names.map { ($0, "<\($0)>") })
    variables["D"] = "${A}$"
    return Interpolation(variables: variables, host: TaskHost())
  }

  @Test func `usual strings need no interpreter`() {
    #expect(interpolation.replacingPlainVariables("echo \"$HOME\" ${A}:${a.b}") == "echo \"$HOME\" <A>:<a.b>")
    #expect(interpolation.replacingPlainVariables("${upper(A)}") == nil)
    #expect(interpolation.replacingPlainVariables("${unknown}") == nil)
  }

  @Test func `plain variables give what HCL gives`() throws {
    let pieces =
      interpolation.variables.keys.sorted().map { "${\($0)}" }
      + ["$", "%", "{", "}", "${", "%{", "\\", "\"", "\n", "\r", "\0", "\t", "~", " ", "n", "#", "e\u{301}"]
    var random = RandomSource(seed: 1)
    var plainCount = 0
    for round in 0..<10_000 {
      let text = (0...round % 5).map { _ in pieces[Int(random.next() % UInt64(pieces.count))] }.joined()
      guard let plain = interpolation.replacingPlainVariables(text) else { continue }
      plainCount += 1
      let evaluated = try interpolation.evaluating(text, with: InProcessInterpreter())
      try #require(plain.utf8.elementsEqual(evaluated.utf8), "\(text.debugDescription)")
    }
    #expect(plainCount > 2000)
  }
}
