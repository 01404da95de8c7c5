import Client
import Glibc
import Reactor

extension TaskDirectory {
  /// Recreates `secrets/api.sock`, open to all users, and returns the listening descriptor.
  ///
  /// The directory is the task's, so no link in it is followed. Going through `/proc` also keeps the name within the
  /// 108 bytes of a socket's address.
  func listenForAPI() throws(TaskFailure) -> Int32 {
    if (try? open("secrets"))?.kind != S_IFDIR { try build([]) }
    let secrets = try open("secrets")
    let name = TaskSpecification.apiSocket
    let operation = "create \(task)/secrets/\(name)"
    unsafe unlinkat(secrets.descriptor, name, 0)
    guard let descriptor = secrets.withDescriptorPath({ HostSystem.listen(atPath: "\($0)/\(name)") }) else {
      throw Self.failure(operation)
    }
    // A second hard link would mean that the task has swapped in somebody else's socket.
    guard let made = OpenedFile(name, in: secrets.descriptor), made.kind == S_IFSOCK, made.status?.st_nlink == 1,
      made.withDescriptorPath({ unsafe chmod($0, 0o666) }) == 0
    else {
      defer { close(descriptor) }
      throw Self.failure(operation)
    }
    return descriptor
  }
}
