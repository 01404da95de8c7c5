/// `yamldecode`: one document with blocks, flow collections, all scalar styles, anchors and merge keys. Tags other than
/// `!!str` are ignored; complex keys are not supported.
struct YAMLReader {
  /// A line without its indentation; comments and empty lines are kept, as block scalars may contain them.
  private struct Line {
    var number: Int
    var indentation: Int
    var text: String

    var isEmpty: Bool { text.isEmpty || text.hasPrefix("#") }
  }

  private var lines: [Line] = []
  private var next = 0
  private var anchors: [String: Value] = [:]
  /// Limits work that grows faster than the input: aliases, and values that span lines.
  private var budget = 100_000

  static let maximumDepth = 64

  static func value(_ text: String) throws(FunctionError) -> Value {
    var reader = YAMLReader()
    for (number, line) in text.parts(separatedBy: "\n").enumerated() {
      let line = line.last == "\r" ? line.dropLast() : line[...]
      let spaces = line.prefix { $0 == " " }.count
      reader.lines.append(Line(number: number + 1, indentation: spaces, text: String(line.dropFirst(spaces))))
    }
    // A trailing newline does not start another line.
    if reader.lines.last?.text.isEmpty == true { reader.lines.removeLast() }
    reader.skipEmpty()
    if let line = reader.line, line.text == "---" || line.text.hasPrefix("--- ") {
      let rest = String(line.text.dropFirst(3).drop { $0 == " " })
      if rest.isEmpty {
        reader.next += 1
      } else {
        reader.lines[reader.next] = Line(number: line.number, indentation: 4, text: rest)
      }
      reader.skipEmpty()
    }
    guard reader.line != nil else { throw .call("on line 1, column 1: missing start of document") }
    let value = try reader.node(above: -1, depth: 0)
    reader.skipEmpty()
    if let line = reader.line, line.text != "..." {
      // Nomad counts this line from 0.
      throw .call("on line \(line.number - 1), column 1: unexpected extra content after value")
    }
    return value
  }

  private var line: Line? { next < lines.count ? lines[next] : nil }

  private mutating func skipEmpty() { while let line, line.isEmpty { next += 1 } }

  /// The next line with content, if it belongs to a block that began at this indentation or further left.
  private mutating func line(above indentation: Int) -> Line? {
    skipEmpty()
    guard let line, line.indentation > indentation, line.indentation > 0 || line.text != "---" && line.text != "..."
    else {
      return nil
    }
    return line
  }

  private func error(_ text: String) -> FunctionError { .call(text) }

  // MARK: Blocks

  private mutating func node(above indentation: Int, depth: Int) throws(FunctionError) -> Value {
    guard depth < Self.maximumDepth else { throw error("nested too deeply") }
    guard let line = line(above: indentation) else { return .null }
    if Self.isItem(line.text) { return try sequence(at: line.indentation, depth: depth) }
    if Self.keyEnd(line.text) != nil { return try mapping(at: line.indentation, depth: depth) }
    next += 1
    return try inline(line.text, indentation: indentation, depth: depth)
  }

  private static func isItem(_ text: String) -> Bool { text == "-" || text.hasPrefix("- ") }

  private mutating func sequence(at indentation: Int, depth: Int) throws(FunctionError) -> Value {
    var elements: [Value] = []
    while let line = line(above: indentation - 1), line.indentation == indentation, Self.isItem(line.text) {
      let rest = line.text.dropFirst().drop { $0 == " " }
      if rest.isEmpty || rest.hasPrefix("#") {
        next += 1
        elements.append(try node(above: indentation, depth: depth + 1))
        continue
      }
      // The text after the dash starts a new block at that column.
      let column = indentation + line.text.count - rest.count
      lines[next] = Line(number: line.number, indentation: column, text: String(rest))
      elements.append(try node(above: indentation, depth: depth + 1))
    }
    return .tuple(elements)
  }

  private mutating func mapping(at indentation: Int, depth: Int) throws(FunctionError) -> Value {
    var members: [Value.Member] = []
    var merged: [Value.Member] = []
    while let line = line(above: indentation - 1), line.indentation == indentation, !Self.isItem(line.text) {
      guard let end = Self.keyEnd(line.text) else { throw error("could not find expected ':'") }
      next += 1
      let name = try key(String(line.text[..<end]))
      let rest = String(line.text[line.text.index(after: end)...].drop { $0 == " " || $0 == "\t" })
      let value: Value
      if rest.isEmpty || rest.hasPrefix("#") {
        // A list may have the same indentation as its key.
        skipEmpty()
        if let following = self.line, following.indentation == indentation, Self.isItem(following.text) {
          value = try sequence(at: indentation, depth: depth + 1)
        } else {
          value = try node(above: indentation, depth: depth + 1)
        }
      } else {
        let unanchored = rest.hasPrefix("&") ? String(rest.drop { $0 != " " }.drop { $0 == " " }) : rest
        if Self.keyEnd(unanchored) != nil { throw error("mapping values are not allowed in this context") }
        value = try inline(rest, indentation: indentation, depth: depth + 1)
      }
      if name == "<<" {
        for part in value.elements ?? [value] { merged += part.members ?? [] }
      } else {
        members.append(.init(name: name, value: value))
      }
    }
    return .object(Value.members(merged + members))
  }

