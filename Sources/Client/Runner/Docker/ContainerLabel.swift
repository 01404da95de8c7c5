import Base
import Client
import Glibc
import Reactor
import Workload

/// Gives the agent's own folders the SELinux label with which containers may use them. A new file inherits its
/// folder's. The engines' option `z` would not do: `Mounts` lacks it, and it walks a whole volume at each start.
enum ContainerLabel {
  /// It has no categories, because the tasks of a group share files. Their mounts keep the groups apart.
  private static let context: String = "system_u:object_r:container_file_t:s0"

  /// Labels a task's volumes, and its `secrets`, which is a file system of its own. A failure is only a warning,
  /// because an engine need not confine its containers.
  static func provide(
    for mounts: [TaskMount], in directory: TaskDirectory, _ settings: RunnerSettings, on loop: Loop,
    warn: (String) -> Void
  ) async {
    guard settings.docker.hasSELinux, getuid() == 0 else { return }
    do {
      try await loop.work(in: .bulk) { [secrets = directory.task + "/secrets", sources = mounts.map(\.source)] in
        try apply(to: secrets, isRecursive: true)
        for source in sources { try apply(toVolumeOf: source, in: settings.volumes) }
      }
    } catch {
      warn((error as? TaskFailure)?.text ?? "\(error)")
    }
  }

  /// Blocks. It follows no link, and labels a folder after its content, so that an interrupted run is repeated.
  static func apply(to path: String, isRecursive: Bool) throws(TaskFailure) {
    let words: [String] = ["chcon", "--no-dereference"] + (isRecursive ? ["--recursive"] : []) + [context, path]
    let call: ProgramCall = ProgramCall(words, within: .hours(1))
    guard !call.isSuccess else { return }
    throw TaskFailure(
      .driver, "SELinux may keep containers from \(path), which has no label: \(call.reason.prefix(300))")
  }

  /// Labels the whole volume in `directory` that has `source`, unless that has the label. Blocks. Paths elsewhere are
  /// the operator's, and other programs may depend on their labels.
  private static func apply(toVolumeOf source: String, in directory: String) throws(TaskFailure) {
    guard !directory.isEmpty, let name = source.canonicalPath.path(below: directory.canonicalPath)?.pathParts.first,
      !ProgramCall(["stat", "--format=%C", source]).output.starts(with: (context + "\n").utf8)
    else { return }
    try apply(to: "\(directory)/\(name)", isRecursive: true)
  }
}
