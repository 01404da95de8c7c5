import Base

/// The first object of a request: `{Seq, ServiceMethod}`. The method's text stays in the caller's bytes, and the header
/// refers to it by range.
public struct RPCRequestHeader: Hashable, Sendable {
  /// `Seq`: chosen by the caller, and repeated in the response.
  public var sequence: UInt64 = 0
  /// Range of the `Service.Method` text in the decoded bytes, or of its first 256 bytes.
  public var method: Range<Int> = 0..<0
  /// No method has a name of this length, so a name that is cut to it stays unknown.
  fileprivate static let methodBytesMax = 256

  /// Decodes keys in any order. Unknown keys are skipped and missing ones stay zero, as in Go.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readRaw()
      switch key {
      case "Seq": sequence = try reader.readUInt64()
      case "ServiceMethod":
        let text = try reader.readRaw()
        method = ((reader.offset - text.byteCount)..<reader.offset).prefix(Self.methodBytesMax)
      default: try reader.skip()
      }
    }
  }

  /// Appends a header. `method` is a `Service.Method` name.
  public static func encode(method: String, sequence: UInt64, into bytes: inout [UInt8]) {
    bytes.packMapHeader(2)
    bytes.pack("Seq" as StaticString)
    bytes.pack(unsigned: sequence)
    bytes.pack("ServiceMethod" as StaticString)
    bytes.pack(method)
  }
}

/// The first object of a response: `{Error, Seq, ServiceMethod}`. An empty error means success; a body always follows.
public struct RPCResponseHeader: Hashable, Sendable {
  /// `Seq` of the request that this response answers.
  public var sequence: UInt64 = 0
  /// Range of the error text in the decoded bytes; empty on success.
  public var error: Range<Int> = 0..<0
  /// Where the text of `ServiceMethod` is in the reader's bytes.
  public var method: Range<Int> = 0..<0
  /// Further responses to the same request follow. nomadd only, and only for a caller that has asked for it.
  public var isPart: Bool = false

  /// Reads one map and skips unknown keys. Throws if it is malformed or incomplete.
  public init(_ reader: inout MessagePackReader) throws(WireError) {
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readRaw()
      switch key {
      case "Seq": sequence = try reader.readUInt64()
      case "Part": isPart = try reader.readBool()
      case "Error":
        let text = try reader.readRaw()
        error = (reader.offset - text.byteCount)..<reader.offset
      case "ServiceMethod":
        let text = try reader.readRaw()
        method = (reader.offset - text.byteCount)..<reader.offset
      default: try reader.skip()
      }
    }
  }

  /// Appends a header that repeats the request's method and sequence number.
  public static func encode(method: String, sequence: UInt64, error: String = "", into bytes: inout [UInt8]) {
    encodeUpToMethod(error, sequence: sequence, into: &bytes)
    bytes.pack(method)
  }

  /// The same for a method name kept as the bytes the peer sent.
  public static func encode(method: [UInt8], sequence: UInt64, error: String = "", into bytes: inout [UInt8]) {
    encodeUpToMethod(error, sequence: sequence, into: &bytes)
    bytes.pack(raw: method)
  }

  /// Appends the header of a part. It names no request, so that one message serves any number of callers.
  public static func encodePart(into bytes: inout [UInt8]) {
    bytes.packMapHeader(1)
    bytes.pack("Part" as StaticString)
    bytes.pack(true)
  }

  private static func encodeUpToMethod(_ error: String, sequence: UInt64, into bytes: inout [UInt8]) {
    bytes.packMapHeader(3)
    bytes.pack("Error" as StaticString)
    bytes.pack(error)
    bytes.pack("Seq" as StaticString)
    bytes.pack(unsigned: sequence)
    bytes.pack("ServiceMethod" as StaticString)
  }
}

/// The two objects that open a streaming RPC: `{Method}` from the caller, `{Error}` as the response.
public enum StreamingHeader {
  /// Appends the caller's object, `{Method}`.
  public static func encode(method: String, into bytes: inout [UInt8]) {
    bytes.packMapHeader(1)
    bytes.pack("Method" as StaticString)
    bytes.pack(method)
  }

  /// The range of the method's text in the reader's bytes, or of its first 256 bytes.
  public static func decodeMethod(_ reader: inout MessagePackReader) throws(WireError) -> Range<Int> {
    try decodeText("Method", &reader).prefix(RPCRequestHeader.methodBytesMax)
  }

  /// An empty error accepts the stream.
  public static func encodeAnswer(error: String, into bytes: inout [UInt8]) {
    bytes.packMapHeader(1)
    bytes.pack("Error" as StaticString)
    bytes.pack(error)
  }

  /// The range of the error text in the reader's bytes; empty when the stream was accepted.
  public static func decodeAnswer(_ reader: inout MessagePackReader) throws(WireError) -> Range<Int> {
    try decodeText("Error", &reader)
  }

  private static func decodeText(_ name: StaticString, _ reader: inout MessagePackReader) throws(WireError) -> Range<
    Int
  > {
    var range = 0..<0
    for _ in 0..<(try reader.readMapHeader()) {
      let key = try reader.readRaw()
      if key.equals(name) {
        let text = try reader.readRaw()
        range = (reader.offset - text.byteCount)..<reader.offset
      } else {
        try reader.skip()
      }
    }
    return range
  }
}
