import Base

/// The common fields of read requests, flattened into the request's own map.
public struct QueryOptions: Record, Hashable, Sendable {
  public var region = ""
  public var namespace = ""
  /// If greater than 0, the query blocks until the result's index is greater than this.
  public var minimumQueryIndex: UInt64 = 0
  /// Time limit of a blocking query; zero or less means the server's default.
  public var maximumQueryTime = Interval.zero
  /// Any server may answer from its own state.
  public var allowStale = false
  public var prefix = ""
  public var authToken = ""
  public var perPage: Int32 = 0
  public var nextToken = ""
  /// Set by a server that forwards the request; informational.
  public var forwarded = false
  /// Sent only when not empty, because older peers do not know it.
  public var filter = ""
  /// Sent only when true, because older peers do not know it.
  public var reverse = false

  public init() {}

  public init(region: String, allowStale: Bool = false) {
    self.region = region
    self.allowStale = allowStale
  }

  public mutating func declare(_ field: inout Fields) {
    field("AllowStale", &allowStale)
    field("AuthToken", &authToken)
    field("Filter", &filter, .sparse)
    field("Forwarded", &forwarded)
    field("MaxQueryTime", &maximumQueryTime)
    field("MinQueryIndex", &minimumQueryIndex)
    field("Namespace", &namespace)
    field("NextToken", &nextToken)
    field("PerPage", &perPage)
    field("Prefix", &prefix)
    field("Region", &region)
    field("Reverse", &reverse, .sparse)
  }

  /// Decodes the value if `key` is one of these fields. Otherwise returns false and leaves the reader at the value.
  public mutating func decode(field key: RawSpan, from reader: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "Region": region = try reader.readString()
    case "Namespace": namespace = try reader.readString()
    case "MinQueryIndex": minimumQueryIndex = try reader.readUInt64()
    case "MaxQueryTime": maximumQueryTime = Interval(nanoseconds: try reader.readInt64())
    case "AllowStale": allowStale = try reader.readBool()
    case "Prefix": prefix = try reader.readString()
    case "AuthToken": authToken = try reader.readString()
    case "PerPage": perPage = try reader.readInteger(as: Int32.self)
    case "NextToken": nextToken = try reader.readString()
    case "Forwarded": forwarded = try reader.readBool()
    case "Filter": filter = try reader.readString()
    case "Reverse": reverse = try reader.readBool()
    default: return false
    }
    return true
  }

  /// Number of pairs that `encodeFields` appends; add it to your own in the map header.
  public var fieldCount: Int { 10 + (filter.isEmpty ? 0 : 1) + (reverse ? 1 : 0) }

  /// Appends the pairs without a map header, in Go's sorted order.
  public func encodeFields(into bytes: inout [UInt8]) {
    bytes.pack("AllowStale" as StaticString)
    bytes.pack(allowStale)
    bytes.pack("AuthToken" as StaticString)
    bytes.pack(authToken)
    if !filter.isEmpty {
      bytes.pack("Filter" as StaticString)
      bytes.pack(filter)
    }
    bytes.pack("Forwarded" as StaticString)
    bytes.pack(forwarded)
    bytes.pack("MaxQueryTime" as StaticString)
    bytes.pack(maximumQueryTime)
    bytes.pack("MinQueryIndex" as StaticString)
    bytes.pack(unsigned: minimumQueryIndex)
    bytes.pack("Namespace" as StaticString)
    bytes.pack(namespace)
    bytes.pack("NextToken" as StaticString)
    bytes.pack(nextToken)
    bytes.pack("PerPage" as StaticString)
    bytes.pack(signed: Int64(perPage))
    bytes.pack("Prefix" as StaticString)
    bytes.pack(prefix)
    bytes.pack("Region" as StaticString)
    bytes.pack(region)
    if reverse {
      bytes.pack("Reverse" as StaticString)
      bytes.pack(reverse)
    }
  }

  /// Appends a complete `GenericRequest`.
  public func encode(into bytes: inout [UInt8]) {
    bytes.packMapHeader(fieldCount)
    encodeFields(into: &bytes)
  }
}

/// The common fields of write requests, flattened into the request's own map.
public struct WriteRequest: Record, Hashable, Sendable {
  public var region = ""
  public var namespace = ""
  public var authToken = ""
  public var forwarded = false
  /// Sent only when not empty, because older peers do not know it.
  public var idempotencyToken = ""

  public init() {}
  public init(region: String) { self.region = region }

  public mutating func declare(_ field: inout Fields) {
    field("AuthToken", &authToken)
    field("Forwarded", &forwarded)
    field("IdempotencyToken", &idempotencyToken, .sparse)
    field("Namespace", &namespace)
    field("Region", &region)
  }

