import Client
import Glibc
import Workload

/// The `config` block of an `exec` task.
struct ExecConfig {
  var command = ""
  var arguments: [String] = []
  var workDirectory = ""
  /// For `pid` and `ipc`: true if the task asks for the host's namespace, false for its own, and absent if unspecified.
  private var usesHostNamespace: [String: Bool] = [:]
  private var added: [String] = []
  private var dropped: [String] = []

  init(_ config: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in config {
      switch name {
      case "command": command = try value.text(name)
      case "args": arguments = try value.texts(name)
      case "work_dir": workDirectory = try value.text(name)
      case "cap_add": added = try value.texts(name)
      case "cap_drop": dropped = try value.texts(name)
      case "pid_mode": usesHostNamespace["pid"] = try Self.usesHostNamespace(name, value)
      case "ipc_mode": usesHostNamespace["ipc"] = try Self.usesHostNamespace(name, value)
      default: throw DriverValue.unknown(name)
      }
    }
    guard !command.isEmpty else {
      throw DriverValue.missing("command")
    }
    guard max(command.utf8.count, workDirectory.utf8.count) <= Int(PATH_MAX) else {
      throw TaskFailure(.driver, "command and work_dir are paths of at most \(PATH_MAX) bytes; put a script into args")
    }
    guard workDirectory.isEmpty || workDirectory.isAbsolutePath else {
      throw TaskFailure(
        .driver,
        "failed driver config validation: work_dir must be absolute but got relative path \"\(workDirectory)\"")
    }
  }

  private static func usesHostNamespace(_ name: String, _ value: DriverValue) throws(TaskFailure) -> Bool? {
    let mode = try value.text(name)
    guard ["", "host", "private"].contains(mode) else {
      throw TaskFailure(
        .driver, "failed driver config validation: \(name) must be \"private\" or \"host\", got \"\(mode)\"")
    }
    return mode.isEmpty ? nil : mode == "host"
  }

  /// The kinds of namespace that the task has for itself.
  func namespaces(within restrictions: TaskRestrictions) throws(TaskFailure) -> [String] {
    var own = ["mount"]
    for kind in ["pid", "ipc"] {
      if !(usesHostNamespace[kind] ?? restrictions.execDefaultNamespaces.contains(kind)) {
        own.append(kind)
      } else if !restrictions.execAllowedNamespaces.contains(kind) {
        throw .notAllowedByOperator("the host's namespace is not allowed", key: "\(kind)_mode", driver: "exec")
      }
    }
    return own
  }

  /// The task's effective capabilities and its bounding set, named without `cap_`.
  ///
  /// Root gets all default capabilities that are allowed. Any other user gets only `net_bind_service` and the task's
  /// `cap_add`, because most default capabilities grant access to root's files or a way to become root.
  func capabilities(isRoot: Bool, within restrictions: TaskRestrictions) throws(TaskFailure) -> (
    held: [String], bounding: [String]
  ) {
    let added = added.map(DockerSettings.plainName)
    let dropped = dropped.map(DockerSettings.plainName)
    for (key, names) in [("cap_add", added), ("cap_drop", dropped)] {
      guard let unknown = names.first(where: { $0 != "all" && !DockerSettings.capabilities.contains($0) }) else {
        continue
      }
      throw TaskFailure(
        .driver,
        "failed driver config validation: \(key) configured with capabilities not supported by system: \(unknown)")
    }
    let defaults = DockerSettings.engineCapabilities.filter { $0 != "net_raw" }
    let harmless = ["net_bind_service"]
    let allowed = restrictions.execCapabilities ?? (isRoot ? defaults : harmless)
    let wanted = added.contains("all") ? DockerSettings.capabilities : added
    let refused = wanted.filter { !allowed.contains($0) }.sorted()
    guard refused.isEmpty else {
      throw .notAllowedByOperator(
        "driver does not allow the following capabilities: \(refused.joined(separator: ", "))", key: "cap_add",
        driver: "exec")
    }
    let kept = defaults.filter { allowed.contains($0) && !dropped.contains($0) && !dropped.contains("all") }
    let held = kept.filter { isRoot || harmless.contains($0) }
    return (Set(held + wanted).sorted(), Set(kept + wanted).sorted())
  }

  /// Finds the command, and returns its path as the task sees it. The search covers `/local`, the root and, for a bare
  /// name, the standard directories and then `path`, which is the task's `PATH`.
  func program(in directory: TaskDirectory, _ tree: TaskTree, path: String? = nil) throws(TaskFailure) -> String {
    let isPath = command.unicodeScalars.contains("/")
    let searched = ["/usr/local/bin", "/usr/bin", "/bin"] + (path ?? "").fields(separatedBy: ":").prefix(64)
    let parents = ["/local", "/"] + (isPath ? [] : searched.filter(\.isAbsolutePath))
    for parent in parents {
      // A `..` stays in the path, since it may follow a link. Neither the tree nor the kernel lets it leave the root.
      let candidate = "/" + "\(parent)/\(command)".pathParts.joined(separator: "/")
      guard let place = tree.resolve(candidate), place.file?.kind == S_IFREG else { continue }
      // This opens the path in the task's own directory, so it changes nothing that is mounted there.
      directory.makeExecutable(place.path)
      return candidate
    }
    throw TaskFailure(
      .driver,
      "failed to launch command with executor: rpc error: code = Unknown desc = file \(command) not found under path"
        + (isPath ? " \(directory.task)" : ""))
  }
}
