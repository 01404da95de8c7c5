import Base
import CYAML

/// A pull parser for YAML, built on libyaml's events. It parses only as far as the requested event.
@safe package final class YAMLEvents {
  /// What an event begins, ends or is.
  package enum Kind {
    /// `isPlain`: neither quoted nor a block.
    case scalar(String, isPlain: Bool)
    case alias(String)
    case sequence, mapping, document
    /// The end of a sequence, a mapping or a document.
    case end
    case endOfText
  }

  /// One step through the text.
  package struct Event {
    package var kind: Kind
    package var anchor: String?
    /// In its long form, such as `tag:yaml.org,2002:str`.
    package var tag: String?
    /// Zero-based.
    package var line: Int
  }

  /// A syntax error, in libyaml's words. Lines are zero-based.
  package struct Fault: Error {
    package let problem: String
    package let line: Int
    /// How many Unicode scalars come before the error.
    package let offset: Int
    /// Such as `while scanning a quoted scalar`; empty if there is none.
    package let context: String
    /// Where that which `context` names begins.
    package let contextLine: Int
  }

  private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
  /// The text's bytes, which must outlive the parser that points into them.
  private let input: UnsafeMutableBufferPointer<UInt8>
  private let isReady: Bool

  package init(_ text: String) {
    // One extra byte gives an empty text a valid address too.
    unsafe input = .allocate(capacity: text.utf8.count + 1)
    _ = unsafe input.initialize(from: text.utf8)
    isReady = unsafe yaml_parser_initialize(parser) == 1
    if isReady { unsafe yaml_parser_set_input_string(parser, input.baseAddress, text.utf8.count) }
  }

  deinit {
    if isReady { unsafe yaml_parser_delete(parser) }
    unsafe parser.deallocate()
    unsafe input.deallocate()
  }

  /// Throws libyaml's message for a syntax error.
  func next() throws(FunctionError) -> Event {
    do { return try read() } catch { throw .call(problem) }
  }

  /// The next event. After a fault, there are no more.
  package func read() throws(Fault) -> Event {
    var event = unsafe yaml_event_t()
    guard isReady, unsafe yaml_parser_parse(parser, &event) == 1 else { throw fault }
    defer { unsafe yaml_event_delete(&event) }
    func make(
      _ kind: Kind, _ anchor: UnsafeMutablePointer<UInt8>? = nil, _ tag: UnsafeMutablePointer<UInt8>? = nil
    ) -> Event {
      unsafe Event(kind: kind, anchor: Self.text(anchor), tag: Self.text(tag), line: event.start_mark.line)
    }
    switch unsafe event.type {
    case YAML_SCALAR_EVENT:
      let scalar = unsafe event.data.scalar
      let text = unsafe String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
        .streamSafe
      return unsafe make(.scalar(text, isPlain: scalar.style == YAML_PLAIN_SCALAR_STYLE), scalar.anchor, scalar.tag)
    case YAML_ALIAS_EVENT: return unsafe make(.alias(Self.text(event.data.alias.anchor) ?? ""))
    case YAML_SEQUENCE_START_EVENT:
      return unsafe make(.sequence, event.data.sequence_start.anchor, event.data.sequence_start.tag)
    case YAML_MAPPING_START_EVENT:
      return unsafe make(.mapping, event.data.mapping_start.anchor, event.data.mapping_start.tag)
    case YAML_DOCUMENT_START_EVENT: return make(.document)
    case YAML_SEQUENCE_END_EVENT, YAML_MAPPING_END_EVENT, YAML_DOCUMENT_END_EVENT: return make(.end)
    case YAML_STREAM_START_EVENT: return try read()
    default: return make(.endOfText)
    }
  }

  private static func text(_ pointer: UnsafeMutablePointer<UInt8>?) -> String? {
    guard let pointer = unsafe pointer else { return nil }
    return unsafe String(cString: pointer)
  }

  private var fault: Fault {
    guard isReady, let words = unsafe parser.pointee.problem else {
      return Fault(problem: "out of memory", line: 0, offset: 0, context: "", contextLine: 0)
    }
    let mark = unsafe parser.pointee.problem_mark
    // A character that YAML forbids is found before there are lines, and has only an offset in bytes.
    let isOfBytes = unsafe parser.pointee.error == YAML_READER_ERROR
    let line = unsafe isOfBytes ? Array(input.prefix(parser.pointee.problem_offset)).count { $0 == 10 } : mark.line
    return unsafe Fault(
      problem: String(cString: words), line: line, offset: mark.index,
      context: parser.pointee.context.map { unsafe String(cString: $0) } ?? "",
      contextLine: parser.pointee.context_mark.line)
  }

  private var problem: String {
    guard isReady, let words = unsafe parser.pointee.problem else { return "out of memory" }
    let mark = unsafe parser.pointee.problem_mark
    // The location is omitted for an error in the first line.
    let place = mark.line == 0 ? "" : "on line \(mark.line + 1), column \(mark.column + 1): "
    return place + (unsafe String(cString: words))
  }
}
