import Base

/// A standard DNS query with one question (RFC 1035, section 4.1).
struct DNSQuery: Sendable {
  /// The record types that the client knows.
  enum RecordType: UInt16 {
    case a = 1
    case cname = 5
    case soa = 6
    case aaaa = 28
    case srv = 33
    case opt = 41
    case ixfr = 251
    case axfr = 252
    case any = 255
  }

  let bytes: [UInt8]
  /// The labels of the name, in lower case.
  let labels: [String]
  let type: RecordType?
  /// The offset behind the question.
  let questionEnd: Int
  /// The version and the UDP size of the sender's EDNS record (RFC 6891); nil if it has sent none.
  private(set) var extensions: (version: UInt8, size: Int)?

  static let headerBytes = 12

  /// Returns nil unless the packet is a well-formed query. Responses are rejected too, because two servers that answer
  /// each other's responses would loop forever.
  init?(_ bytes: [UInt8]) {
    guard bytes.count > Self.headerBytes, bytes[2] & 0xF8 == 0, bytes.word(at: 4) == 1 else { return nil }
    var labels: [String] = []
    labels.reserveCapacity(6)
    var offset = Self.headerBytes
    while bytes[offset] != 0 {
      let end = offset + 1 + Int(bytes[offset])
      guard bytes[offset] < 64, end < min(bytes.count, Self.headerBytes + 255) else { return nil }
      let label = String(decoding: bytes[(offset + 1)..<end], as: UTF8.self)
      labels.append(label.utf8.contains { byte in byte &- UInt8(ascii: "A") < 26 } ? label.lowercased() : label)
      offset = end
    }
    let end = offset + 5
    guard end <= bytes.count else { return nil }
    self.bytes = bytes
    self.labels = labels
    questionEnd = end
    type = RecordType(rawValue: UInt16(bytes.word(at: offset + 1)))
    if bytes.count >= end + 11, bytes[end] == 0, bytes.word(at: end + 1) == RecordType.opt.rawValue {
      extensions = (bytes[end + 6], bytes.word(at: end + 3))
    }
  }

  /// The same question about another name; nil if that is no valid name.
  func asking(about name: String) -> DNSQuery? {
    guard let encoded = DNSResponse.encode(name) else { return nil }
    let header: [UInt8] = [bytes[0], bytes[1], 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]
    return DNSQuery(header + encoded + Array(bytes[(questionEnd - 4)..<questionEnd]))
  }

  /// Whether a packet is a response with this query's ID and question. An error may come without the question.
  func isAnswered(by response: [UInt8]) -> Bool {
    guard response.count >= Self.headerBytes, response.starts(with: bytes.prefix(2)), response[2] & 0x80 != 0 else {
      return false
    }
    if response.word(at: 4) == 0 { return response[3] & 15 != 0 }
    let question = bytes[Self.headerBytes..<questionEnd]
    return response.dropFirst(Self.headerBytes).starts(with: question) { first, second in first | 32 == second | 32 }
  }

  /// The addresses in the answer section of a response to this query, up to the first malformed record.
  func addresses(in response: [UInt8]) -> [IPAddress] {
    var found: [IPAddress] = []
    var offset = questionEnd
    for _ in 0..<(response.count < offset ? 0 : response.word(at: 6)) {
      while offset < response.count, (1..<64).contains(response[offset]) { offset += 1 + Int(response[offset]) }
      guard offset < response.count else { break }
      // A name ends with an empty label, or with a pointer of two bytes.
      offset += response[offset] == 0 ? 1 : 2
      guard offset + 10 <= response.count else { break }
      let end = offset + 10 + response.word(at: offset + 8)
      guard end <= response.count else { break }
      let isWanted = UInt16(response.word(at: offset)) == type?.rawValue
      if isWanted, let address = IPAddress(networkBytes: Array(response[(offset + 10)..<end])) { found.append(address) }
      offset = end
    }
    return found
  }
}

/// The framing of DNS over TCP, where each message follows its length (RFC 1035, section 4.2.2).
public struct DNSStream: Sendable {
  private var buffer: [UInt8] = []

  public init() {}

  /// A message as it is written to a stream.
  public static func frame(_ message: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(bigEndian: UInt16(clamping: message.count))
    return bytes + message
  }

  /// Takes further bytes of the stream, and returns the messages that they complete. Less than one message is kept.
  public mutating func receive(_ bytes: [UInt8]) -> [[UInt8]] {
    buffer += bytes
    var messages: [[UInt8]] = []
    var start = 0
    while start + 2 <= buffer.count, case let end = start + 2 + buffer.word(at: start), end <= buffer.count {
      messages.append(Array(buffer[(start + 2)..<end]))
      start = end
    }
    buffer.removeFirst(start)
    return messages
  }
}

extension [UInt8] {
  /// The big-endian 16-bit number at an offset that the caller has checked.
  func word(at offset: Int) -> Int { Int(self[offset]) << 8 | Int(self[offset + 1]) }
}
