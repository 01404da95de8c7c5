/// Parses CSV. The first line names the columns.
enum CSVText {
  static func value(_ text: String) throws(FunctionError) -> Value {
    var lines = try rows(text)
    guard !lines.isEmpty else { throw .call("the text is empty; begin it with a line of column names") }
    let names = lines.removeFirst().fields
    var seen: Set<String> = []
    for name in names where !seen.insert(name).inserted {
      throw .call("two columns are called \"\(name)\"; rename one")
    }
    var rows: [Value] = []
    for line in lines {
      guard line.fields.count == names.count else {
        throw .call("line \(line.number) needs as many fields as the first line")
      }
      rows.append(.object(Value.members(zip(names, line.fields).map { .init(name: $0, value: .string($1)) })))
    }
    return .list(rows, of: .object(names.sorted().map { .init(name: $0, type: .string) }))
  }

  private struct Row {
    var number: Int
    var fields: [String]
  }

  /// Empty lines are skipped.
  private static func rows(_ text: String) throws(FunctionError) -> [Row] {
    var rest = Array(text.utf8)[...]
    var rows: [Row] = []
    var line = 1
    while !rest.isEmpty {
      if rest.first == 0x0A || rest.starts(with: [0x0D, 0x0A]) {
        rest.removeFirst(rest.first == 0x0A ? 1 : 2)
        line += 1
        continue
      }
      var row = Row(number: line, fields: [])
      var isLast = false
      while !isLast { row.fields.append(try field(&rest, &line, &isLast)) }
      rows.append(row)
    }
    return rows
  }

  /// Consumes a field and the comma or newline after it.
  private static func field(
    _ rest: inout ArraySlice<UInt8>, _ line: inout Int, _ isLast: inout Bool
  ) throws(FunctionError) -> String {
    var bytes: [UInt8] = []
    let isQuoted = rest.first == UInt8(ascii: "\"")
    if isQuoted {
      rest.removeFirst()
      while true {
        guard let byte = rest.popFirst() else {
          throw .call("on line \(line), end the quoted field with \" and double each \" inside it")
        }
        if byte == 0x0A { line += 1 }
        if byte == UInt8(ascii: "\"") {
          guard rest.first == byte else { break }
          rest.removeFirst()
        }
        bytes.append(byte)
      }
    }
    while let byte = rest.popFirst() {
      switch byte {
      case UInt8(ascii: ","): return String(decoding: bytes, as: UTF8.self)
      case 0x0A:
        line += 1
        isLast = true
        return String(decoding: bytes, as: UTF8.self)
      case 0x0D where rest.first == 0x0A: continue
      case _ where isQuoted: throw .call("on line \(line), end the quoted field with \" and double each \" inside it")
      case UInt8(ascii: "\""): throw .call("on line \(line), put the field in quotes and double each \" inside it")
      default: bytes.append(byte)
      }
    }
    isLast = true
    return String(decoding: bytes, as: UTF8.self)
  }
}
