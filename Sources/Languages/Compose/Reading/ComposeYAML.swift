import Base
import CYAML

/// Reads YAML with libyaml, keeping lines and tags. Aliases and `<<` are resolved, and all scalars stay text.
@safe struct ComposeYAML {
  private var document = unsafe yaml_document_t()
  private let file: ComposePlace
  /// Aliases can multiply a small text, or contain themselves.
  private var valuesLeft = 100_000
  private static let depthMax = 64

  static func value(of text: String, in file: ComposePlace) throws -> ComposeValue {
    let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    defer { unsafe parser.deallocate() }
    guard unsafe yaml_parser_initialize(parser) == 1 else { throw ComposeError("Out of memory.", at: file) }
    defer { unsafe yaml_parser_delete(parser) }
    var reader = ComposeYAML(file)
    // The extra byte gives an empty text an address.
    let isLoaded = unsafe (Array(text.utf8) + [0]).withUnsafeBufferPointer { input in
      unsafe yaml_parser_set_input_string(parser, input.baseAddress, input.count - 1)
      return unsafe yaml_parser_load(parser, &reader.document) == 1
    }
    guard isLoaded else {
      let problem = unsafe parser.pointee.problem.map { unsafe String(cString: $0) } ?? "out of memory"
      throw ComposeError("This is not YAML: \(problem).", at: reader.place(unsafe parser.pointee.problem_mark))
    }
    defer { unsafe yaml_document_delete(&reader.document) }
    return try reader.value(1, depth: 0)
  }

  private init(_ file: ComposePlace) { self.file = file }

  private func place(_ mark: yaml_mark_t) -> ComposePlace {
    ComposePlace(file: file.file, base: file.base, line: mark.line + 1)
  }

  private mutating func value(_ index: Int32, depth: Int) throws -> ComposeValue {
    let result = ComposeValue(.null, at: file)
    guard let node = unsafe yaml_document_get_node(&document, index)?.pointee else { return result }
    result.place = place(unsafe node.start_mark)
    result.tag = unsafe String(cString: node.tag)
    valuesLeft -= 1
    guard valuesLeft > 0, depth < Self.depthMax else { throw result.expected("fewer aliases and levels") }
    switch unsafe node.type {
    case YAML_SEQUENCE_NODE:
      let items = unsafe node.data.sequence.items
      let indexes = unsafe Array(UnsafeBufferPointer(start: items.start, count: items.top - items.start))
      result.content = .list(try indexes.map { try value($0, depth: depth + 1) })
    case YAML_MAPPING_NODE:
      let stack = unsafe node.data.mapping.pairs
      let pairs = unsafe Array(UnsafeBufferPointer(start: stack.start, count: stack.top - stack.start))
      result.content = .map([])
      for pair in pairs {
        let key = try value(pair.key, depth: depth + 1)
        let member = try value(pair.value, depth: depth + 1)
        member.place = key.place
        if key.text == "<<" {
          for (name, merged) in member.elements.flatMap(\.members) where result.peek(name) == nil {
            result.set(name, merged)
          }
        } else {
          result.set(try key.string(), member)
        }
      }
    default:
      let scalar = unsafe node.data.scalar
      let text = unsafe String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
      let isPlain = unsafe scalar.style == YAML_PLAIN_SCALAR_STYLE
      if isPlain, text.isEmpty || text.isOne(of: "~ null Null NULL") { break }
      result.content = .text(isPlain && text.isOne(of: "True TRUE False FALSE") ? text.lowercased() : text)
    }
    return result
  }
}
