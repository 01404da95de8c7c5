import Base

/// A time zone's UTC offsets over time.
struct ZoneRules: Sendable {
  struct Change: Sendable {
    /// Seconds since 1970.
    var time: Int64
    /// Seconds that clocks are ahead of UTC from then on.
    var offset: Int64
  }

  /// A period with a constant offset.
  struct Period: Sendable {
    var offset: Int64
    /// Exclusive.
    var end: Int64
  }

  static let utc = ZoneRules(firstOffset: 0, changes: [], yearly: nil)

  /// The UTC offset before the first change, in seconds.
  var firstOffset: Int64
  /// In ascending order.
  var changes: [Change]
  /// The recurring rule that applies after the last of `changes`.
  var yearly: POSIXZoneRule?

  func period(at time: Int64) -> Period {
    let index = firstPosition(of: changes.count) { changes[$0].time > time }
    if index == changes.count, let yearly { return yearly.period(at: time) }
    return Period(
      offset: index == 0 ? firstOffset : changes[index - 1].offset,
      end: index < changes.count ? changes[index].time : .max)
  }
}

extension ZoneRules {
  /// Reads a compiled file of the zone database (RFC 8536); `nil` if it is invalid.
  init?(file: [UInt8]) {
    let bytes = file.bytes
    guard let rules = try? Self.read(bytes) else { return nil }
    self = rules
  }

  private struct Header {
    let version: UInt8
    /// The counts that RFC 8536 calls `isutcnt`, `isstdcnt`, `leapcnt`, `timecnt`, `typecnt` and `charcnt`.
    let utcMarks, standardMarks, leaps, times, kinds, characters: Int

    init?(_ reader: inout ByteReader) throws(ByteError) {
      // The header begins with "TZif", a version, and 15 reserved bytes.
      guard try reader.readUInt32() == 0x545A_6966 else { return nil }
      version = try reader.readUInt8()
      try reader.skip(15)
      utcMarks = Int(try reader.readUInt32())
      standardMarks = Int(try reader.readUInt32())
      leaps = Int(try reader.readUInt32())
      times = Int(try reader.readUInt32())
      kinds = Int(try reader.readUInt32())
      characters = Int(try reader.readUInt32())
    }

    /// The length of the data, given the size of a timestamp.
    func length(timeBytes: Int) -> Int {
      times * (timeBytes + 1) + kinds * 6 + characters + leaps * (timeBytes + 4) + standardMarks + utcMarks
    }
  }

  /// From version 2 on, the data is repeated with 64-bit times and followed by a rule for the future.
  private static func read(_ bytes: RawSpan) throws(ByteError) -> ZoneRules? {
    var reader = ByteReader(bytes)
    guard var header = try Header(&reader) else { return nil }
    // The version is an ASCII digit, and 0x32 is "2".
    let isWide = header.version >= 0x32
    if isWide {
      try reader.skip(header.length(timeBytes: 4))
      guard let second = try Header(&reader) else { return nil }
      header = second
    }
    let length = header.length(timeBytes: isWide ? 8 : 4)
    guard header.kinds > 0, length <= reader.remaining else { return nil }
    let footer = reader.offset + length

    var times: [Int64] = []
    for _ in 0..<header.times {
      let time = isWide ? Int64(bitPattern: try reader.readUInt64()) : Int64(Int32(bitPattern: try reader.readUInt32()))
      guard time.magnitude < 1 << 60, time > times.last ?? .min else { return nil }
      times.append(time)
    }
    var kinds: [Int] = []
    for _ in 0..<header.times { kinds.append(Int(try reader.readUInt8())) }
    var offsets: [Int64] = []
    for _ in 0..<header.kinds {
      let offset = Int64(Int32(bitPattern: try reader.readUInt32()))
      guard offset.magnitude < 100_000 else { return nil }
      offsets.append(offset)
      // The daylight saving flag and the index of the abbreviation are not needed.
      try reader.skip(2)
    }
    guard kinds.allSatisfy({ $0 < offsets.count }), let first = offsets.first else { return nil }
    let changes = zip(times, kinds).map { time, kind in Change(time: time, offset: offsets[kind]) }
    let rule = isWide ? bytes.extracting(footer..<bytes.byteCount).text().filter { $0 != "\n" } : ""
    return ZoneRules(firstOffset: first, changes: changes, yearly: POSIXZoneRule(rule))
  }
}
