import Client
import Glibc
import Workload

/// The `config` block of a `raw_exec` task.
struct RawExecConfig {
  var command = ""
  var arguments: [String] = []
  var workDirectory = ""
  /// The glob patterns of `denied_envvars`.
  var deniedVariables: [String] = []
  var outOfMemoryScore = 0

  /// The directories of `PATH` are searched on the event loop.
  private static let searchedMax = 1024

  init(_ config: NameMap<DriverValue>) throws(TaskFailure) {
    for (name, value) in config {
      switch name {
      case "command": command = try value.text(name)
      case "args": arguments = try value.texts(name)
      case "work_dir": workDirectory = try value.text(name)
      case "denied_envvars": deniedVariables = try value.texts(name)
      case "oom_score_adj":
        let score = Int(clamping: try value.integer(name))
        guard (0...1000).contains(score) else {
          throw TaskFailure(.driver, "oom_score_adj must be a number from 0 to 1000")
        }
        outOfMemoryScore = score
      default: throw DriverValue.unknown(name)
      }
    }
    guard !command.isEmpty else {
      throw DriverValue.missing("command")
    }
    guard workDirectory.isEmpty || workDirectory.isAbsolutePath else {
      throw TaskFailure(.driver, "work_dir must be an absolute path, but is \"\(workDirectory)\"")
    }
  }

  /// The first match: in the task's directory, as an absolute path, or in `PATH`.
  func program(in directory: TaskDirectory, path: String?) throws(TaskFailure) -> String {
    var candidates = ["\(directory.task)/local/\(command)", "\(directory.task)/\(command)"]
    if command.isAbsolutePath { candidates.append(command) }
    if !command.unicodeScalars.contains("/"), command.utf8.count <= Int(PATH_MAX) {
      // The agent's `PATH` takes precedence over the task's.
      let own = unsafe getenv("PATH").map { unsafe String(cString: $0) }
      let paths = [own ?? "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", path ?? ""]
      candidates += paths.joined(separator: ":").split(separator: ":").prefix(Self.searchedMax).map {
        "\($0)/\(command)"
      }
    }
    for place in candidates {
      var status = stat()
      guard unsafe stat(place, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { continue }
      if let own = AllocationPath(host: place, allocation: directory.allocation),
        let file = try? directory.tree.resolve(own, links: .followed)
      {
        directory.makeExecutable("../\(file.path)")
      }
      return place
    }
    throw TaskFailure(.driver, "binary \"\(command)\" could not be found")
  }
}
