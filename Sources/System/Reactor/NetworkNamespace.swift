import CLibUV
import CSystem
import Glibc

/// Network namespaces that are bind-mounted on files, so that they outlast the agent.
public enum NetworkNamespace {
  /// Mounts at `path` the namespace that `source` refers to, or a new one if `source` is empty.
  public static func persist(_ source: String, at path: String) throws(LoopError) {
    let code = unsafe csystem_network_keep(source, path)
    guard code == 0 else { throw LoopError(code, "cannot create the network namespace \(path)") }
  }

  /// Moves the calling thread into the namespace at the path, for good. It is meant for a helper process.
  public static func enter(_ path: String) throws(LoopError) {
    let code = unsafe csystem_network_enter(path)
    guard code == 0 else { throw LoopError(code, "cannot enter the network namespace \(path)") }
  }

  /// Unmounts the namespace and deletes its file. Errors are ignored.
  public static func release(_ path: String) { unsafe csystem_network_release(path) }

  /// The first 64 KiB of a file of `/proc/net`, such as `route`, in the namespace at the path. Throws if the namespace
  /// cannot be entered.
  public static func table(_ name: String, in path: String) throws(LoopError) -> String {
    var bytes = [UInt8](repeating: 0, count: 64 << 10)
    let count = unsafe csystem_network_read(path, "/proc/thread-self/net/\(name)", &bytes, 64 << 10)
    guard count >= 0 else { throw LoopError(Int32(count), "cannot read \(name) in the network namespace \(path)") }
    return String(decoding: bytes.prefix(count), as: UTF8.self)
  }

  /// A non-blocking TCP socket in the namespace at the path, which the caller closes. Nil if the namespace cannot be
  /// entered, as without root.
  public static func socket(family: Int32, in path: String) -> Int32? {
    let handle = unsafe csystem_network_socket(path, family, Int32(SOCK_STREAM.rawValue), 0)
    return handle < 0 ? nil : handle
  }

  /// Like `socket(family:in:)`, for raw ICMP over IPv4.
  public static func icmpSocket(in path: String) -> Int32? {
    let handle = unsafe csystem_network_socket(path, AF_INET, Int32(SOCK_RAW.rawValue), Int32(IPPROTO_ICMP))
    return handle < 0 ? nil : handle
  }

  /// Whether a namespace is mounted at the path; a plain file there does not count.
  public static func exists(_ path: String) -> Bool { unsafe csystem_is_namespace(path) != 0 }
}
