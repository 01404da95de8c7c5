import Client
import Glibc
import Workload

/// Allocation state saved for the next run of the agent: one small file each.
///
/// Replaced atomically, but not synced: when the machine goes down, its tasks are gone too, and the loop should not
/// wait for the disk on every task event.
public struct AllocationRecords {
  private let directory: String

  public init(_ directory: String) throws(TaskFailure) {
    self.directory = directory
    if unsafe mkdir(directory, 0o700) != 0, errno != EEXIST { throw TaskDirectory.failure("create \(directory)") }
  }

  /// Sorted by ID.
  public func load() -> [[UInt8]] {
    LogFile.names(in: directory).sorted().compactMap { name in
      AllocationID(name) == nil ? nil : FileBytes.readAll("\(directory)/\(name)")
    }
  }

  /// Nil removes the record.
  public func store(_ id: AllocationID, _ record: [UInt8]?) throws(TaskFailure) {
    let path = "\(directory)/\(id)"
    guard let record else {
      unsafe unlink(path)
      return
    }
    let temporary = path + ".new"
    let descriptor = unsafe open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw TaskDirectory.failure("write \(temporary)") }
    let isWritten = FileBytes.write(record, to: descriptor)
    close(descriptor)
    guard isWritten, unsafe rename(temporary, path) == 0 else { throw TaskDirectory.failure("write \(path)") }
  }
}
