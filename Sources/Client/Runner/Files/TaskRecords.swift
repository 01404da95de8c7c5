import Client
import Glibc
import Workload

/// The files that record a task's state for the next agent: `<allocation>.<task>.<run>`. There is one for each run, so
/// that the exit of the previous one is never mistaken for this one's.
struct TaskRecords {
  private let directory: String
  private let name: String

  init(_ settings: RunnerSettings, _ id: TaskID) {
    directory = settings.records
    name = "\(id.allocation).\(id.task)"
  }

  /// The common path prefix of the task's records and its other state files.
  var prefix: String { "\(directory)/\(name)" }

  /// The file that says how much of a container's output has been copied.
  var logCheckpoint: String { prefix + ".copied" }

  /// The file that identifies the run of dockerd in which the container was last seen.
  var daemonRunIDPath: String { prefix + ".engine" }

  func path(_ run: UInt64) -> String { "\(prefix).\(run)" }

  /// Deletes the files of `run` and of the run before it. Call it before `run` starts: the allocation's saved state has
  /// the new number by then, so no agent will look for the old file.
  func clear(for run: UInt64) {
    unsafe unlink(path(run))
    if run > 0 { unsafe unlink(path(run - 1)) }
  }

  /// The highest run that has a record. Used for a task whose allocation has lost its own record.
  var newestRun: UInt64? { FileTree.numbers(in: directory, after: name + ".").last.map { UInt64($0) } }
}

/// The record of a container's run. The exit is written to it before the container is removed.
struct ContainerRecord {
  let path: String

  /// The record's space is reserved at the start and overwritten in place, which works on a full disk.
  private static let size = 256
  private static let mappedMark = "mapped"

  func reserve() throws(TaskFailure) {
    guard write("container") else { throw TaskDirectory.failure("write \(path)") }
  }

  /// Anybody may rename a container, so the next agent looks for its ID. If this write fails, that agent looks for the
  /// name.
  func save(container id: String) { _ = write("container \(id)") }

  /// Records the process on a second line. If this fails, the next agent relies on the engine alone.
  func save(_ process: ContainerProcess, of container: String) {
    _ = write("container \(container)\nprocess \(process.id) \(process.start)\n\(wasMapped ? Self.mappedMark : "")")
  }

  /// Records on a third line that the firewall has rules for the container. If this fails, the next agent does not
  /// notice rules that were lost while no agent ran.
  func recordMapped() { _ = write((lines + [""]).prefix(2).joined(separator: "\n") + "\n" + Self.mappedMark) }

  /// Whether the firewall was seen to have rules for the container.
  var wasMapped: Bool { lines.dropFirst(2).first == Self.mappedMark }

  private var lines: [String] { (FileBytes.read(path) ?? "").fields(separatedBy: "\n") }

  /// Nil unless the container was seen to run.
  var process: ContainerProcess? {
    let words = lines.dropFirst().first?.split(separator: " ") ?? []
    guard words.count == 3, words[0] == "process", let id = Int32(words[1]), let start = UInt64(words[2]) else {
      return nil
    }
    return ContainerProcess(id: id, start: start)
  }

  /// Nil before the container has started and after its exit.
  var container: String? {
    let words = lines[0].split(separator: " ")
    guard words.count == 2, words[0] == "container", words[1].count == 64, words[1].allSatisfy(\.isHexDigit) else {
      return nil
    }
    return String(words[1])
  }

  func store(_ exit: TaskExit) -> Bool { write(Self.line(of: exit)) }

  var exit: TaskExit? { Self.exit(in: lines[0]) }

  /// Records an exit that the standby logger saw. It goes on a separate, fourth line, because the next agent still has
  /// to copy the container's last output. If this fails, that agent relies on the engine alone.
  func save(standbyExit exit: TaskExit) {
    guard container != nil else { return }
    _ = write((lines + ["", ""]).prefix(3).joined(separator: "\n") + "\n" + Self.line(of: exit))
  }

  /// How the container has ended while no agent ran.
  var standbyExit: TaskExit? { lines.dropFirst(3).first.flatMap(Self.exit(in:)) }

  private static func line(of exit: TaskExit) -> String { "ended \(exit.code) \(exit.isOutOfMemory) \(exit.message)" }

  private static func exit(in line: String) -> TaskExit? {
    let words = line.split(separator: " ", maxSplits: 3, omittingEmptySubsequences: false)
    guard words.count == 4, words[0] == "ended", let code = Int(words[1]) else { return nil }
    return TaskExit(code: code, isOutOfMemory: words[2] == "true", message: String(words[3]))
  }

  private func write(_ line: String) -> Bool {
    let padding = [UInt8](repeating: UInt8(ascii: "\n"), count: Self.size)
    return FileBytes.overwriteInPlace(path, with: Array((Array(line.utf8) + padding).prefix(Self.size)))
  }
}
