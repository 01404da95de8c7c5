import Base
import Client
import Descriptors
import Foundation
import Testing
import Workload

@testable import Runner

/// A container's directory in an engine's store, and the allocation whose log is copied from there.
private final class LogWorld {
  enum Engine: CaseIterable { case docker, podman, dockerLocal }

  let root = NSTemporaryDirectory() + "/engine-log-\(UUID())"
  let engine: Engine
  var task = TaskSpecification(id: TaskID(allocation: AllocationID(high: 1, low: 2), task: "t"))
  var path: String { engine == .dockerLocal ? root + "/container" + LocalLogRecord.pathSuffix : directory + "/log" }
  var directory: String { root + (engine == .dockerLocal ? "/container/local-logs" : "/container") }
  var checkpoint: String { root + "/checkpoint" }
  var logs: String { TaskDirectory(root, task.id).allocation + "/alloc/logs" }

  init(_ engine: Engine) throws {
    self.engine = engine
    task.logFileMB = 1
    try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    try TaskDirectory(root, task.id).build([])
    #expect(EngineLogFiles.isReachable(path, of: "container"))
  }

  deinit { try? FileManager.default.removeItem(atPath: root) }

  /// All lines have the same time, unless one is given.
  func write(_ lines: [String], stream: String = "stdout", at time: String = "2020-01-01T05:30:00+05:30") {
    if engine == .dockerLocal { return append(lines.flatMap { Self.localRecord($0, stream: stream, at: time) }) }
    let text = lines.map {
      engine == .podman
        ? "\(time) \(stream) F \($0)\n" : #"{"log":"\#($0)\n","stream":"\#(stream)","time":"\#(time)"}"# + "\n"
    }
    append(text.joined())
  }

  /// For a line of less than 100 bytes.
  static func localRecord(_ line: String, stream: String = "stdout", at time: String = "") -> [UInt8] {
    let nanos = EngineLogRecord.time(ArraySlice(time.utf8)) ?? 0
    var body = Array("\n\u{6}\(stream)\u{10}".utf8)
    for place in 0..<8 { body.append(UInt8(truncatingIfNeeded: nanos >> (7 * place)) | 0x80) }
    body += [UInt8(nanos >> 56), 0x1A, UInt8(line.utf8.count)]
    body += line.utf8
    let length: [UInt8] = [0, 0, 0, UInt8(body.count)]
    return length + body + length
  }

  func append(_ text: String) { append(Array(text.utf8)) }

  func append(_ bytes: [UInt8]) {
    let file = unsafe open(path, O_WRONLY | O_APPEND | O_CREAT, 0o600)
    #expect(Descriptor.writeAll(bytes, to: file))
    close(file)
  }

  func rotate() {
    if engine != .podman { unsafe rename(path, path + ".1") } else { unsafe unlink(path) }
    append("")
  }

  /// A new process, which knows only what is on disk.
  func reader() -> EngineLogFiles {
    let output = ContainerOutput(task, in: TaskDirectory(root, task.id), source: "container", checkpoint: checkpoint)
    return EngineLogFiles(path, to: output)
  }

  func copyAll() {
    let reader = reader()
    while reader.copy() {}
  }

  func text(_ stream: String = "stdout") -> String {
    FileTree.numbers(in: logs, after: "t.\(stream).").compactMap {
      FileBytes.read("\(logs)/t.\(stream).\($0)", maximum: 4 << 20)
    }
    .joined()
  }

  var keptCount: Int { FileTree.names(in: directory, startingWith: ".nomadd").count }
}

@Suite struct EngineLogTests {
  private static let gap = "\n[nomadd: output may be missing here: the engine rotated its log before it was copied]\n"

  /// The engine writes and rotates, and readers copy a batch or are replaced, all at seeded moments. Some reader sees
  /// each file, but may not read it before the engine has deleted it.
  @Test func `every line is copied once through rotations and new readers`() throws {
    for seed in 1...60 as ClosedRange<UInt64> {
      let world = try LogWorld(LogWorld.Engine.allCases[Int(seed % 3)])
      var random = RandomSource(seed: seed)
      var reader = world.reader()
      var wanted = ["stdout": "", "stderr": ""]
      _ = reader.copy()
      for step in 0..<60 {
        switch random.below(6) {
        case 0: reader = world.reader()
        case 1:
          world.rotate()
          // Two batches for each file keep the reader from falling behind by more than is kept.
          for _ in 0..<2 { _ = reader.copy() }
        case 2: _ = reader.copy()
        default:
          let stream = random.chance(0.3) ? "stderr" : "stdout"
          let lines = (0..<random.below(5)).map { _ in random.chance(0.5) ? "same" : "\(step)" }
          world.write(lines, stream: stream)
          wanted[stream]? += lines.map { $0 + "\n" }.joined()
        }
      }
      world.copyAll()
      #expect(world.text() == wanted["stdout"] && world.text("stderr") == wanted["stderr"], "seed \(seed)")
      #expect(world.keptCount == 1, "seed \(seed)")
    }
  }

