import Client
import Foundation
import Reactor
import Testing
import Workload

@testable import Runner

@Suite final class LogTimeTests {
  private let root = NSTemporaryDirectory() + "log-times-\(UUID())"
  private var logs: String { "\(root)/\(RunnerHost.allocation)/alloc/logs" }
  private var timesFile: String { logs + "/.times/t.stdout.0" }
  private static let second: Int64 = 1_000_000_000

  init() throws { try FileManager.default.createDirectory(atPath: logs, withIntermediateDirectories: true) }
  deinit { HostSystem.removeTree(root) }

  /// Opens the log anew, and writes `text` at each of these seconds.
  private func write(_ text: String, at seconds: ClosedRange<Int64>) throws {
    let directory = try #require(OpenedFile(onHost: logs))
    let log = withExtendedLifetime(directory) {
      TaskLog(.init(name: "t.stdout", filesMax: 2, megabytesMax: 1), in: directory.descriptor)
    }
    for second in seconds { log.append(Array(text.utf8), at: second * Self.second) }
  }

  private func read(from offset: Int64 = 0) throws -> (text: String, seconds: [Int64]) {
    var request = FileRequest(RunnerHost.allocation, .log(task: "t", stream: "stdout"), offset: offset)
    request.wantsTimes = true
    var reader = FileReader(request, in: root)
    var pieces: [TimedOutput] = []
    while case .content(let payload) = reader.next() { pieces.append(try #require(TimedOutput(payload: payload))) }
    let seconds = pieces.flatMap(\.times).map { $0.time / Self.second }
    return (String(decoding: pieces.flatMap(\.text), as: UTF8.self), seconds)
  }

  @Test func `times go on when a log is opened again, and begin anew when it is emptied`() throws {
    try write("a\n", at: 1...3)
    try write("b\n", at: 7...7)
    #expect(try read(from: 3).seconds == [2, 3, 7])
    #expect(FileBytes.read(logs + "/t.stdout.0") == "a\na\na\nb\n")
    writeFile(logs + "/t.stdout.0", with: [])
    try write("a longer line\n", at: 9...9)
    #expect(try read().seconds == [9])
  }

  @Test func `times are deleted with their log file`() throws {
    try write(String(repeating: "\n", count: 1 << 19), at: 1...7)
    #expect(FileTree.numbers(in: logs + "/.times", after: "t.stdout.") == [2, 3])
  }

  @Test func `times end at half the size of a log file, and what follows has none`() throws {
    try write("\n", at: 1...40_000)
    let found = try read()
    #expect(found.text.count == 40_000)
    #expect(found.seconds.dropLast().elementsEqual(1...32_767) && found.seconds.last == 0)
  }

  @Test(arguments: ["folder", "link", "second name", "pipe"])
  func `what a task puts in place of the times is neither written nor read`(kind: String) throws {
    let manager = FileManager.default
    let other = logs + "/other/t.stdout.0"
    let entry = String(repeating: "\0", count: 8) + "anything"
    try manager.createDirectory(atPath: logs + "/other", withIntermediateDirectories: true)
    writeFile(other, with: Array(entry.utf8))
    if kind != "folder" { try manager.createDirectory(atPath: logs + "/.times", withIntermediateDirectories: true) }
    switch kind {
    case "folder": try manager.createSymbolicLink(atPath: logs + "/.times", withDestinationPath: "other")
    case "link": try manager.createSymbolicLink(atPath: timesFile, withDestinationPath: other)
    case "second name": try manager.linkItem(atPath: other, toPath: timesFile)
    default: try #require(unsafe mkfifo(timesFile, 0o600) == 0)
    }
    try write("a\n", at: 1...1)
    let found = try read()
    #expect(found.text == "a\n" && found.seconds.isEmpty)
    #expect(FileTree.status(other)?.st_size == 16)
  }

  @Test(arguments: [0, 0x7F, 0xFF] as [UInt8])
  func `damaged times cost no output`(byte: UInt8) throws {
    try write("a\n", at: 1...2)
    writeFile(timesFile, with: [UInt8](repeating: byte, count: 100_001))
    try write("b\n", at: 3...3)
    #expect(try read().text == "a\na\nb\n")
  }
}
