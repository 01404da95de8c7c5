import CSystem
import Glibc

/// Network namespaces that live as files, so that they outlast the agent.
public enum NetworkNamespace {
  /// Keeps the namespace that `source` refers to, or a new one if that is empty.
  public static func keep(_ source: String, at path: String) throws(LoopError) {
    let code = unsafe csystem_network_keep(source, path)
    guard code == 0 else { throw LoopError(code, "cannot make the network namespace \(path)") }
  }

  public static func release(_ path: String) { unsafe csystem_network_release(path) }

  public static func exists(_ path: String) -> Bool { unsafe csystem_is_namespace(path) != 0 }

  /// With a path after it, at the end of a supervisor's command: the task runs in that namespace.
  public static let supervisorOption = "--network"

  /// False if the task must not start; the agent has then been told why.
  static func enter(asIn arguments: [String]) -> Bool {
    guard arguments.dropLast().last == supervisorOption, let path = arguments.last else { return true }
    let code = unsafe csystem_network_enter(path)
    guard code != 0 else { return true }
    let line = "failed cannot enter \(path): \(systemErrorText(code))\n"
    _ = unsafe write(3, line, line.utf8.count)
    return false
  }
}
