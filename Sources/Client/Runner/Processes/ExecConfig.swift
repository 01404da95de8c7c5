import Client
import Glibc
import Workload

/// The `config` block of an `exec` task.
struct ExecConfig {
  var command = ""
  var arguments: [String] = []
  var workDirectory = ""
  var sharesProcesses = false
  var sharesMemory = false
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
      case "pid_mode": sharesProcesses = try Self.isShared(name, value)
      case "ipc_mode": sharesMemory = try Self.isShared(name, value)
      default: throw DriverValue.unknown(name)
      }
    }
    guard !command.isEmpty else {
      throw TaskFailure.config(
        "Missing required argument: The argument \"command\" is required, but no definition was found.")
    }
    guard workDirectory.isEmpty || workDirectory.isAbsolutePath else {
      throw TaskFailure(
        .driver,
        "failed driver config validation: work_dir must be absolute but got relative path \"\(workDirectory)\"")
    }
  }

  private static func isShared(_ name: String, _ value: DriverValue) throws(TaskFailure) -> Bool {
    let mode = try value.text(name)
    guard ["", "host", "private"].contains(mode) else {
      throw TaskFailure(
        .driver, "failed driver config validation: \(name) must be \"private\" or \"host\", got \"\(mode)\"")
    }
    return mode == "host"
  }

  /// What the task may do beyond its user's rights.
  func capabilities() throws(TaskFailure) -> [String] {
    let plain = { (name: String) in
      let name = name.lowercased()
      return name.hasPrefix("cap_") ? String(name.dropFirst(4)) : name
    }
    let allowed = DockerSettings.engineCapabilities.filter { $0 != "net_raw" }
    if let unknown = added.map(plain).first(where: { $0 != "all" && !DockerSettings.capabilities.contains($0) }) {
      throw TaskFailure(
        .driver,
        "failed driver config validation: cap_add configured with capabilities not supported by system: \(unknown)")
    }
    let refused = added.map(plain).filter { !allowed.contains($0) }.sorted()
    guard refused.isEmpty else {
      throw TaskFailure(
        .driver, "driver does not allow the following capabilities: \(refused.joined(separator: ", "))")
    }
    let dropped = Set(dropped.map(plain))
    let kept = allowed.filter { !dropped.contains($0) && !dropped.contains("all") }
    return Set(kept + added.map(plain)).sorted().map { "CAP_" + $0.uppercased() }
  }

  /// The path inside the container: in the task's directory, or else in a host directory.
  func program(in directory: TaskDirectory, onHost: (String) -> String? = { $0 }) throws(TaskFailure) -> String {
    let isPath = command.unicodeScalars.contains("/")
    let own = try directory.path("")
    let isPlain = !command.pathParts.contains("..")
    for path in ["/local/\(command)", "/\(command)"].map(\.canonicalPath) where isPlain {
      let place = try directory.path(path)
      do throws(AllocationTree.Failure) {
        let file = try directory.tree.resolve(place, links: .followed)
        guard file.kind == S_IFREG else { continue }
        if file.path.isWithin(own) { directory.makeExecutable("../\(file.path)") }
      } catch {
        // The runtime resolves such a link inside the task's root.
        guard error == .escapes else { continue }
      }
      return path
    }
    let places = isPath ? [command] : ["/usr/local/bin", "/usr/bin", "/bin"].map { "\($0)/\(command)" }
    for path in places.map(\.canonicalPath) where isPlain && path.isAbsolutePath {
      if onHost(path).flatMap({ FoundFile(onHost: $0) })?.kind == S_IFREG { return path }
    }
    throw TaskFailure(
      .driver,
      "failed to launch command with executor: rpc error: code = Unknown desc = file \(command) not found under path"
        + (isPath ? " \(directory.task)" : ""))
  }
}
