import Base
import MessagePack

/// Asks whether a real election could be won (type 04). Changes nothing on the receiver.
public struct RequestPreVoteRequest: Hashable, Sendable {
  /// The sender's protocol version and, if sent, its identity.
  public var header: RaftHeader
  /// The term that the real election would have: the sender's current term plus 1.
  public var term: Term
  /// The index of the last entry in the candidate's log.
  public var lastIndex: LogIndex
  /// The term of the last entry in the candidate's log.
  public var lastTerm: Term

  public init(header: RaftHeader, term: Term, lastIndex: LogIndex, lastTerm: Term) {
    self.header = header
    self.term = term
    self.lastIndex = lastIndex
    self.lastTerm = lastTerm
  }

  init(decoding reader: inout MessagePackReader) throws(WireError) {
    self.init(header: RaftHeader(protocolVersion: 0), term: 0, lastIndex: 0, lastTerm: 0)
    var fields = RaftHeaderFields()
    for _ in 0..<(try reader.readMapHeader()) {
      switch try reader.readRaw() {
      case "Term": term = try reader.readTerm()
      case "LastLogIndex": lastIndex = try reader.readIndex()
      case "LastLogTerm": lastTerm = try reader.readTerm()
      case let key:
        if try !fields.decode(key, &reader) { try reader.skip() }
      }
    }
    header = fields.header
  }

  func encode(into out: inout [UInt8]) {
    out.packMapHeader(3 + header.fieldCount)
    out.packAddress(header)
    out.packID(header)
    out.pack("LastLogIndex", lastIndex)
    out.pack("LastLogTerm", lastTerm)
    out.packVersion(header)
    out.pack("Term", term)
  }
}

/// The response to `RequestPreVoteRequest`.
public struct RequestPreVoteResponse: Hashable, Sendable {
  /// The responder's protocol version and, if sent, its identity.
  public var header: RaftHeader
  /// The higher of the requested term and the responder's own term.
  public var term: Term
  /// Whether the responder would vote for the candidate; it promises nothing.
  public var granted: Bool

  public init(header: RaftHeader, term: Term, granted: Bool) {
    self.header = header
    self.term = term
    self.granted = granted
  }

  init(decoding reader: inout MessagePackReader) throws(WireError) {
    // The same fields as in a vote response, without `Peers`.
    let vote = try RequestVoteResponse(decoding: &reader)
    self.init(header: vote.header, term: vote.term, granted: vote.granted)
  }

  func encode(into out: inout [UInt8]) {
    out.packMapHeader(2 + header.fieldCount)
    out.packAddress(header)
    out.pack("Granted", granted)
    out.packID(header)
    out.packVersion(header)
    out.pack("Term", term)
  }
}
