import Base
import Client
import Glibc
import Reactor

/// Watches a child of the supervisor until it exits, even if the supervisor is killed.
final class RecordedProcess {
  private(set) var id: Int32
  /// The process's start time, which tells it apart from a later process with the same ID.
  private var start: UInt64
  private let supervisor: Int32
  /// The path of the state file ("record") in which the supervisor notes the process's start and exit.
  private let record: String
  private let loop: Loop
  /// Finds the task's own process after `runc` has started it and exited, if no supervisor is left to record it.
  var successor: () -> Int32? = { nil }
  private var watch: ProcessWatch?
  private var timer: DelayedCall?
  private var delay = Interval.milliseconds(1)

  /// Nil unless the line is a `running` record.
  init?(_ line: String, record: String, on loop: Loop) {
    guard case .running(let id, let start, let parent, _) = ProcessRecord(line) else { return nil }
    self.id = id
    self.start = start
    self.record = record
    self.loop = loop
    supervisor = parent
  }

  /// Why a process failed to start, from the supervisor's response.
  static func reason(_ line: String) -> String {
    line.hasPrefix("failed ")
      ? String(line.dropFirst("failed ".count).prefix { $0 != "\n" }) : "the task supervisor was killed"
  }

  /// Kills the `raw_exec` tasks with a directory at or below this one, and their children, when no record names them.
  /// They are identified by their environment. Blocks.
  static func killUnrecorded(below directory: String) {
    let variable = Array("NOMAD_TASK_DIR=\(directory)/".utf8)
    // Each round finds the processes that were forked during the previous one.
    for _ in 0..<10 {
      let found = FileTree.numbers(in: "/proc", after: "").map { Int32(clamping: $0) }.filter { id in
        let environment = FileBytes.readAll("/proc/\(id)/environ", maximum: 4 << 20) ?? []
        return environment.split(separator: 0).contains { $0.starts(with: variable) }
      }
      if found.isEmpty { return }
      for id in found { kill(id, SIGKILL) }
    }
  }

  /// `ended` may be called immediately. It receives nil if no exit code was recorded.
  func watchExit(_ ended: @escaping (TaskExit?) -> Void) {
    // The record is written before the process is reaped, so it is read second.
    let isPresent = isPresent
    switch ProcessRecord(FileBytes.read(record) ?? "") {
    case .exited(let code, let signal): return ended(TaskExit(code: code, signal: signal))
    case .running(let next, let nextStart, _, _) where next != id:
      // A runtime has detached from the task.
      close()
      id = next
      start = nextStart
      watch = nil
      return watchExit(ended)
    case .running, nil: break
    }
    if !isPresent {
      if let next = successor(), next != id, let nextStart = ProcessStatus(of: next)?.start {
        successor = { nil }
        // If this fails, the task is reported as ended without an exit code.
        _ = FileBytes.truncateAndWrite(record, with: Array("running \(next) \(nextStart) \(supervisor) 0\n".utf8))
        return watchExit(ended)
      }
      // Only right after the exit is the ID sure to still refer to its process group.
      if watch != nil { kill(-id, SIGKILL) }
      return ended(nil)
    }
    if watch == nil {
      watch = ProcessWatch(id, start: start, on: loop) { [weak self] in self?.watchExit(ended) }
      if watch != nil { return }
    }
    timer = DelayedCall(on: loop, after: delay) { [weak self] in self?.watchExit(ended) }
    delay = min(delay + delay, .milliseconds(250))
  }

  func signal(_ number: Int32, wholeGroup: Bool = false) {
    HostSystem.signal(id, start: start, number, wholeGroup: wholeGroup)
  }

  func close() {
    watch?.close()
    timer?.cancel()
  }

  /// An exited process counts as present while the supervisor may still record its exit.
  private var isPresent: Bool {
    // An agent that is out of descriptors must not assume that its tasks are dead.
    guard let status = ProcessStatus(of: id) else { return FileTree.isDirectory("/proc/\(id)") }
    return status.start == start && (!status.hasEnded || status.parent == supervisor)
  }
}
