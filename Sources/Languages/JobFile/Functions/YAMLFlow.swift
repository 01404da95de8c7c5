/// Parses YAML flow style: `[a, {b: c}]`, quoted and plain scalars.
struct YAMLFlow {
  private let characters: [Character]
  private let anchors: [String: Value]
  private var offset = 0
  /// The weight that aliases may still add. Nested ones grow exponentially.
  var budget = 16

  init(_ text: String, anchors: [String: Value]) {
    characters = Array(text)
    self.anchors = anchors
  }

  private var next: Character? { offset < characters.count ? characters[offset] : nil }

  private mutating func skipWhitespace() { while next == " " || next == "\t" { offset += 1 } }

  var isAtEnd: Bool {
    let rest = characters[min(offset, characters.count)...].drop { $0 == " " || $0 == "\t" }
    return rest.isEmpty || rest.first == "#"
  }

  /// Brackets and quotes are closed. Plain text always continues.
  var isComplete: Bool {
    guard let first = characters.first, "[{\"'".contains(first) else { return false }
    var open = 0
    var quote: Character?
    var index = 0
    while index < characters.count {
      let character = characters[index]
      if let current = quote {
        if character == "\\", current == "\"" { index += 1 } else if character == current { quote = nil }
      } else if character == "\"" || character == "'" {
        quote = character
      } else if "[{".contains(character) {
        open += 1
      } else if "]}".contains(character) {
        open -= 1
      }
      index += 1
    }
    return quote == nil && open <= 0
  }

  mutating func value(depth: Int, isKey: Bool = false) throws(FunctionError) -> Value {
    guard depth < YAMLReader.maximumDepth else { throw .call("nested too deeply") }
    skipWhitespace()
    switch next {
    case "[":
      offset += 1
      var elements: [Value] = []
      while true {
        skipWhitespace()
        if next == "]" { break }
        elements.append(try value(depth: depth + 1))
        try separator("]", "did not find expected ',' or ']'")
      }
      offset += 1
      return .tuple(elements)
    case "{":
      offset += 1
      var members: [Value.Member] = []
      while true {
        skipWhitespace()
        if next == "}" { break }
        let key = try value(depth: depth + 1, isKey: true)
        skipWhitespace()
        var member = Value.null
        if next == ":" {
          offset += 1
          member = try value(depth: depth + 1)
        }
        members.append(.init(name: (try? key.converted(to: .string))?.text ?? "", value: member))
        try separator("}", "did not find expected ',' or '}'")
      }
      offset += 1
      return .object(Value.members(members))
    case "\"": return .string(try doubleQuoted())
    case "'": return .string(try singleQuoted())
    case "*":
      let name = String(characters[(offset + 1)...].prefix { !" ,]}".contains($0) })
      offset += name.count + 1
      guard let value = anchors[name] else { throw .call("reference to undefined anchor \"\(name)\"") }
      guard let weight = value.weight(limit: budget, depth: YAMLReader.maximumDepth), weight < budget else {
        throw .call("too many aliases")
      }
      budget -= weight
      return value
    default: return YAMLScalar.value(plain(isFlow: depth > 0, isKey: isKey))
    }
  }

  private mutating func separator(_ end: Character, _ reason: String) throws(FunctionError) {
    skipWhitespace()
    if next == "," { offset += 1 } else if next != end { throw .call(reason) }
  }

  private mutating func plain(isFlow: Bool, isKey: Bool) -> String {
    var text = ""
    while let character = next {
      if isFlow, ",[]{}".contains(character) { break }
      let following = offset + 1 < characters.count ? characters[offset + 1] : " "
      if character == ":", isFlow || isKey, " ,]}".contains(following) { break }
      if character == "#", text.isEmpty || text.last == " " { break }
      text.append(character)
      offset += 1
    }
    while text.last == " " || text.last == "\t" { text.removeLast() }
    return text
  }

  private mutating func singleQuoted() throws(FunctionError) -> String {
    var text = ""
    offset += 1
    while let character = next {
      offset += 1
      if character == "'" {
        guard next == "'" else { return text }
        offset += 1
      }
      text.append(character)
    }
    throw .call("found unexpected end of stream")
  }

  private mutating func doubleQuoted() throws(FunctionError) -> String {
    let plain: [Character: String] = [
      "n": "\n", "t": "\t", "r": "\r", "0": "\0", "\"": "\"", "\\": "\\", "/": "/", " ": " ", "a": "\u{7}",
      "b": "\u{8}",
      "e": "\u{1B}", "f": "\u{C}", "v": "\u{B}",
    ]
    let sizes: [Character: Int] = ["x": 2, "u": 4, "U": 8]
    var text = ""
    offset += 1
    while let character = next {
      offset += 1
      if character == "\"" { return text }
      guard character == "\\", let letter = next else {
        text.append(character)
        continue
      }
      offset += 1
      if let replacement = plain[letter] {
        text += replacement
      } else if let size = sizes[letter] {
        let digits = String(characters[offset...].prefix(size))
        guard digits.count == size, let code = UInt32(digits, radix: 16), let scalar = Unicode.Scalar(code) else {
          throw .call("did not find expected hexdecimal number")
        }
        text.unicodeScalars.append(scalar)
        offset += size
      } else {
        throw .call("found unknown escape character")
      }
    }
    throw .call("found unexpected end of stream")
  }
}