  private func key(_ text: String) throws(FunctionError) -> String {
    var flow = YAMLFlow(text, anchors: anchors)
    let value = try flow.value(depth: 0, isKey: true)
    guard flow.isAtEnd, let name = try? value.converted(to: .string) else { throw error("invalid map key") }
    return name == .null ? "null" : name.text
  }

  /// The colon that ends a key: outside quotes and brackets, with a space or nothing after it.
  private static func keyEnd(_ text: String) -> String.Index? {
    var quote: Character?
    var open = 0
    var index = text.startIndex
    var before: Character = " "
    while index < text.endIndex {
      let character = text[index]
      let following = text.index(after: index)
      if let current = quote {
        if character == "\\", current == "\"" {
          index = following < text.endIndex ? text.index(after: following) : following
          continue
        }
        if character == current { quote = nil }
      } else if (character == "\"" || character == "'") && (before == " " || open > 0) {
        quote = character
      } else if "[{".contains(character), index == text.startIndex || open > 0 {
        open += 1
      } else if "]}".contains(character), open > 0 {
        open -= 1
      } else if character == "#", before == " " {
        return nil
      } else if character == ":", open == 0, following == text.endIndex || " \t".contains(text[following]) {
        return index
      }
      before = character
      index = following
    }
    return nil
  }

  // MARK: Values after a name or a dash

  private mutating func inline(_ text: String, indentation: Int, depth: Int) throws(FunctionError) -> Value {
    guard depth < Self.maximumDepth else { throw error("nested too deeply") }
    switch text.first {
    case "&":
      let name = String(text.dropFirst().prefix { $0 != " " })
      let rest = String(text.dropFirst(name.count + 1).drop { $0 == " " })
      let value =
        rest.isEmpty
        ? try node(above: indentation, depth: depth + 1) : try inline(rest, indentation: indentation, depth: depth + 1)
      anchors[name] = value
      return value
    case "!":
      let rest = String(text.drop { $0 != " " }.drop { $0 == " " })
      let value =
        rest.isEmpty
        ? try node(above: indentation, depth: depth + 1) : try inline(rest, indentation: indentation, depth: depth + 1)
      return text.hasPrefix("!!str") ? (try? value.converted(to: .string)) ?? value : value
    case "|", ">": return .string(textBlock(text, above: indentation))
    default: break
    }
    // Quoted text, brackets and plain text may continue on the following lines.
    var whole = text
    var flow = YAMLFlow(whole, anchors: anchors)
    while !flow.isComplete, let line = line(above: indentation) {
      whole += " " + line.text
      budget -= whole.utf8.count / 256
      guard budget > 0 else { throw error("a value spans too many lines") }
      next += 1
      flow = YAMLFlow(whole, anchors: anchors)
    }
    flow.budget = budget
    let value = try flow.value(depth: 0)
    budget = flow.budget
    guard flow.isAtEnd else { throw error("did not find expected <document start>") }
    return value
  }

  /// `|` keeps newlines, `>` folds them into spaces; `-` and `+` control trailing newlines.
  private mutating func textBlock(_ header: String, above indentation: Int) -> String {
    var block: [Line] = []
    while let line, line.indentation > indentation || line.text.isEmpty {
      block.append(line)
      next += 1
    }
    let explicit = header.compactMap(\.wholeNumberValue).first.map { max(indentation, 0) + $0 }
    let left = explicit ?? block.first { !$0.text.isEmpty }?.indentation ?? 0
    var texts = block.map { line in
      line.text.isEmpty ? "" : String(repeating: " ", count: max(line.indentation - left, 0)) + line.text
    }
    var empty = 0
    while texts.last?.isEmpty == true {
      texts.removeLast()
      empty += 1
    }
    guard !texts.isEmpty else { return "" }
    var text = texts[0]
    for (before, line) in zip(texts, texts.dropFirst()) {
      let isFolded = header.hasPrefix(">") && !line.hasPrefix(" ") && !before.hasPrefix(" ")
      if !isFolded { text += "\n" } else if line.isEmpty { text += "\n" } else if !before.isEmpty { text += " " }
      text += line
    }
    if header.contains("-") { return text }
    return text + String(repeating: "\n", count: header.contains("+") ? empty + 1 : 1)
  }
}
