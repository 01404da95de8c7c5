import Base
import Client
import Reactor

/// Gives containers and `exec` tasks the `cpu.weight` that `raw_exec` tasks get, under cgroups v2. Runtimes derive it
/// from the shares, each version by another formula, and systemd resets it whenever it is reloaded.
final class ProcessorWeights {
  private struct Entry: Sendable {
    let processes: TaskProcesses
    /// A part of the path of its cgroup.
    let mark: String
    let weight: Int64
    /// Nil until it was looked for, and empty if the task has no cgroup.
    var file: String?
  }

  private let loop: Loop
  private var entries: [TaskID: Entry] = [:]
  private var isUpdating: Bool = false

  init(on loop: Loop) { self.loop = loop }

  /// Nil `processes` remove the task.
  func set(_ task: TaskSpecification, processes: TaskProcesses?) {
    entries[task.id] = nil
    guard ControlGroup.isUnified, let processes, task.driver != "raw_exec" else { return }
    let mark = if case .inGroup(let name, _) = processes { name } else { "\(task.id.allocation).\(task.id.task)" }
    entries[task.id] = Entry(processes: processes, mark: mark, weight: ControlGroup.weight(forMHz: task.cpu))
  }

  /// Call it every few seconds.
  func update() {
    guard !entries.isEmpty, !isUpdating else { return }
    isUpdating = true
    loop.submitWork(in: .disk) { [entries] in
      Self.apply(entries)
    } completion: { [self] applied in
      isUpdating = false
      for (id, entry) in applied where entries[id]?.mark == entry.mark { entries[id] = entry }
    }
  }

  private static func apply(_ given: [TaskID: Entry]) -> [TaskID: Entry] {
    var entries = given
    let new = Array(entries.filter { $0.value.file == nil })
    for ((id, entry), usage) in zip(new, new.isEmpty ? [] : TaskUsage.measure(new.map { ("", $1.processes) }))
    where !usage.processes.isEmpty {
      // A container may have cgroups below its own, and only its own competes with other tasks.
      let parts = usage.processes.lazy.compactMap { MemoryRanks.cgroup(of: $0.id, mark: entry.mark) }.first?
        .split(separator: "/")
      let own = parts?.firstIndex { $0.contains(entry.mark) && !$0.contains("conmon-") }.flatMap { parts?[...$0] }
      entries[id]?.file = own.map { "/" + $0.joined(separator: "/") + "/cpu.weight" } ?? ""
    }
    // The file is missing where the kernel lacks the controller.
    for entry in entries.values {
      guard let file = entry.file, let current = FileBytes.read(file), current != "\(entry.weight)\n" else { continue }
      ControlGroup.set(file, "\(entry.weight)")
    }
    return entries
  }
}
