import Base
import CSystem
import Glibc

/// Looks up SRV records with the C library's resolver. Blocks, so use it on the thread pool.
public enum ServiceLookup {
  /// The host name and port of one SRV record.
  public struct Target: Hashable, Sendable {
    /// A name that has yet to be resolved.
    public var host: String
    public var port: UInt16
  }

  /// Why a lookup failed, in words.
  public struct Failure: Error, Hashable, Sendable {
    /// The cause, for the log or the operator.
    public var text: String
  }

  static let targetsMax = 64

  /// Targets in the order of the response. `query` is the full name: `_nomad._tcp.example.com`.
  public static func addresses(of query: String) -> Result<[Target], Failure> {
    var names = [CChar](repeating: 0, count: Int(CSYSTEM_SRV_NAME_BYTES) * targetsMax)
    var ports = [UInt16](repeating: 0, count: targetsMax)
    let count = unsafe names.withUnsafeMutableBufferPointer { names in
      unsafe ports.withUnsafeMutableBufferPointer { ports in
        unsafe csystem_lookup_srv(query, names.baseAddress, ports.baseAddress, Int32(targetsMax))
      }
    }
    guard count >= 0 else { return .failure(Failure(text: "the name server did not answer")) }
    var targets: [Target] = []
    for index in 0..<Int(count) {
      let start = index * Int(CSYSTEM_SRV_NAME_BYTES)
      let name = names[start..<(start + Int(CSYSTEM_SRV_NAME_BYTES))].prefix { $0 != 0 }
      targets.append(
        Target(host: String(decoding: name.map { UInt8(bitPattern: $0) }, as: UTF8.self), port: ports[index]))
    }
    return .success(targets)
  }
}
