import Base

/// Formats wall-clock time as RFC 3339 text in UTC. Caches the text of the current second, because log lines come in
/// bursts.
public struct TimestampFormatter: Sendable {
  private var second: Int64 = .min
  /// `2026-01-02T03:04:05`
  private var text: [UInt8] = []

  public init() {}

  /// Appends `2026-01-02T03:04:05.678Z` with `fractionDigits` (0 to 9) digits, truncated.
  public mutating func append(_ time: WallTime, fractionDigits: Int = 3, to bytes: inout [UInt8]) {
    if time.unixSeconds != second {
      second = time.unixSeconds
      text = Array(CalendarTime(seconds: second).text.utf8)
    }
    bytes += text
    if fractionDigits > 0 {
      bytes.append(UInt8(ascii: "."))
      var unit: Int64 = 100_000_000
      for _ in 0..<min(fractionDigits, 9) {
        bytes.append(UInt8(ascii: "0") + UInt8(time.nanosecondOfSecond / unit % 10))
        unit /= 10
      }
    }
    bytes.append(UInt8(ascii: "Z"))
  }
}
