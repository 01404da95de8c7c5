import Foundation
import Testing

@testable import nomad

@Suite struct TutorialFileTests {
  @Test func `job init has the files of the examples folder`() throws {
    let folder = URL(filePath: #filePath).deletingLastPathComponent().path + "/../../../deploy/examples/tutorial/"
    #expect(try Set(FileManager.default.contentsOfDirectory(atPath: folder)) == Set(TutorialFiles.all.map(\.name)))
    for file in TutorialFiles.all {
      #expect(try String(contentsOfFile: folder + file.name, encoding: .utf8) == file.text)
    }
  }

  @Test(arguments: ["-short", "-connect", "-template=a", "-list-templates", "shop.hcl"])
  func `what does not apply to the tutorial is refused`(word: String) {
    let agent = ScriptedAgent([:])
    #expect(agent.run("job init -tutorial " + word) == 1)
    #expect(agent.errors.hasPrefix("-tutorial "))
  }
}
