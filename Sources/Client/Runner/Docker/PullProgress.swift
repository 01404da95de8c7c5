import Base
import HTTP
import Workload

/// Parses the JSON lines that the engine sends while it pulls an image.
struct PullProgress {
  private struct Layer {
    var status = ""
    var current = 0.0
    var total = 0.0
  }

  private var layers: NameMap<Layer> = [:]
  private var line: [UInt8] = []
  /// Errors arrive in the body, because the HTTP status is sent before the pull starts.
  private(set) var error: String?

  private static let lineBytesMax = 64 << 10
  private static let layersMax = 1024

  mutating func take(_ bytes: [UInt8]) {
    for byte in bytes {
      if byte == UInt8(ascii: "\n") {
        if let message = EndpointRequest.json(line) { take(message: message) }
        line = []
      } else if line.count < Self.lineBytesMax {
        line.append(byte)
      }
    }
  }

  func text(after elapsed: Interval) -> String {
    let all = layers.values
    let done = all.count { ["Pull complete", "Already exists"].contains($0.status) }
    let waiting = all.count { ["Waiting", "Pulling fs layer"].contains($0.status) }
    let current = all.map(\.current).reduce(0, +)
    let total = all.map(\.total).reduce(0, +)
    let text =
      "Docker image pull progress: Pulled \(done)/\(all.count) (\(Self.size(current))/\(Self.size(total))) layers: "
      + "\(waiting) waiting/\(all.count - done - waiting) pulling"
    guard current > 0, total > current else { return text }
    let tenths = Double(elapsed.nanoseconds) / 1e8 * (total - current) / current
    return text + " - est \(tenths.rounded() / 10)s remaining"
  }

  private mutating func take(message: JSONValue) {
    if let text = message.streamError { error = text }
    guard let status = message["status"]?.string, !status.hasPrefix("Pulling from") else { return }
    guard let id = message["id"]?.string, layers.count < Self.layersMax else { return }
    var layer = layers[id] ?? Layer()
    layer.status = status
    // A layer that is not downloading is either complete, or has not begun and still has a total of 0.
    layer.current = layer.total
    if status == "Downloading" {
      layer.current = message["progressDetail"]?["current"]?.number ?? 0
      layer.total = message["progressDetail"]?["total"]?.number ?? 0
    }
    layers[id] = layer
  }

  /// Formats a byte count with a binary unit and four significant digits.
  private static func size(_ bytes: Double) -> String {
    var value = bytes
    var unit = "B"
    for larger in ["KiB", "MiB", "GiB"] where value >= 1024 {
      value = value / 1024
      unit = larger
    }
    let scale: Double = value < 10 ? 1000 : value < 100 ? 100 : value < 1000 ? 10 : 1
    let text = "\((value * scale).rounded() / scale)"
    return "\(text.dropLast(text.hasSuffix(".0") ? 2 : 0))\(unit)"
  }
}
