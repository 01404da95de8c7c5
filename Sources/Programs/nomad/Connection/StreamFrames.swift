import Base
import Flags
import HTTP

/// Decodes the frames of a followed file. These are consecutive JSON objects, which a read may split at any byte. Empty
/// objects are keepalives.
struct StreamFrames {
  private var buffer: [UInt8] = []
  private var depth = 0
  private var isInString = false
  private var isEscaped = false

  static let frameBytesMax = 16 << 20

  /// Takes the next bytes of the stream, and returns the file content of the frames that they complete. The end of a
  /// frame is found by counting the braces outside strings.
  mutating func content(of part: [UInt8]) -> [UInt8] {
    var content: [UInt8] = []
    for byte in part {
      if buffer.count < Self.frameBytesMax { buffer.append(byte) }
      if isEscaped {
        isEscaped = false
      } else if isInString {
        if byte == UInt8(ascii: "\\") { isEscaped = true }
        if byte == UInt8(ascii: "\"") { isInString = false }
      } else if byte == UInt8(ascii: "\"") {
        isInString = true
      } else if byte == UInt8(ascii: "{") {
        depth += 1
      } else if byte == UInt8(ascii: "}") {
        depth -= 1
        guard depth <= 0 else { continue }
        if let text = (try? JSONValue(parsing: buffer))?.as(StreamFrameView.self).data,
          let data = try? Base64.decode(text)
        {
          content += data
        }
        buffer = []
        depth = 0
      }
    }
    return content
  }
}

/// Returns the last `count` lines of `bytes`.
func lastLines(_ count: Int, of bytes: [UInt8]) -> [UInt8] {
  var lines = 0
  for position in bytes.indices.dropLast().reversed() where bytes[position] == UInt8(ascii: "\n") {
    lines += 1
    if lines == count { return Array(bytes[(position + 1)...]) }
  }
  return bytes
}

/// Which part of a file `-tail`, `-n` and `-c` ask for.
struct TailOptions {
  static let options: [Option] = [
    Option(.f, help: "Follow the output until interrupted."), Option(.tail, help: "Show only the end of the file."),
    Option(.n, .integer(0 ... .max), "<lines>", "With -tail: the number of lines. Default: 10"),
    Option(.c, .integer(0 ... .max), "<bytes>", "With -tail: the number of bytes."),
  ]

  /// The number of lines to show; `nil` when `-c` counts bytes instead.
  let lines: Int?
  let bytes: Int
  let isTail: Bool
  let follows: Bool

  /// Estimated line length, used to decide how much to fetch first.
  private static let bytesPerLine = 120
  /// Lines are counted in memory, so the search for their start ends here.
  private static let lineBytesMax = 64 << 20

  init(_ call: Invocation) {
    let flags = call.flags
    if !flags.bool(.tail), flags.isGiven(.n) || flags.isGiven(.c) {
      call.console.printHint("-n and -c have no effect without -tail.")
    }
    follows = flags.bool(.f)
    isTail = flags.bool(.tail)
    if let count = flags.ifGiven(.c, flags.integer) {
      lines = nil
      bytes = count
    } else {
      let count = flags.ifGiven(.n, flags.integer) ?? 10
      lines = count
      bytes = min(count, .max / Self.bytesPerLine) * Self.bytesPerLine
    }
  }

  /// Returns the lines that `-tail` asks for, or `nil` if it counts none. `readLast` returns a number of bytes from the
  /// end of the file, and is asked for more until the first line is whole.
  func fetchLines(_ readLast: (Int) throws(ClientError) -> [UInt8]) throws(ClientError) -> [UInt8]? {
    guard isTail, let lines, lines > 0 else { return nil }
    var count = bytes
    while true {
      let content = try readLast(count)
      let wanted = lastLines(lines, of: content)
      if wanted.count < content.count || content.count < count { return wanted }
      guard count < Self.lineBytesMax else {
        throw ClientError(text: "the last \(lines) lines are too long; use -c to ask for a number of bytes")
      }
      count = min(count * 4, Self.lineBytesMax)
    }
  }

  func trimmed(_ content: [UInt8]) -> [UInt8] {
    guard isTail, let lines else { return content }
    return lastLines(lines, of: content)
  }
}
