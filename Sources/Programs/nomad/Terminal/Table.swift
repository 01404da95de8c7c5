/// Lays out a list: columns padded to their widest cell, two spaces between them, nothing after the last one.
///
/// - Parameter emptyCell: the text shown in an empty cell.
func table(_ rows: [[String]], emptyCell: String = "<none>") -> String {
  let cells = rows.map { row in row.map { $0.isEmpty ? emptyCell : $0.withoutControls(but: "\n\t") } }
  var widths: [Int] = []
  for row in cells {
    for (column, cell) in row.enumerated() {
      if column == widths.count { widths.append(0) }
      widths[column] = max(widths[column], cell.count)
    }
  }
  return cells.map { row in
    row.enumerated().map { column, cell in
      column == row.count - 1 ? cell : cell + String(repeating: " ", count: widths[column] - cell.count)
    }.joined(separator: "  ")
  }.joined(separator: "\n")
}

/// Lays out one object: `Key = value`, with the keys padded to the widest one.
func keyValues(_ pairs: [(key: String, value: String)]) -> String {
  let width = pairs.map(\.key.count).max() ?? 0
  return pairs.map { pair in
    pair.key + String(repeating: " ", count: width - pair.key.count) + " = "
      + (pair.value.isEmpty ? "<none>" : pair.value)
  }.joined(separator: "\n")
}

/// Formats a size in powers of 1024, with one decimal below ten: `391 MiB`, `1.5 GiB`, `0 B`.
func binarySize(_ bytes: UInt64) -> String {
  if bytes < 10 { return "\(bytes) B" }
  var unit = 0
  var divisor: UInt64 = 1
  let units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"]
  while unit < 6, bytes / divisor >= 1024 {
    divisor *= 1024
    unit += 1
  }
  let tenths = UInt64(Double(bytes) / Double(divisor) * 10 + 0.5)
  if tenths < 100 { return "\(tenths / 10).\(tenths % 10) \(units[unit])" }
  return "\(UInt64(Double(bytes) / Double(divisor) + 0.5)) \(units[unit])"
}

extension String {
  /// Keeps line ends, tabs, and the SGR sequences whose parameters `allowsStyle` accepts, such as `1;31`.
  func forTerminal(allowsStyle: (String) -> Bool) -> String {
    // Split at ESC (0x1B). Each ESC is put back if it begins an allowed style, and otherwise becomes `?`.
    let pieces = replacing("\r\n", with: "\n").utf8.split(separator: 0x1B, omittingEmptySubsequences: false)
    var result = ""
    for (index, piece) in pieces.enumerated() {
      if index > 0 {
        let code = piece.dropFirst().prefix { "0123456789;:".utf8.contains($0) }
        let isStyle = piece.first == UInt8(ascii: "[") && piece.dropFirst(1 + code.count).first == UInt8(ascii: "m")
        result += isStyle && allowsStyle(String(decoding: code, as: UTF8.self)) ? "\u{1B}" : "?"
      }
      result += String(decoding: piece, as: UTF8.self).withoutControls(but: "\n\t")
    }
    return result
  }
}
