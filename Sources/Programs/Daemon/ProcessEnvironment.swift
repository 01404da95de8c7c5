import Glibc
import Workload

/// The environment variables this agent reads.
enum ProcessEnvironment {
  static var current: [String: String] {
    var result: [String: String] = [:]
    for name in ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"] {
      if let value = unsafe getenv(name) { result[name] = unsafe String(cString: value) }
    }
    return result
  }

  /// Everything that the agent was started with, for tasks that share its file system.
  static var all: NameMap<String> {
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
