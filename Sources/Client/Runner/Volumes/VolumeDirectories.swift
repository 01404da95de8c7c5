import Base
import Client
import Glibc
import Reactor
import Workload

/// The directories of one volume below `host_volumes_dir`. Nothing here deletes a copy that tasks have used.
struct VolumeDirectories: Sendable {
  let parent: String
  /// A UUID.
  let id: String

  static func work(in parent: String) -> String { parent + "/.work" }

  var home: String { "\(parent)/\(id)" }
  /// Only the agent can enter it.
  var scratch: String { "\(Self.work(in: parent))/\(id)" }
  /// The copy that is being made. Snapshots have this name as their top, which keeps the volume's own owner and mode.
  var copy: String { scratch + "/data" }
  /// Holds the ID of the operation whose copy is complete and on the disk.
  var receipt: String { scratch + "/complete" }

  /// Makes the operation's copy the volume's directory.
  func adopt(operation: String) throws -> VolumeProgress {
    guard FileBytes.read(receipt) == operation, FileTree.isDirectory(copy) else {
      throw VolumeFailure("the new copy is no longer there; try again")
    }
    var progress = try retire()
    guard unsafe rename(copy, home) == 0 else {
      defer { unsafe rename(progress.formerPath, home) }
      throw VolumeFailure(cannot: "rename \(copy)")
    }
    let directory = unsafe open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    defer { close(directory) }
    guard fsync(directory) == 0 else { throw VolumeFailure(cannot: "write \(parent)") }
    HostSystem.removeTree(scratch)
    progress.path = home
    return progress
  }

  /// Gives the volume's directory, if there is one, a name under which nothing uses it.
  func retire() throws -> VolumeProgress {
    var progress = VolumeProgress()
    progress.result = VolumeSnapshot()
    guard FileTree.status(home) != nil else { return progress }
    let last = FileTree.numbers(in: parent, after: id + ".former-").last ?? 0
    progress.formerPath = "\(home).former-\(last + 1)"
    guard unsafe rename(home, progress.formerPath) == 0 else { throw VolumeFailure(cannot: "rename \(home)") }
    return progress
  }
}
