import Base
import Descriptors

/// Finds the instances to which a proxy's host cannot connect. Their own checks run on their own hosts, and so pass
/// behind a firewall.
struct InstanceProbes {
  /// Returns the error number for each address that does not accept a connection.
  typealias Connect = ([SocketAddress]) throws -> [SocketAddress: Int32]

  static let intervalSeconds: Int64 = 15
  /// The limit for the connections of one update, and for the reported failures.
  static let batchMax = 256
  /// One failure may be a lost packet, or an instance that is starting.
  private static let failuresToReport = 3

  private var results: [SocketAddress: (time: Int64, failures: Int, code: Int32)] = [:]

  /// The error by `address:port`, for the proxy's variable below `IngressClient.Path.unreachable`.
  var items: [String: String] {
    let failed = results.filter { $0.value.failures >= Self.failuresToReport }
    let pairs = failed.map { ("\($0.key)", systemMessage($0.value.code)) }.sorted(by: <)
    return Dictionary(pairs.prefix(Self.batchMax)) { first, _ in first }
  }

  /// Tries the addresses that are due, the longest waiting first. One that has failed is always due.
  mutating func update(_ addresses: Set<SocketAddress>, at now: Int64, connect: Connect) rethrows {
    let known = results.filter { addresses.contains($0.key) }
    results = known
    let due = addresses.filter { address in
      guard let last = known[address], last.failures == 0 else { return true }
      return abs(now - last.time) >= Self.intervalSeconds
    }
    func time(_ address: SocketAddress) -> Int64 { known[address]?.time ?? .min }
    let batch = Array(due.sorted { time($0) < time($1) }.prefix(Self.batchMax))
    let codes = try connect(batch)
    for address in batch {
      let failures = codes[address] == nil ? 0 : (known[address]?.failures ?? 0) + 1
      results[address] = (now, failures, codes[address] ?? 0)
    }
  }
}
