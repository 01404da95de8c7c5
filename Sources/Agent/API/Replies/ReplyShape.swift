/// How a MessagePack value becomes JSON. Shapes describe only what MessagePack itself cannot express: times, byte
/// strings, durations, and how a missing or nil value looks.
indirect enum ReplyShape: Sendable {
  /// Decided by the value's kind; nil is null. Maps keep their order, and a raw value in Go's time form is a time, or
  /// null if it is the zero time.
  case any
  case string
  case bool
  case integer
  case float
  case time
  /// The zero time is null.
  case timeOrNull
  /// Bytes as base64; nil is null.
  case base64
  /// Bytes in Snappy's block format as base64 of the decompressed data; nil is null.
  case compressed
  /// Nanoseconds, shown as a Go duration.
  case duration
  /// The 4 or 16 bytes of an IP address, shown as text.
  case address
  /// Serf's number for a member status, shown as a word.
  case serfStatus
  /// Always the empty string, for secrets.
  case blank
  /// Left out of a record, for secrets.
  case hidden
  /// In a structure: whether another of its fields is not nil.
  case presence(of: String)
  /// nil is null.
  case list(ReplyShape)
  /// nil is `[]`, for lists that are the whole answer.
  case rows(ReplyShape)
  /// Names to values, sorted by name; nil is null.
  case map(ReplyShape)
  /// A Go struct: every field is present, sorted by name; nil gives all zero values. Fields that are not in the table
  /// are `any`.
  case structure(Fields)
  /// A Go struct passed through as is, so that fields from newer servers are preserved. Fields that are not in the
  /// table are `any`; nil is null.
  case record(Fields)
  /// nil is null.
  case optional(ReplyShape)

  struct Field: Sendable {
    let name: String
    let utf8: [UInt8]
    let shape: ReplyShape
    /// Left out when it is missing or nil; in a record, also when it is empty.
    let omitsNil: Bool
  }

  struct Fields: Sendable {
    let sorted: [Field]
  }

  /// Builds a structure from a table in any order.
  static func fields(_ fields: KeyValuePairs<String, ReplyShape>, omittingNil omitted: Set<String> = []) -> ReplyShape {
    .structure(Fields(fields, omitted))
  }

  /// Builds a record from the fields that `any` would render incorrectly.
  static func record(
    _ fields: KeyValuePairs<String, ReplyShape>, omittingEmpty omitted: Set<String> = []
  ) -> ReplyShape {
    .record(Fields(fields, omitted))
  }
}

extension ReplyShape.Fields {
  fileprivate init(_ fields: KeyValuePairs<String, ReplyShape>, _ omitted: Set<String>) {
    let list = fields.map {
      ReplyShape.Field(name: $0.key, utf8: Array($0.key.utf8), shape: $0.value, omitsNil: omitted.contains($0.key))
    }
    sorted = list.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
  }
}
