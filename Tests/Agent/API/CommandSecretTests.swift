import Foundation
import Testing

@testable import nomad

/// The command gives away neither a token nor more rights than were meant.
@Suite struct CommandSecretTests {
  private struct Ended: RunningProgram {
    func wait(milliseconds: Int) -> Int32? { 0 }
  }

  @Test func `no secret is added to a command line when the browser gets a one-time token`() throws {
    let home = NSTemporaryDirectory() + "/home-\(UUID().uuidString)"
    defer { try? FileManager.default.removeItem(atPath: home) }
    var started: [[String]] = []
    var bench = CommandBench(["PUT /v1/acl/token/onetime": #"{"OneTimeToken":{"OneTimeSecretID":"hush"}}"#])
    bench.system.start = { words in
      started.append(words)
      return Ended()
    }
    #expect(bench.run("ui -authenticate") == 1)
    #expect(bench.errors.contains("no home directory") && started.isEmpty)

    bench.variables["HOME"] = home
    #expect(bench.run("ui -authenticate") == 0)
    let file = home + "/.config/nomadd/sign-in.html"
    #expect(started == [["xdg-open", file]])
    #expect(try String(contentsOfFile: file, encoding: .utf8).contains("ott=hush"))
    #expect(try FileManager.default.attributesOfItem(atPath: file)[.posixPermissions] as? Int == 0o600)
    #expect(bench.errors.contains("-show-url") && !(bench.output + bench.errors).contains("hush"))
  }

  @Test(arguments: [
    "acl token create -policy deployer|", "acl token update -policy deployer|a", "acl invite -policy deployer|ada",
    "acl policy ready|deployer",
  ])
  func `an empty namespace does not widen a ready policy`(line: String) {
    var bench = CommandBench(["GET /v1/acl/token/a": #"{"AccessorID":"a"}"#])
    bench.answers["GET /v1/acl/policy/deployer"] = (404, "")
    let parts = line.split(separator: "|").map { $0.split(separator: " ").map(String.init) }
    #expect(bench.run(words: parts[0] + ["-namespace", ""] + parts.dropFirst().joined()) == 1)
    #expect(bench.errors.contains("-namespace is empty"), "\(bench.errors)")
    #expect(bench.sent.allSatisfy { $0.hasPrefix("GET") })
  }
}
