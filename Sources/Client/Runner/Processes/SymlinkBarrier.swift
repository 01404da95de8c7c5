import Base
import Client
import Glibc
import HTTP
import Reactor

/// Keeps the runtime from following links while it builds the root of an `exec` task.
///
/// Until all mounts are made, the task's directory and its volumes are mounted with `nosymfollow`. The runtime can
/// still read a link and resolve it within the root, which is intended. A hook lifts the barrier before the task's
/// program is looked for.
///
/// Linux before 5.14 cannot do that. There the task starts without a barrier.
enum SymlinkBarrier {
  /// The flag that selects the hook. It comes after `HostBindMounts.subcommand` and before the task's root.
  static let liftFlag = "--follow-links"

  /// The hook's variable with `ExecMounts.offeredRuntimePaths`. It is no argument, because the hook may be the program
  /// from before an upgrade.
  private static let offeredVariable = "NOMADD_OFFERED"
  /// The hook's variable with `ExecMounts.groupFile`.
  private static let groupFileVariable = "NOMADD_GROUP_FILE"

  /// The hooks of the runtime's specification.
  static func hooks(for mounts: ExecMounts) -> JSONValue {
    let words = ["nomadd", HostBindMounts.subcommand, liftFlag, mounts.root]
    var variables = ["\(offeredVariable)=\(mounts.offeredRuntimePaths.joined(separator: ","))"]
    if let file = mounts.groupFile { variables.append("\(groupFileVariable)=\(file)") }
    let hook: JSONValue = [
      "args": .array(words.map { .string($0) }),
      "env": .array(variables.map { .string($0) }),
      "path": .string(program(in: mounts.views.directory)),
    ]
    return ["createRuntime": [hook]]
  }

  private static func program(in directory: String) -> String { "\(directory)/program" }

  /// Raises the barrier on `paths` and on the `HostBindMounts` in `directory`, and provides the hook's program. Call it
  /// in a mount namespace of the runtime's own.
  static func raise(on paths: [String], views directory: String) throws(TaskFailure) {
    // The agent's file may have been replaced by an upgrade, but the supervisor still runs the same program.
    let parent = "/proc/\(getppid())/exe"
    guard let own = OpenedFile(onHost: "/proc/self/exe")?.resolvedPath,
      unsafe symlink(OpenedFile(onHost: parent)?.resolvedPath == own ? parent : own, program(in: directory)) == 0
    else { throw TaskDirectory.failure("provide the hook of the runtime") }
    // Only the top of a mount can be changed.
    for path in paths where unsafe mount(path, path, nil, UInt(MS_BIND | MS_REC), nil) != 0 {
      throw TaskDirectory.failure("mount \(path)")
    }
    let views = FileTree.numbers(in: directory, after: "").map { "\(directory)/\($0)" }
    for path in paths + views where !set(path, followsLinks: false) {
      throw TaskDirectory.failure("keep the runtime from following links in \(path)")
    }
  }

  /// The hook. The runtime writes the container's state to its standard input.
  static func lift(from root: String) throws(TaskFailure) {
    var state: [UInt8] = []
    while let line = readLine() { state += line.utf8 }
    guard let process = EndpointRequest.json(state)?["pid"]?.integer else {
      throw TaskFailure(.setup, "the runtime did not report the task's PID")
    }
    guard let table = FileBytes.read("/proc/\(process)/mounts", maximum: 64 << 20),
      let resolvedRoot = OpenedFile(onHost: root)?.resolvedPath, HostSystem.enterMounts(of: Int32(clamping: process))
    else { throw TaskDirectory.failure("inspect the task's mounts") }
    let offered = unsafe getenv(offeredVariable).map { unsafe String(cString: $0) } ?? ""
    guard RuntimePaths.areIntact(in: MountPoint.parse(table), root: resolvedRoot, offered: offered.optionList),
      OpenedFile("\(root)/dev/null", in: AT_FDCWD)?.kind == S_IFCHR
    else { throw TaskFailure(.setup, "a link has led a mount to a path that the runtime relies on") }
    let groupFile = unsafe getenv(groupFileVariable).map { unsafe String(cString: $0) } ?? ""
    if !groupFile.isEmpty { try GroupFile.require(groupFile, in: root) }
    guard set(root, followsLinks: true) else { throw TaskDirectory.failure("let the task follow links") }
  }

  private static func set(_ path: String, followsLinks: Bool) -> Bool {
    HostSystem.setMounts(at: path, followLinks: followsLinks) || errno == ENOSYS
  }
}