  @Test func `a record of the driver local is awaited until it is whole, and found after damage`() throws {
    let world = try LogWorld(.dockerLocal)
    for byte in LogWorld.localRecord("slow") {
      #expect(world.text() == "")
      world.append([byte])
      world.copyAll()
    }
    world.append(Array(LogWorld.localRecord("torn").dropLast(6)))
    world.write(["next"])
    // The record after this hole lies across the end of a batch.
    world.append([UInt8](repeating: 0, count: (256 << 10) - 70))
    world.write(["last"])
    world.copyAll()
    #expect(world.text() == "slow\nnext\nlast\n")
  }

  @Test(arguments: [0, 1, 4, 5, 8]) func `a write that was cut short is completed, not repeated`(count: Int) throws {
    let world = try LogWorld(.podman)
    world.write(["old"])
    world.copyAll()
    var lines = try #require(FileBytes.read(world.checkpoint)).fields(separatedBy: "\n")
    world.write(["one", "two"])
    // What a process leaves that is killed after `count` of 8 bytes, when the file had 4.
    lines[2] = "0 8 0 4"
    writeFile(world.checkpoint, with: Array(lines.joined(separator: "\n").utf8))
    writeFile(world.logs + "/t.stdout.0", with: Array("old\none\ntwo\n".utf8.prefix(4 + count)))
    world.write(["three"])
    world.copyAll()
    #expect(world.text() == "old\none\ntwo\nthree\n")
  }

  @Test(arguments: [true, false]) func `files that nobody has seen are marked as missing`(isDocker: Bool) throws {
    let world = try LogWorld(isDocker ? .docker : .podman)
    world.write(["first"])
    world.copyAll()
    for line in ["lost", "lost", "last"] {
      world.rotate()
      if line == "last" || !isDocker { world.write([line], at: "2200-01-01T00:00:00Z") }
    }
    world.copyAll()
    #expect(world.text() == "first\n\(Self.gap)last\n")
  }

  @Test func `a file that was truncated and has grown again is read from its beginning`() throws {
    let world = try LogWorld(.docker)
    world.write(["first"])
    world.copyAll()
    unsafe truncate(world.path, 0)
    world.write(["other", "lines"])
    world.copyAll()
    #expect(world.text() == "first\n\(Self.gap)other\nlines\n")
  }

  @Test func `a reader that falls behind keeps a bounded number of files`() throws {
    let world = try LogWorld(.podman)
    let reader = world.reader()
    for _ in 0..<EngineLogFiles.keptMax * 3 {
      world.write(["line"])
      _ = reader.copy()
      world.rotate()
    }
    #expect(world.keptCount == EngineLogFiles.keptMax)
    while reader.copy() {}
    #expect(world.text().contains(Self.gap) && world.keptCount == 1)
  }

  @Test(arguments: ["1970-01-01T01:00:06.5+01:00", "1970-01-01T00:00:06.500000000Z"])
  func `a timestamp may have a zone and a fraction`(text: String) {
    #expect(EngineLogRecord.time(ArraySlice(text.utf8)) == 6_500_000_000)
  }

  @Test func `escapes, parts of lines and damage are read as the engines write them`() throws {
    let world = try LogWorld(.docker)
    world.append(#"{"log":"\"\\\u003c\ufffd\t\ré","stream":"stdout","attrs":{"a":"b"},"time":"T"}"# + "\n")
    world.append(#"{"log":"torn\"# + "\n\0\0\0\nT stderr P a \nT stderr F \nT stdout F half")
    world.copyAll()
    #expect(world.text() == "\"\\<\u{FFFD}\t\ré" && world.text("stderr") == "a \n")
    world.append("way\n")
    world.copyAll()
    #expect(world.text().hasSuffix("éhalfway\n"))
  }

  @Test func `a log file outside the container's directory is left alone`() throws {
    let world = try LogWorld(.podman)
    #expect(!EngineLogFiles.isReachable(world.root + "/own.log", of: "container"))
    #expect(FileTree.status(world.root + "/own.log") == nil)
  }

  // MARK: Through the API

  private func frames(_ lines: [String], stream: UInt8 = 1) -> [UInt8] {
    lines.flatMap { [stream, 0, 0, 0, 0, 0, 0, UInt8($0.utf8.count)] + $0.utf8 }
  }

  @Test(arguments: ["2026-12-26T18:37:44Z", "2026-12-27T00:07:44.25+05:30"])
  func `lines with one time are all taken, and none again from the next response`(time: String) {
    let lines = ["2026-12-26T18:37:43Z a\n"] + Array(repeating: "\(time) a\n", count: 3)
    var first = EngineLogFrames(position: [], isDocker: false)
    #expect(first.beginResponse() == 0)
    #expect(first.take(frames(Array(lines.prefix(3)))).output == Array("a\na\na\n".utf8))
    var second = EngineLogFrames(position: first.position, isDocker: false)
    #expect(second.beginResponse() == 1_798_310_259)
    let batch = second.take(frames(lines) + frames(["\(time) e\n"], stream: 2))
    #expect(batch.output == Array("a\n".utf8) && batch.errors == Array("e\n".utf8))
    #expect(batch.outputTimes.map { $0.time / 1_000_000_000 } == [1_798_310_263, 1_798_310_264])
  }
}
