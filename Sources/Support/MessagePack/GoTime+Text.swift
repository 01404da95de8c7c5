import Base

/// Times as JSON shows them.
extension GoTime {
  /// `nil` when the bytes are not a time. Empty bytes are the zero time.
  public init?(_ bytes: RawSpan) {
    if bytes.byteCount == 0 {
      self = .zero
      return
    }
    guard bytes.byteCount == 15 && bytes.byte(at: 0) == 1 || bytes.byteCount == 16 && bytes.byte(at: 0) == 2 else {
      return nil
    }
    let seconds = Int64(bitPattern: bytes.uint64(at: 1))
    let nanoseconds = bytes.uint32(at: 9)
    guard nanoseconds < 1_000_000_000 else { return nil }
    self.init(seconds: seconds, nanoseconds: nanoseconds, zoneMinutes: Int16(bitPattern: bytes.uint16(at: 13)))
  }

  /// RFC 3339 with up to nine fractional digits and no trailing zeros; `nil` outside the years 0 to 9999.
  public var text: String? {
    let offsetMinutes = zoneMinutes == -1 ? 0 : zoneMinutes
    let (local, overflows) = seconds.addingReportingOverflow(Int64(offsetMinutes) * 60 - Self.unixEpoch)
    let time = CalendarTime(seconds: local)
    guard !overflows, time.isValid else { return nil }
    func padded(_ value: Int64, _ width: Int) -> String {
      let digits = String(value)
      return String(repeating: "0", count: max(0, width - digits.count)) + digits
    }
    var text = time.text
    if nanoseconds > 0 {
      var fraction = padded(Int64(nanoseconds), 9)
      while fraction.last == "0" { fraction.removeLast() }
      text += "." + fraction
    }
    if offsetMinutes == 0 { return text + "Z" }
    let minutes = Int64(offsetMinutes.magnitude)
    return text + (offsetMinutes < 0 ? "-" : "+") + "\(padded(minutes / 60, 2)):\(padded(minutes % 60, 2))"
  }
}