  /// Decodes the value if `key` is one of these fields. Otherwise returns false and leaves the reader at the value.
  public mutating func decode(field key: RawSpan, from reader: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "Region": region = try reader.readString()
    case "Namespace": namespace = try reader.readString()
    case "AuthToken": authToken = try reader.readString()
    case "Forwarded": forwarded = try reader.readBool()
    case "IdempotencyToken": idempotencyToken = try reader.readString()
    default: return false
    }
    return true
  }

  /// Number of pairs that `encodeFields` appends.
  public var fieldCount: Int { 4 + (idempotencyToken.isEmpty ? 0 : 1) }

  /// Appends the pairs without a map header, in Go's sorted order.
  public func encodeFields(into bytes: inout [UInt8]) {
    bytes.pack("AuthToken" as StaticString)
    bytes.pack(authToken)
    bytes.pack("Forwarded" as StaticString)
    bytes.pack(forwarded)
    if !idempotencyToken.isEmpty {
      bytes.pack("IdempotencyToken" as StaticString)
      bytes.pack(idempotencyToken)
    }
    bytes.pack("Namespace" as StaticString)
    bytes.pack(namespace)
    bytes.pack("Region" as StaticString)
    bytes.pack(region)
  }

  public func encode(into bytes: inout [UInt8]) {
    bytes.packMapHeader(fieldCount)
    encodeFields(into: &bytes)
  }
}

/// The common fields of read replies, flattened into the reply's own map.
public struct QueryMeta: Record, Hashable, Sendable {
  public var index: UInt64 = 0
  /// Time since the responding server last heard from the leader; zero on the leader.
  public var lastContact = Interval.zero
  public var knownLeader = false
  /// Sent only when not empty, because older peers do not know it.
  public var nextToken = ""

  public init() {}

  public init(index: UInt64, lastContact: Interval = .zero, knownLeader: Bool) {
    self.index = index
    self.lastContact = lastContact
    self.knownLeader = knownLeader
  }

  public mutating func declare(_ field: inout Fields) {
    field("Index", &index)
    field("KnownLeader", &knownLeader)
    field("LastContact", &lastContact)
    field("NextToken", &nextToken, .sparse)
  }

  /// Decodes the value if `key` is one of these fields. Otherwise returns false and leaves the reader at the value.
  public mutating func decode(field key: RawSpan, from reader: inout MessagePackReader) throws(WireError) -> Bool {
    switch key {
    case "Index": index = try reader.readUInt64()
    case "LastContact": lastContact = Interval(nanoseconds: try reader.readInt64())
    case "KnownLeader": knownLeader = try reader.readBool()
    case "NextToken": nextToken = try reader.readString()
    default: return false
    }
    return true
  }

  /// Number of pairs that `encodeFields` appends.
  public var fieldCount: Int { 3 + (nextToken.isEmpty ? 0 : 1) }

  /// Appends the pairs without a map header, in Go's sorted order.
  public func encodeFields(into bytes: inout [UInt8]) {
    bytes.pack("Index" as StaticString)
    bytes.pack(unsigned: index)
    bytes.pack("KnownLeader" as StaticString)
    bytes.pack(knownLeader)
    bytes.pack("LastContact" as StaticString)
    bytes.pack(lastContact)
    if !nextToken.isEmpty {
      bytes.pack("NextToken" as StaticString)
      bytes.pack(nextToken)
    }
  }

  public func encode(into bytes: inout [UInt8]) {
    bytes.packMapHeader(fieldCount)
    encodeFields(into: &bytes)
  }
}

/// The common field of write replies.
public struct WriteMeta: Record, Hashable, Sendable {
  public var index: UInt64 = 0

  public init() {}
  public init(index: UInt64) { self.index = index }

  public mutating func declare(_ field: inout Fields) {
    field("Index", &index)
  }

  /// Decodes the value if `key` is `Index`. Otherwise returns false and leaves the reader at the value.
  public mutating func decode(field key: RawSpan, from reader: inout MessagePackReader) throws(WireError) -> Bool {
    guard key.equals("Index") else { return false }
    index = try reader.readUInt64()
    return true
  }

  public let fieldCount = 1

  public func encodeFields(into bytes: inout [UInt8]) {
    bytes.pack("Index" as StaticString)
    bytes.pack(unsigned: index)
  }

  public func encode(into bytes: inout [UInt8]) {
    bytes.packMapHeader(fieldCount)
    encodeFields(into: &bytes)
  }
}
