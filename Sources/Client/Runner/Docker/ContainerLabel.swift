import Base
import Client
import Reactor

/// Gives the agent's own folders the SELinux label with which containers may use them. A new file inherits its
/// folder's. The engines' option `z` would not do: `Mounts` lacks it, and it walks a whole volume at each start.
enum ContainerLabel {
  /// It has no categories, because the tasks of a group share files. Their mounts keep the groups apart.
  private static let context: String = "system_u:object_r:container_file_t:s0"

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
  static func apply(toVolumeOf source: String, in directory: String) throws(TaskFailure) {
    guard !directory.isEmpty, let name = source.canonicalPath.path(below: directory.canonicalPath)?.pathParts.first,
      !ProgramCall(["stat", "--format=%C", source]).output.starts(with: (context + "\n").utf8)
    else { return }
    try apply(to: "\(directory)/\(name)", isRecursive: true)
  }
}
