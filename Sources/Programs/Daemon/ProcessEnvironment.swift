import Glibc
import Workload

/// The environment variables this agent reads.
package enum ProcessEnvironment {
  /// Only the variables of systemd's notification and watchdog protocol.
  package static var systemdVariables: [String: String] {
    var result: [String: String] = [:]
    for name in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"] {
      if let value = unsafe getenv(name) { result[name] = unsafe String(cString: value) }
    }
    return result
  }

  /// The agent's whole environment, which tasks inherit if they share the agent's file system.
  package static var all: NameMap<String> {
    var list: [(name: String, value: String)] = []
    var next = unsafe environ
    while let entry = unsafe next.pointee {
      let parts = unsafe String(cString: entry).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      if parts.count == 2 { list.append((String(parts[0]), String(parts[1]))) }
      unsafe next += 1
    }
    return NameMap(list)
  }
}

/// Replaces this process by the same program; returns only when that fails.
package func replaceProcess(arguments: [String]) -> StartFailure {
  let argv = unsafe arguments.map { unsafe strdup($0) } + [nil]
  // Execute the resolved path rather than `/proc/self/exe`, so that `ps` still shows the program's name.
  var path = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
  if unsafe readlink("/proc/self/exe", &path, Int(PATH_MAX)) > 0 { unsafe execv(path, argv) }
  return StartFailure(sentence: "cannot start the agent: \(unsafe String(cString: strerror(errno)))")
}
