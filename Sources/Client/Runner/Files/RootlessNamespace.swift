import Base
import Glibc
import Workload

/// The user namespace of a rootless engine. The files of its containers' users belong to subordinate users of the host,
/// and an agent without root has power over them only in there.
enum RootlessNamespace {
  /// For each engine, the words that run a command in the namespace. Root needs none.
  static var tools: [[String]] { getuid() == 0 ? [] : [["podman", "unshare"], ["rootlesskit"]] }

  /// The agent's program for such a command, where `/proc/self/exe` would be the tool.
  static var agentProgram: String {
    let path = OpenedFile(onHost: "/proc/self/exe")?.resolvedPath ?? ""
    // The kernel adds this once an upgrade has replaced the file.
    let mark = " (deleted)"
    return path.hasSuffix(mark) ? String(path.dropLast(mark.count)) : path
  }

  /// The agent's variables with which the tools find their programs, settings and state.
  static var environment: NameMap<String> {
    let names = [
      "PATH", "HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "CONTAINERS_CONF",
      "CONTAINERS_STORAGE_CONF", "STORAGE_DRIVER",
    ]
    var variables: NameMap<String> = [:]
    for name in names { variables[name] = unsafe getenv(name).map { unsafe String(cString: $0) } }
    return variables
  }
}
