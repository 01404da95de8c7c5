import Client
import Glibc
import Reactor

extension TaskDirectory {
  /// Recreates `secrets/api.sock`, open to all users, and returns the listening descriptor.
  func listenForAPI() throws(TaskFailure) -> Int32 { try listen(at: "secrets/" + TaskSpecification.apiSocket) }

  /// Recreates a socket that is open to all users, at a path relative to the task's directory.
  ///
  /// The directory is the task's, so no link in it is followed. Going through `/proc` also keeps the name within the
  /// 108 bytes of a socket's address.
  func listen(at path: String) throws(TaskFailure) -> Int32 {
    if (try? open("secrets"))?.kind != S_IFDIR { try build([]) }
    let operation = "create \(task)/\(path)"
    var listener: Int32 = -1
    try withParent(of: path) { directory, name throws(TaskFailure) in
      unsafe unlinkat(directory, name, 0)
      guard let descriptor = HostSystem.listen(atPath: "/proc/self/fd/\(directory)/\(name)") else {
        throw Self.failure(operation)
      }
      // A second hard link would mean that the task has swapped in somebody else's socket.
      guard let made = OpenedFile(name, in: directory), made.kind == S_IFSOCK, made.status?.st_nlink == 1,
        made.withDescriptorPath({ unsafe chmod($0, 0o666) }) == 0
      else {
        defer { close(descriptor) }
        throw Self.failure(operation)
      }
      listener = descriptor
    }
    return listener
  }
}
