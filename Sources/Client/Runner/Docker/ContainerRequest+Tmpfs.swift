import Base
import Client
import HTTP
import Workload

/// A tmpfs of a container. It starts empty on every engine.
struct TmpfsMount {
  var target: String
  var isReadOnly = false
  /// 0: the kernel's default.
  var bytes: Int64 = 0
  var mode: Int64 = 0o1777
  /// Docker's default is `noexec`, and Podman's is not.
  var allowsExec = true

  /// The options for the file system itself.
  var options: String { "mode=\(String(mode, radix: 8))" + (bytes == 0 ? "" : ",size=\(bytes)") }
}

extension ContainerRequest {
  /// The tmpfs mounts that the job names, and those that Podman 4.3.1 and 5.8.2 would add to a read-only root.
  var tmpfsMounts: [TmpfsMount] {
    let named = config.mounts.filter { $0.type == "tmpfs" }.map {
      // Podman compares targets as strings, and would add its own `/tmp` to a `/tmp/`.
      TmpfsMount(
        target: $0.target.isAbsolutePath ? $0.target.canonicalPath : $0.target, isReadOnly: $0.isReadOnly,
        bytes: $0.tmpfsSize,
        mode: $0.tmpfsMode == 0 ? 0o1777 : $0.tmpfsMode, allowsExec: isPodman)
    }
    guard isPodman, config.flags.contains("readonly_rootfs") else { return named }
    return named + ["/run", "/tmp", "/var/tmp"].filter { !hasOwnMount(at: $0) }.map { TmpfsMount(target: $0) }
  }

  /// The `Tmpfs` of the request; empty for Docker, which gets tmpfs mounts in `Mounts`.
  ///
  /// Every tmpfs must start empty. Podman needs `notmpcopyup` for that, which only this field accepts.
  func podmanTmpfs() throws(TaskFailure) -> NameMap<String> {
    var result = NameMap<String>()
    for mount in tmpfsMounts {
      // The fields of `Tmpfs` and of `Binds` have colons between them.
      guard !mount.target.utf8.contains(UInt8(ascii: ":")) else {
        throw TaskFailure(.driver, "cannot mount a tmpfs at \(mount.target.quoted), which has a colon; rename it")
      }
      if isPodman { result[mount.target] = "\(mount.isReadOnly ? "ro" : "rw"),notmpcopyup,\(mount.options)" }
    }
    return result
  }
}
