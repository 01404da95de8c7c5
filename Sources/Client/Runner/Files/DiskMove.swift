import Base
import Client
import Descriptors
import Glibc
import Reactor
import Workload

/// Moves an ephemeral disk to another allocation on this node. It follows no link, and repeating it does no harm.
public enum DiskMove {
  private static let subcommand = "task-disk-mover"

  /// `nomadd task-disk-mover FROM TO TASK...`, with the directories of both allocations. Reports a failure on standard
  /// error, and returns the exit code.
  public static func run(_ arguments: [String]) -> Int32 {
    do throws(TaskFailure) {
      guard arguments.count > 2 else { throw TaskFailure(.setup, "this command is for internal use by the agent") }
      try move(from: AllocationTree(root: arguments[0]), to: AllocationTree(root: arguments[1]), Array(arguments[2...]))
      return 0
    } catch {
      _ = Descriptor.writeAll(Array((error.text + "\n").utf8), to: STDERR_FILENO)
      return 1
    }
  }

  /// Blocks, because the allocation's record, which says that the disk has moved, is written next.
  static func perform(in root: String, from: AllocationID, to: AllocationID, tasks: [String]) throws(TaskFailure) {
    // This matters here only if it hinders the move. Otherwise it comes up again when its task starts.
    var buildFailure: TaskFailure?
    for task in tasks {
      do throws(TaskFailure) { try TaskDirectory(root, TaskID(allocation: to, task: task)).build([]) } catch {
        buildFailure = error
      }
    }
    let (old, new) = (AllocationTree(root, from), AllocationTree(root, to))
    do throws(TaskFailure) { try move(from: old, to: new, tasks) } catch {
      if let buildFailure { throw buildFailure }
      let command = [RootlessNamespace.agentProgram, subcommand, old.root, new.root] + tasks
      for tool in RootlessNamespace.tools where ProgramCall(tool + command, within: .seconds(10)).isSuccess { return }
      throw error
    }
  }

  private static func move(from old: AllocationTree, to new: AllocationTree, _ tasks: [String]) throws(TaskFailure) {
    for (owner, name) in DiskSnapshot.directories(tasks) {
      guard let path = owner.child(name), let directory = try old.diskDirectory(path) else { continue }
      do throws(AllocationTree.Failure) {
        try move(directory, name, from: old.resolve(owner, links: .refused), to: new.resolve(owner, links: .refused))
      } catch {
        throw TaskFailure(.setup, "cannot move \(old.root)/\(path): \(error.reason)")
      }
    }
  }

  private static func move(_ directory: OpenedFile, _ name: String, from old: OpenedFile, to new: OpenedFile)
    throws(AllocationTree.Failure)
  {
    defer { withExtendedLifetime((directory, old, new)) {} }
    guard let mode = directory.status?.st_mode else { throw .system(errno) }
    // A directory can get another parent only if it is writable, because its entry `..` changes.
    let isUnlocked = unsafe mode & S_IWUSR == 0 && chmod(directory.descriptorPath, mode | S_IWUSR) == 0
    let code = unsafe renameat(old.descriptor, name, new.descriptor, name) == 0 ? 0 : errno
    if isUnlocked, unsafe chmod(directory.descriptorPath, mode) != 0 { throw .system(errno) }
    // Only an empty directory is replaced. A full one has the data of an older predecessor, which takes precedence.
    guard [0, ENOTEMPTY, EEXIST].contains(code) else { throw .system(code) }
  }
}

extension AllocationTree {
  /// Opens one of the directories of the ephemeral disk. Nil if it is missing, or if a task has put a link or a file in
  /// its way. Any other failure is thrown, since there may be data behind it.
  func diskDirectory(_ path: AllocationPath) throws(TaskFailure) -> OpenedFile? {
    do throws(Failure) {
      let found = try resolve(path, links: .refused)
      return found.kind == S_IFDIR ? found : nil
    } catch {
      if [.escapes, .system(ENOENT), .system(ENOTDIR), .system(ENAMETOOLONG)].contains(error) { return nil }
      throw TaskFailure(.setup, "cannot open \(root)/\(path): \(error.reason)")
    }
  }
}
