import Foundation
import HTTP
import Testing

@testable import nomad

/// Files as people save them, and files that are none of the kind that the command was told.
@Suite final class SavedFileTests {
  private let folder = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
  private let agent = ScriptedAgent([:])

  init() throws {
    try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
    agent.directory = folder.path
  }

  deinit { #expect(throws: Never.self) { try FileManager.default.removeItem(at: folder) } }

  private func save(_ bytes: some Sequence<UInt8>) throws { try writeFile(folder.path + "/a.hcl", Array(bytes)) }

  private static let readers = [
    "job run -output a.hcl", "acl policy apply a a.hcl", "volume create a.hcl", "var put @a.hcl",
    "volume backup enable -password-file a.hcl /backups",
  ]

  @Test(arguments: ["horse", "horse\n", "\u{FEFF}horse\r\n"])
  func `the backups' password is what its file shows`(text: String) throws {
    try save(text.utf8)
    agent.answers["/v1/volumes/backups"] = [:]
    agent.run("volume backup enable -detach -password-file a.hcl /backups")
    #expect(agent.writes.map { $0.body["Password"]?.string.map { Array($0.utf8) } } == [Array("horse".utf8)])
  }

  @Test func `a byte order mark does not reach the servers`() throws {
    try save("\u{FEFF}agent { policy = \"read\" }\r\n".utf8)
    agent.run("acl policy apply a a.hcl")
    #expect(agent.writes.first?.body["Rules"]?.string?.utf8.first == UInt8(ascii: "a"))
    try save("\u{FEFF}{\"Items\": {\"k\": \"v\"}}\r\n".utf8)
    agent.run("var put a @a.hcl")
    #expect(agent.writes.first?.body["Items"] == ["k": "v"])
  }

  @Test(arguments: readers)
  func `UTF-16 is refused with the file and the cause`(command: String) throws {
    try save([0xFF, 0xFE] + "a = 1\r\n".utf8.flatMap { [$0, 0] })
    #expect(agent.run(command) == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("a.hcl") && agent.errors.contains("UTF-8"))
  }

  @Test(arguments: readers + ["fmt a.hcl", "var put a k=@a.hcl"])
  func `a file of 3 GB is refused by its size`(command: String) throws {
    try save([])
    try FileHandle(forWritingTo: folder.appending(path: "a.hcl")).truncate(atOffset: 3 << 30)
    #expect(agent.run(command) == 1 && agent.errors.contains("a.hcl: it is larger than the limit"))
  }

  @Test func `a token loses its padding, and one with a line break inside is not sent`() throws {
    var sent: [String] = []
    agent.respond = { request in
      sent += request.headers.filter { $0.name == "X-Nomad-Token" }.map(\.value)
      return nil
    }
    agent.variables["NOMAD_TOKEN"] = "\u{FEFF}secret\r"
    agent.run("var list")
    agent.variables["NOMAD_TOKEN"] = "secret\r\nA: b"
    #expect(agent.run("var list") == 1 && agent.errors.contains("line break"))
    #expect(sent.map { Array($0.utf8) } == [Array("secret".utf8)])
  }

  @Test func `a variable's path with an empty part is refused with the reason`() throws {
    #expect(agent.run("var put a//b k=v") == 1 && agent.errors.contains("two in a row"))
  }
}
