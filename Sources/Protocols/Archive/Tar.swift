import Base

/// The part of the tar format (POSIX ustar) that snapshots and images need: regular files with short names. It is here
/// because it takes only a hundred lines, and everything else a library would accept (links, sparse files, paths) must
/// be rejected anyway.
package enum Tar {
  package static let blockBytes = 512
  /// The most files accepted in an archive. A snapshot has three, and a backup up to five.
  static let filesMax = 16

  package enum Failure: Error, Hashable {
    case truncated
    case badHeader(String)
    case tooManyFiles

    var text: String {
      switch self {
      case .truncated: "failed to read or write snapshot data: unexpected EOF"
      case .badHeader(let what): "archive/tar: invalid tar header (\(what))"
      case .tooManyFiles: "archive/tar: too many files"
      }
    }
  }

  // MARK: Writing

  /// The two zero blocks that end an archive.
  package static let end = [UInt8](repeating: 0, count: 2 * blockBytes)

  /// The header, content and padding of one file. `unixSeconds` becomes its modification time.
  package static func file(_ name: String, _ content: [UInt8], _ unixSeconds: Int64) -> [UInt8] {
    header(name, content.count, unixSeconds) + content + padding(after: content.count)
  }

  package static func padding(after size: Int) -> [UInt8] {
    [UInt8](repeating: 0, count: (blockBytes - size % blockBytes) % blockBytes)
  }

  package static func header(_ name: String, _ size: Int, _ unixSeconds: Int64) -> [UInt8] {
    var block = [UInt8](repeating: 0, count: blockBytes)
    func put(_ text: String, at offset: Int) {
      for (position, byte) in text.utf8.enumerated() { block[offset + position] = byte }
    }
    func octal(_ value: Int64, digits: Int) -> String {
      let text = String(max(0, value), radix: 8)
      return String(repeating: "0", count: max(0, digits - text.count)) + text.suffix(digits)
    }
    precondition(name.utf8.count <= 100)
    // The ustar fields by offset: name 0, mode 100, user ID 108, group ID 116, size 124, modification time 136,
    // checksum 148, type 156, magic 257, version 263. The checksum is computed with spaces in its own field.
    put(name, at: 0)
    put(octal(0o600, digits: 7), at: 100)
    put(octal(0, digits: 7), at: 108)
    put(octal(0, digits: 7), at: 116)
    if size < 1 << 33 {
      put(octal(Int64(size), digits: 11), at: 124)
    } else {
      // Sizes above eight gigabytes use the binary form.
      block[124] = 0x80
      for position in 0..<8 {
        block[128 + position] = UInt8(truncatingIfNeeded: size >> (8 * (7 - position)))
      }
    }
    put(octal(unixSeconds, digits: 11), at: 136)
    put("        ", at: 148)
    block[156] = UInt8(ascii: "0")
    put("ustar", at: 257)
    put("00", at: 263)
    let sum = block.reduce(0) { $0 + Int64($1) }
    put(octal(sum, digits: 6) + "\0 ", at: 148)
    return block
  }

  // MARK: Reading

  package static func parse(_ block: ArraySlice<UInt8>) throws(Failure) -> (name: String, size: Int, type: UInt8) {
    let start = block.startIndex
    func field(_ offset: Int, _ count: Int) -> ArraySlice<UInt8> { block[(start + offset)..<(start + offset + count)] }
    // The checksum's own field counts as spaces (ASCII 32).
    let sum = block.indices.reduce(0) { total, index in
      total + (148..<156 ~= index - start ? 32 : Int(block[index]))
    }
    guard octal(field(148, 8)) == sum else { throw .badHeader("checksum") }
    let name = field(0, 100).prefix { $0 != 0 }
    // The field at offset 345 is the directory prefix of a long name, which a snapshot never has.
    guard !name.isEmpty, field(345, 155).first == 0, let text = String(validating: name, as: UTF8.self) else {
      throw .badHeader("name")
    }
    guard let size = size(field(124, 12)) else { throw .badHeader("size") }
    return (text, size, block[start + 156])
  }

  /// Parses a size: octal text, or a big-endian number after the marker byte 0x80.
  private static func size(_ field: ArraySlice<UInt8>) -> Int? {
    guard field.first == 0x80 else { return octal(field) }
    var value = 0
    for byte in field.dropFirst() {
      guard value < 1 << 47 else { return nil }
      value = value << 8 | Int(byte)
    }
    return value
  }

  /// Octal digits with spaces or zeros around them; nil for anything else.
  private static func octal(_ field: ArraySlice<UInt8>) -> Int? {
    var value = 0
    var digits = 0
    var isPastDigits = false
    for byte in field {
      switch byte {
      case 0x30...0x37 where !isPastDigits:
        guard value < 1 << 55 else { return nil }
        value = value << 3 | Int(byte - 0x30)
        digits += 1
      case 0, 0x20: isPastDigits = digits > 0
      default: return nil
      }
    }
    return digits > 0 ? value : nil
  }
}

/// Reads the files of a tar archive from chunks of any size.
struct TarReader {
  /// The names of the files read so far, in order.
  private(set) var names: [String] = []
  private var header: [UInt8] = []
  /// The remaining content and padding bytes of the current entry, and whether the entry is a file.
  private var (content, padding, isFile) = (0, 0, false)
  private var hasEnded = false

  /// Calls `body` with each chunk of a file's content, and the file's name. Throws `Tar.Failure`, or what `body`
  /// throws.
  mutating func feed(_ bytes: RawSpan, _ body: (_ name: String, RawSpan) throws -> Void) throws {
    var offset = 0
    while offset < bytes.byteCount, !hasEnded {
      let wanted = content > 0 ? content : padding > 0 ? padding : Tar.blockBytes - header.count
      let part = bytes.extracting(offset..<offset + min(wanted, bytes.byteCount - offset))
      offset += part.byteCount
      if content > 0 {
        content -= part.byteCount
        if isFile, let name = names.last { try body(name, part) }
      } else if padding > 0 {
        padding -= part.byteCount
      } else {
        header.append(contentsOf: part)
        if header.count == Tar.blockBytes { try beginEntry() }
      }
    }
  }

  /// Throws unless the end of the archive has been seen.
  func finish() throws(Tar.Failure) { guard hasEnded else { throw .truncated } }

  private mutating func beginEntry() throws(Tar.Failure) {
    defer { header = [] }
    if header.allSatisfy({ $0 == 0 }) {
      hasEnded = true
      return
    }
    let (name, size, type) = try Tar.parse(header[...])
    content = size
    padding = Tar.padding(after: size).count
    isFile = type == UInt8(ascii: "0") || type == 0
    if isFile {
      guard names.count < Tar.filesMax else { throw .tooManyFiles }
      names.append(name)
    } else if type != UInt8(ascii: "g"), type != UInt8(ascii: "x") {
      // Extended (pax) headers, of types `g` and `x`, are skipped. Any other entry that is not a file is an error.
      throw .badHeader("\(name) is not a regular file")
    }
  }
}
