import Base

/// Objects sent inside streaming RPCs.

/// The object that most streams consist of: bytes, or an error that ends the stream. Nomad's `StreamErrWrapper`.
public struct StreamChunk: Record, Hashable, Sendable {
  /// The error that ends a stream: Nomad's `RpcError`.
  public struct Failure: Record, Hashable, Sendable {
    public var text = ""
    /// An HTTP status; nil if the error has none.
    public var code: Int64?

    public init(text: String, code: Int64? = nil) {
      self.text = text
      self.code = code
    }

    public init() {}

    public mutating func declare(_ field: inout Fields) {
      field("Code", &code)
      field("Message", &text)
    }
  }

  /// Nil in a chunk that carries bytes.
  public var error: Failure?
  /// An empty payload is a keepalive.
  public var payload: [UInt8] = []

  /// The error text that marks the end of a caller's input.
  public static let endText = "EOF"
  /// The maximum size of one chunk. Nomad's agents send far smaller ones.
  public static let byteCountMax = 4 << 20

  public init(payload: [UInt8]) { self.payload = payload }
  public init(error: Failure) { self.error = error }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("Error", &error)
    // `Event.Stream` sends its JSON under `Event.Data`. Decoding turns that into a payload with a newline.
    field.converted("Event", NameMap<[UInt8]>(), .sparse) { if let line = $0["Data"] { payload = line + [0x0A] } }
    field("Payload", &payload)
  }

  /// Finds the payload of a chunk of which only the beginning may have arrived. Nil unless the chunk begins at `offset`
  /// as nomadd and Nomad write one without an error, and has more than 128 KiB, which no JSON frame has.
  public static func largePayload(in bytes: RawSpan, at offset: Int) -> Range<Int>? {
    var reader = MessagePackReader(bytes, at: offset)
    do throws(WireError) {
      guard try reader.readMapHeader() == 2, try reader.readString() == "Error", try reader.readNil(),
        try reader.readString() == "Payload", try reader.peekKind() == .raw
      else { return nil }
      let count = try reader.readRawHeader()
      return count > 128 << 10 ? reader.offset..<reader.offset + count : nil
    } catch {
      // The whole chunk is decoded later, which reports what is wrong with it.
      return nil
    }
  }

  /// Encodes a caller's input in chunks of up to 32 KiB, followed by the end marker if `isLast`.
  public static func encode(_ bytes: [UInt8], isLast: Bool, into out: inout [UInt8]) {
    var offset = 0
    while offset < bytes.count {
      let end = min(offset + (32 << 10), bytes.count)
      StreamChunk(payload: Array(bytes[offset..<end])).pack(into: &out)
      offset = end
    }
    if isLast { StreamChunk(error: Failure(text: endText)).pack(into: &out) }
  }
}

/// The single object that answers a snapshot RPC. For a save, the archive follows it.
public struct SnapshotReply: Record, Hashable, Sendable {
  /// HTTP status of the error; 0 on success.
  public var errorCode: Int64 = 0
  /// Empty on success.
  public var errorText = ""
  /// `sha-256=` and the base64 digest of the archive; only for a save.
  public var checksum = ""
  /// The index and leader contact that replies to reads carry.
  public var meta = QueryMeta()

  public init() {}
  public init(errorCode: Int64, errorText: String) {
    self.errorCode = errorCode
    self.errorText = errorText
  }

  public mutating func declare(_ field: inout Fields) {
    field("ErrorCode", &errorCode, .sparse)
    field("ErrorMsg", &errorText, .sparse)
    field.embed(&meta)
    field("SnapshotChecksum", &checksum, .sparse)
  }
}

/// The request of `Agent.Monitor`, as far as we support it; the common fields are in `options`.
public struct MonitorRequest: Record, Hashable, Sendable {
  /// The least severe level to send, by name, such as `debug`.
  public var logLevel = ""
  /// Whether each line is a JSON object.
  public var isJSON = false
  /// Whether the lines come as plain text instead of in frames.
  public var isPlain = false
  /// The client whose log is wanted; empty for none.
  public var nodeID = ""
  /// The server whose log is wanted; empty for none.
  public var serverID = ""
  /// The fields that all reads have, such as region and token.
  public var options = QueryOptions()

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("LogJSON", &isJSON)
    field("LogLevel", &logLevel)
    field("NodeID", &nodeID)
    field("PlainText", &isPlain)
    field("ServerID", &serverID)
    field.embed(&options)
  }

  /// The parsed log level: nil if it is unknown.
  public var level: LogLevel? { LogLevel(requested: logLevel) }
}

extension LogLevel {
  /// From the request of `Agent.Monitor`, in any case: nil if it is unknown, info if it is empty.
  public init?(requested name: String) {
    switch name.lowercased() {
    case "trace": self = .trace
    case "debug": self = .debug
    case "info", "": self = .info
    case "warn", "warning": self = .warn
    case "error", "err": self = .error
    default: return nil
    }
  }
}

/// The path under which a nomadd client streams the ephemeral disk of an allocation. The path is outside the
/// allocation's directory, so it cannot name a real file.
public let diskSnapshotPath = "../snapshot.tar"
