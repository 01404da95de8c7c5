import Foundation
import HTTP
import Testing

@testable import nomad

@Suite struct QuestionTests {
  private static let volume = "22222222-0000-4000-8000-000000000000"
  private let agent: ScriptedAgent

  init() throws {
    let stub = #"{"ID":"\#(Self.volume)","Name":"db","Namespace":"default","NodeID":"1","PluginID":"mkdir"}"#
    let answers = [
      "/v1/volume/host/\(Self.volume)": stub, "/v1/jobs?per_page=20&prefix=web": #"[{"ID":"web"}]"#,
      "/v1/job/web": #"{"ID":"web"}"#, "/v1/job/web/rolling-restart": #"{"Warnings":["It has one instance."]}"#,
      "/v1/job/shop": #"{"ID":"shop"}"#, "/v1/vars?prefix=nomad/jobs/shop": #"[{"Path":"nomad/jobs/shop"}]"#,
    ]
    agent = ScriptedAgent(try answers.mapValues { try JSONValue(parsing: Array($0.utf8)) })
  }

  @Test(arguments: [
    ("job restart -rolling -detach", "web", "y"), ("job remove", "web", "yes"), ("job remove", "shop", "shop"),
    ("image delete", "app:1", "Y"),
  ])
  func `a command of our own needs an answer or -yes`(command: String, name: String, yes: String) {
    let line = "\(command) \(name)"
    #expect(agent.run(line) == 1 && agent.writes.isEmpty && agent.errors.contains("-yes"), "\(agent.errors)")
    #expect(agent.run(line, piped: "n") == 1 && agent.writes.isEmpty)
    #expect(agent.run(line, typed: "n", isOutputPiped: true) == 1 && agent.writes.isEmpty)
    #expect(agent.run(line, piped: yes) == 0 && !agent.writes.isEmpty, "\(agent.errors)")
    let answered = agent.writes.map(\.target)
    #expect(agent.run("\(command) -yes \(name)") == 0 && agent.writes.map(\.target) == answered)
  }

  @Test func `keeping fewer snapshots needs an answer, and keeping more does not`() {
    agent.answers[VolumeChanges.path] = ["Repository": ["Location": "/backups", "KeepDaily": 14]]
    #expect(agent.run("volume backup enable -detach -keep-daily 1") == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("-yes"), "\(agent.errors)")
    #expect(agent.run("volume backup enable -detach -keep-daily 90") == 0, "\(agent.errors)")
  }

  @Test func `a command that Nomad has too asks a person, hears a no, and lets a script go on`() {
    let line = "volume delete -type host \(Self.volume)"
    #expect(agent.run(line, typed: "n", isOutputPiped: true) == 1 && agent.writes.isEmpty)
    #expect(agent.errors.contains("Continue?"))
    #expect(agent.run(line, piped: "n") == 1 && agent.writes.isEmpty)
    #expect(agent.run(line) == 0 && agent.writes.count == 1)
    #expect(agent.run(line, piped: "the-next-volume") == 0 && agent.writes.count == 1)
  }

  @Test(arguments: [("n\n", true), ("No\r\nmore\n", true), ("n", true), ("nginx\nn\n", false), ("", false)])
  func `a waiting no is seen in a pipe and in a file, and nothing is taken away`(text: String, isNo: Bool) throws {
    let pipe = Pipe()
    try pipe.fileHandleForWriting.write(contentsOf: Data(text.utf8))
    try pipe.fileHandleForWriting.close()
    let path = NSTemporaryDirectory() + "/answer-\(UUID().uuidString)"
    try text.write(toFile: path, atomically: true, encoding: .utf8)
    defer { try? FileManager.default.removeItem(atPath: path) }
    for input in [pipe.fileHandleForReading, try #require(FileHandle(forReadingAtPath: path))] {
      #expect(isNoWaiting(on: input.fileDescriptor) == isNo)
      #expect(try input.readToEnd() ?? Data() == Data(text.utf8))
    }
  }

  @Test func `a pipe that stays silent does not hold a command for ever`() {
    let pipe = Pipe()
    withExtendedLifetime(pipe) { #expect(!isNoWaiting(on: pipe.fileHandleForReading.fileDescriptor)) }
  }
}
