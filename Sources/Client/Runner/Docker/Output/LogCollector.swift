import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Where to read a container's output from.
struct LogSource: Hashable {
  /// The container's ID.
  var container: String
  /// The engine's log file; empty if the log is read through the engine's API.
  var path = ""
  /// Whether the engine's API can send a frame twice.
  var mayRepeat = false
  var hasTerminal = false
}

/// Copies the output of all containers of a client, in the agent or else in its `StandbyLogger`.
///
/// Each container has a state file (its record), so either process can take over without asking servers or engine.
final class LogCollector {
  private let settings: RunnerSettings
  private let loop: Loop
  private let engine: DockerEngine
  private let changes: DirectoryChanges
  private var logs: [TaskID: (container: String, follower: any ContainerLogs)] = [:]

  /// The name of a record ends with this.
  private static let suffix = ".follow"

  /// Resumes copying where the previous agent or standby process stopped. That process must have exited.
  init(_ settings: RunnerSettings, on loop: Loop) {
    self.settings = settings
    self.loop = loop
    engine = DockerEngine(on: loop, socket: settings.docker.socket)
    changes = DirectoryChanges(on: loop)
    for name in FileTree.names(in: settings.records) where name.hasSuffix(Self.suffix) {
      // The task of a record that was cut short is followed when it has been recovered.
      guard let entry = FileBytes.readAll("\(settings.records)/\(name)").flatMap(EndpointRequest.json),
        let allocation = AllocationID(entry["allocation"]?.string ?? ""), let container = entry["container"]?.string,
        let path = entry["path"]?.string
      else { continue }
      var task = TaskSpecification(id: TaskID(allocation: allocation, task: entry["task"]?.string ?? ""))
      task.logFiles = Int(entry["files"]?.integer ?? 1)
      task.logFileMB = Int(entry["megabytes"]?.integer ?? 1)
      let source = LogSource(
        container: container, path: path, mayRepeat: entry["repeats"]?.bool == true,
        hasTerminal: entry["terminal"]?.bool == true)
      begin(task, source)
    }
  }

  /// The ID of each task's container.
  var containers: [TaskID: String] { logs.mapValues(\.container) }

  var isEmpty: Bool { logs.isEmpty }

  func followsThroughAPI(_ id: TaskID) -> Bool { logs[id]?.follower is LogAPIFollower }

  /// Does nothing if that container is being followed already.
  func follow(_ task: TaskSpecification, _ given: LogSource) {
    guard logs[task.id]?.container != given.container else { return }
    logs[task.id]?.follower.close()
    var source = given
    if !EngineLogFiles.isReachable(source.path, of: source.container) { source.path = "" }
    let entry: JSONValue = [
      "allocation": .string("\(task.id.allocation)"), "task": .string(task.id.task),
      "container": .string(source.container), "path": .string(source.path), "repeats": .bool(source.mayRepeat),
      "terminal": .bool(source.hasTerminal), "files": .integer(Int64(task.logFiles)),
      "megabytes": .integer(Int64(task.logFileMB)),
    ]
    // If this fails, the next process follows the container only once its task has been recovered.
    _ = FileBytes.truncateAndWrite(record(task.id), with: entry.serialized)
    begin(task, source)
  }

  /// The task's container has exited. Calls back, possibly at once, when its last output has been copied.
  func drain(_ id: TaskID, then next: @escaping () -> Void) {
    guard let follower = logs[id]?.follower else { return next() }
    follower.drain(then: next)
  }

  /// Stops copying. With `permanently`, the next process does not resume copying either.
  func stop(_ id: TaskID, permanently: Bool) {
    logs.removeValue(forKey: id)?.follower.close()
    if permanently { unsafe unlink(record(id)) }
  }

  /// Leaves all containers to the next process.
  func close() {
    for id in Array(logs.keys) { stop(id, permanently: false) }
    changes.close()
  }

  private func record(_ id: TaskID) -> String { TaskRecords(settings, id).prefix + Self.suffix }

  private func begin(_ task: TaskSpecification, _ source: LogSource) {
    let records = TaskRecords(settings, task.id)
    let output = ContainerOutput(
      task, in: TaskDirectory(settings.allocations, task.id),
      source: (source.path.isEmpty ? "api:" : "file:") + source.container, checkpoint: records.logCheckpoint)
    let follower: any ContainerLogs =
      source.path.isEmpty
      ? LogAPIFollower(source, to: output, engine, on: loop)
      : LogFileFollower(EngineLogFiles(source.path, to: output), changes, on: loop)
    logs[task.id] = (source.container, follower)
  }
}
