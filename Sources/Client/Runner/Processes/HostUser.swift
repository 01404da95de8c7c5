import Client
import Glibc

/// An account of the host.
struct HostUser {
  let name: String
  let id: UInt32
  let group: UInt32
  let home: String

  /// Nil if the host has no such user.
  init?(named name: String) { unsafe self.init(name.isEmpty ? nil : Self.entry(name)) }

  /// The user that a task of `exec` or `raw_exec` runs as; nil if the host has no such user.
  init?(of task: TaskSpecification) {
    let name = task.user.isEmpty ? DriverCapabilities(of: task.driver).defaultUser : task.user
    unsafe self.init(name.isEmpty ? getpwuid(getuid()) : Self.entry(name))
  }

  /// The C library would end the name at a NUL, whereas the supervisor gets the name without it: two different users.
  private static func entry(_ name: String) -> UnsafeMutablePointer<passwd>? {
    unsafe name.utf8.contains(0) ? nil : getpwnam(name)
  }

  private init?(_ entry: UnsafeMutablePointer<passwd>?) {
    guard let entry = unsafe entry?.pointee else { return nil }
    name = unsafe String(cString: entry.pw_name)
    id = unsafe entry.pw_uid
    group = unsafe entry.pw_gid
    home = unsafe String(cString: entry.pw_dir)
  }

  /// The error for a user that does not exist on the host.
  static func unknown(_ name: String) -> TaskFailure {
    TaskFailure(.driver, "failed host user validation: failed to identify user \"\(name)\": user: unknown user \(name)")
  }

  /// Makes the user the pipe's owner, so that the task can open it by a path such as `/dev/stdout`. A failure is
  /// ignored, because the inherited descriptor still works.
  func takeOwnership(ofPipe descriptor: Int32) { _ = fchown(descriptor, id, gid_t.max) }

  /// The user's groups without the primary one.
  var supplementaryGroups: [UInt32] { groups.filter { $0 != group } }

  /// The user's primary and supplementary groups.
  var groups: [UInt32] {
    var count: Int32 = 64
    var list = [gid_t](repeating: 0, count: Int(count))
    // After a failure, `count` is the required number of entries.
    while unsafe getgrouplist(name, group, &list, &count) < 0, count > list.count {
      list = [gid_t](repeating: 0, count: Int(count))
    }
    return Array(list.prefix(Int(count)))
  }
}
