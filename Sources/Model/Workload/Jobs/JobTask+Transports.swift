import JSON
import Wire

extension JobTask {
  /// The key in `meta` with a line `LABEL/tcp` or `LABEL/udp` for each port that a container publishes for only that
  /// protocol. Nomad publishes every port for both.
  public static let transportsKey: String = "nomadd_protocols"

  /// By label, the protocols of those ports.
  public var transports: [String: String] {
    let lines = (self[json: \.meta][Self.transportsKey]?.string ?? "").split(whereSeparator: \.isWhitespace)
    let pairs = lines.map { $0.split(separator: "/").map(String.init) }.filter { $0.count == 2 }
    return Dictionary(pairs.map { ($0[0], $0[1]) }) { $1 }
  }
}
