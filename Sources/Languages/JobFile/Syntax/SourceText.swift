import Base

/// A named document, and source locations for messages.
struct SourceText: Sendable {
  /// Job files are handwritten; anything larger is probably the wrong file (a log, an image).
  static let byteCountMax = 4 << 20

  let name: String
  let bytes: [UInt8]
  /// Whether its strings stay as they are. A job file composes them (NFC).
  var keepsBytes = false
  /// The position of the first byte, for a string that is part of a larger document.
  private let firstLine: Int
  private let firstColumn: Int
  /// Where lines begin.
  private let lineStarts: [Int]

  init(name: String, bytes: [UInt8], firstLine: Int = 1, firstColumn: Int = 1) {
    self.name = name
    self.bytes = bytes
    let start = bytes.starts(with: Self.byteOrderMark) ? Self.byteOrderMark.count : 0
    lineStarts = [start] + bytes.indices.lazy.filter { bytes[$0] == 0x0A }.map { $0 + 1 }
    self.firstLine = firstLine
    self.firstColumn = firstColumn
  }

  /// `0` beyond the end, so that looking ahead needs no check.
  subscript(offset: Int) -> UInt8 { offset >= 0 && offset < bytes.count ? bytes[offset] : 0 }

  func text(_ range: Range<Int>) -> String {
    String(decoding: bytes[range.clamped(to: 0..<bytes.count)], as: UTF8.self)
  }

  /// `FILE:LINE,COLUMN-COLUMN`, or `FILE:LINE,COLUMN-LINE,COLUMN` when it spans lines. Lines and columns count from 1,
  /// columns in grapheme clusters; the end is exclusive.
  func place(_ range: Range<Int>) -> String {
    let start = position(range.lowerBound)
    let end = position(range.upperBound)
    let last = start.line == end.line ? "\(end.column)" : "\(end.line),\(end.column)"
    return "\(name):\(start.line),\(start.column)-\(last)"
  }

  func position(_ offset: Int) -> (line: Int, column: Int) {
    let offset = min(max(offset, lineStarts[0]), bytes.count)
    let line = firstPosition(of: lineStarts.count) { lineStarts[$0] > offset } - 1
    let column = String(decoding: bytes[lineStarts[line]..<offset], as: UTF8.self).count
    return (line + firstLine, column + (line == 0 ? firstColumn : 1))
  }

  static let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]
}
