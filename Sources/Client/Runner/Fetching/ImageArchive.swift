import Base
import Client
import Descriptors
import Glibc
import Reactor

/// Copies a job's image archive for the container engine. It blocks, and runs in `nomadd task-fetcher`.
///
/// The engine never gets the job's own bytes. The archive is unpacked where no task can reach, held to the rules for
/// artifacts, and packed anew. The layers in it are copied as they are.
struct ImageArchive {
  /// The fetcher's exit code if the archive cannot be opened, which a restart of the task would not mend.
  static let unreadableExitCode: Int32 = 2

  private let request: FetchRequest
  private let directory: TaskDirectory
  private let file: OpenedFile

  /// Opens the request's source, which is relative to the task's directory, or a file of the host.
  init(_ request: FetchRequest) throws(TaskFailure) {
    self.request = request
    directory = TaskDirectory(request.allocations, request.task)
    let path = request.artifact.source
    let full = path.isAbsolutePath ? path : "\(directory.task)/\(path)"
    do throws(TaskFailure) {
      file = try Self.open(full, mayLeave: path.isAbsolutePath, directory, allocations: request.allocations)
    } catch {
      throw TaskFailure(.driver, "unable to open image archive: open \(full): \(error.text)")
    }
  }

  /// Writes the copy to standard output.
  func repack() throws(TaskFailure) {
    let stage = "\(directory.allocation).image"
    defer { HostSystem.removeTree(stage) }
    try Fetcher.enter(stage)
    defer { withExtendedLifetime(file) {} }
    let limits = request.limits
    try Fetcher.unpack("/proc/\(getpid())/fd/\(file.descriptor)", ["--no-same-permissions", "--no-same-owner"])
      .run(watching: Fetcher.tree, bytesMax: limits.unpackedBytesMax, filesMax: limits.unpackedFilesMax)
    try FileTree.inspect(Fetcher.tree, owner: nil)
    // The engine may give this mode to its own temporary directory.
    guard unsafe chmod(Fetcher.tree, 0o700) == 0, let tree = OpenedFile(Fetcher.tree, in: AT_FDCWD) else {
      throw TaskDirectory.failure("read the unpacked archive")
    }
    var archive = DiskArchive(keepsOwners: false) { Descriptor.writeAll($0, to: STDOUT_FILENO) }
    try archive.write(directory: tree)
  }

  /// Opens an archive. With `mayLeave` it may be outside the allocation, but never in another allocation.
  private static func open(_ path: String, mayLeave: Bool, _ directory: TaskDirectory, allocations: String)
    throws(TaskFailure) -> OpenedFile
  {
    let found: OpenedFile
    do throws(AllocationTree.Failure) {
      if let inside = AllocationPath(host: path, allocation: directory.allocation) {
        found = try directory.tree.resolve(inside, links: .confined)
      } else {
        guard mayLeave, let allocationsRoot = OpenedFile(onHost: allocations)?.resolvedPath else { throw .escapes }
        guard let file = OpenedFile(onHost: path) else { throw .system(errno) }
        guard let place = file.resolvedPath, place.path(below: allocationsRoot) == nil else { throw .escapes }
        found = file
      }
    } catch {
      throw TaskFailure(.driver, error.reason.lowercased())
    }
    guard let file = found.readable() else { throw TaskFailure(.driver, "not a regular file that the agent may read") }
    return file
  }
}
