import CSystem
import Glibc

/// Network namespaces that live as files, so that they outlast the agent.
public enum NetworkNamespace {
  /// Keeps the namespace that `source` refers to, or a new one if that is empty.
  public static func keep(_ source: String, at path: String) throws(LoopError) {
    let code = unsafe csystem_network_keep(source, path)
    guard code == 0 else { throw LoopError(code, "cannot create the network namespace \(path)") }
  }

  /// Unmounts the namespace and deletes its file. Errors are ignored.
  public static func release(_ path: String) { unsafe csystem_network_release(path) }

  /// Whether a namespace is mounted at the path; a plain file there does not count.
  public static func exists(_ path: String) -> Bool { unsafe csystem_is_namespace(path) != 0 }
}
