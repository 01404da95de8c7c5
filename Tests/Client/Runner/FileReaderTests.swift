import Client
import Foundation
import Testing
import Workload

@testable import Runner

/// Reading an allocation's files without escaping its directory.
@Suite struct FileReaderTests {
  private static let id = AllocationID(high: 1, low: 2)

  private final class Place {
    let path = NSTemporaryDirectory() + "/files-\(UUID().uuidString.prefix(8))"

    init() throws {
      for folder in ["alloc/logs", "web/secrets", "web/local"] {
        try FileManager.default.createDirectory(
          atPath: "\(path)/\(FileReaderTests.id)/\(folder)", withIntermediateDirectories: true)
      }
    }

    deinit { try? FileManager.default.removeItem(atPath: path) }

    func write(_ file: String, _ text: String) throws {
      try text.write(toFile: "\(path)/\(FileReaderTests.id)/\(file)", atomically: false, encoding: .utf8)
    }

    func remove(_ file: String) throws {
      try FileManager.default.removeItem(atPath: "\(path)/\(FileReaderTests.id)/\(file)")
    }

    func link(_ file: String, to target: String) throws {
      try FileManager.default.createSymbolicLink(
        atPath: "\(path)/\(FileReaderTests.id)/\(file)", withDestinationPath: target)
    }
  }

  /// Everything up to the end, or to the point where it waits.
  private static func read(_ reader: inout FileReader) -> String {
    var text = ""
    while true {
      switch reader.next() {
      case .content(let bytes): text += String(decoding: bytes, as: UTF8.self)
      case .waiting: return text + "(waits)"
      case .ended(let failure): return text + (failure.map { "(\($0.status) \($0.text))" } ?? "")
      }
    }
  }

  private static func read(_ place: Place, _ request: FileRequest) -> String {
    var reader = FileReader(request, in: place.path)
    return read(&reader)
  }

  private static func log(offset: Int64 = 0, isFromEnd: Bool = false) -> FileRequest {
    FileRequest(id, .log(task: "web", stream: "stdout"), offset: offset, isFromEnd: isFromEnd)
  }

  @Test func `a link among the log files is left out`() throws {
    let place = try Place()
    try place.write("alloc/logs/web.stdout.0", "a")
    try place.link("alloc/logs/web.stdout.1", to: "/etc/passwd")
    try place.write("alloc/logs/web.stdout.2", "b")
    var request = Self.log()
    request.isPlain = true
    #expect(Self.read(place, request) == "ab")
  }

  @Test func `numbered log files are read as one`() throws {
    let place = try Place()
    #expect(Self.read(place, Self.log()).contains("404 log entry for task \"web\" and log type \"stdout\" not found"))
    try place.write("alloc/logs/web.stdout.9", "nine\n")
    try place.write("alloc/logs/web.stdout.10", "ten\n")
    #expect(Self.read(place, Self.log()) == "nine\nten\n")
    #expect(Self.read(place, Self.log(offset: 6)) == "en\n")
    #expect(Self.read(place, Self.log(offset: 6, isFromEnd: true)) == "e\nten\n")
    #expect(Self.read(place, Self.log(offset: 100, isFromEnd: true)) == "nine\nten\n")
  }

  @Test func `following continues in the next file, and marks a gap when the previous one is gone`() throws {
    let place = try Place()
    try place.write("alloc/logs/web.stdout.0", "a\n")
    var request = Self.log()
    request.follows = true
    var reader = FileReader(request, in: place.path)
    #expect(Self.read(&reader) == "a\n(waits)")
    try place.write("alloc/logs/web.stdout.0", "a\nb\n")
    try place.write("alloc/logs/web.stdout.1", "c\n")
    #expect(Self.read(&reader) == "b\nc\n(waits)")
    try place.remove("alloc/logs/web.stdout.1")
    try place.write("alloc/logs/web.stdout.3", "d\n")
    #expect(Self.read(&reader) == FileReader.gapText + "d\n(waits)")
  }

  @Test func `thousands of log files are listed once`() throws {
    let place = try Place()
    for number in 0..<5000 { try place.write("alloc/logs/web.stdout.\(number)", number % 2000 == 0 ? "a" : "") }
    try place.write("alloc/logs/web.stdout.02000", "")
    #expect(Self.read(place, Self.log()) == "aaa")
  }

  @Test func `the link targets in one path are limited`() throws {
    let place = try Place()
    try place.link("web/here", to: String(repeating: "./", count: 450) + ".")
    let allocation = AllocationTree(place.path, Self.id)
    let task = try TaskTree(TaskDirectory(place.path, TaskID(allocation: Self.id, task: "web")))
    for (count, isFound) in [(9, true), (10, false)] {
      let path = String(repeating: "/here", count: count)
      let found = try? allocation.find("web" + path, for: "open")
      #expect((found != nil) == isFound)
      #expect((task.resolve(path) != nil) == isFound)
    }
  }

  @Test func `frames report where their bytes come from`() throws {
    let place = try Place()
    try place.write("alloc/logs/web.stdout.0", "ready\n")
    var request = Self.log(offset: 3)
    request.isPlain = false
    #expect(Self.read(place, request) == #"{"Data":"ZHkK","File":"alloc/logs/web.stdout.0","Offset":6}"#)
  }

  @Test(arguments: [
    ("web/local/text", "hello"), ("/web/../web/local/text", "hello"), ("web/local/inside", "hello"),
    ("../../x", "(500 Path escapes the alloc directory)"), ("web/local/out", "(500 Path escapes the alloc directory)"),
    ("web/secrets/key", "(500 Reading secret file prohibited: web/secrets/key)"),
    ("web/local/key", "(500 Reading secret file prohibited: web/local/key)"),
    ("web/local", "(400 file \"web/local\" is a directory)"),
  ]) func `only the allocation's files can be read, and no secrets`(path: String, expected: String) throws {
    let place = try Place()
    try place.write("web/local/text", "hello")
    try place.write("web/secrets/key", "secret")
    try place.link("web/local/inside", to: "text")
    try place.link("web/local/out", to: "/etc/passwd")
    try place.link("web/local/key", to: "../secrets/key")
    #expect(Self.read(place, FileRequest(Self.id, .file(path: path))) == expected)
  }

  @Test func `modes are formatted as in Go`() {
    #expect(FileListing.mode(0o040755) == "drwxr-xr-x")
    #expect(FileListing.mode(0o041777) == "dtrwxrwxrwx")
    #expect(FileListing.mode(0o100644) == "-rw-r--r--")
    #expect(FileListing.mode(0o140666) == "Srw-rw-rw-")
  }
}
