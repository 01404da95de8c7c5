import Base
import Crypto

/// The format in which mounted files travel (docs/internals/mounts.md). A pack has a line with a salt, and then for
/// each entry a line and its content.
package enum FilePack {
  /// The line `KIND MODE SIZE PATH`.
  package struct Entry: Equatable, Sendable {
    package enum Kind: String, Sendable {
      /// The content of a link is its target.
      case file, link, folder
    }

    package var kind: Kind
    package var mode: UInt32
    package var size: Int
    /// `escaped`, with a slash before each name. It is empty for the mounted file or folder itself.
    package var path: String

    package init(_ kind: Kind, mode: UInt32, size: Int, path: String) {
      self.kind = kind
      self.mode = mode
      self.size = size
      self.path = path
    }

    /// Nil for a line that is no entry.
    package init?(line: ArraySlice<UInt8>) {
      let words = String(decoding: line, as: UTF8.self).split(separator: " ", omittingEmptySubsequences: false)
      guard words.count == 4, let kind = Kind(rawValue: String(words[0])), let mode = UInt32(words[1], radix: 8),
        let size = Int(words[2]), size >= 0, mode <= 0o777
      else { return nil }
      self.init(kind, mode: mode, size: size, path: String(words[3]))
    }

    package var line: [UInt8] { Array("\(kind.rawValue) \(String(mode, radix: 8)) \(size) \(path)\n".utf8) }
  }

  /// Enough for the longest path that the kernel takes, if each byte is escaped.
  package static let lineBytesMax: Int = 16 << 10
  /// The unit in which `hash` reads a file.
  package static let chunkBytes: Int = 1 << 20

  /// Writes each byte that is not visible ASCII, and the percent sign, as `%` and two digits.
  package static func escaped(_ bytes: [UInt8]) -> String {
    var text: [UInt8] = []
    for byte in bytes {
      if byte > 0x20, byte < 0x7F, byte != UInt8(ascii: "%") {
        text.append(byte)
      } else {
        text += [UInt8(ascii: "%")] + [byte].hexadecimal.utf8
      }
    }
    return String(decoding: text, as: UTF8.self)
  }

  /// Identifies the content of a file, both in a checkout and on a client.
  package static func hash(size: Int, read: (Range<Int>) throws -> [UInt8]) rethrows -> String {
    var digests: [UInt8] = []
    for offset in stride(from: 0, to: size, by: chunkBytes) {
      digests += Digest.sha256.of(try read(offset..<min(size, offset + chunkBytes))) ?? []
    }
    return hash(ofDigests: digests)
  }

  /// The same, given the SHA-256 of each chunk.
  package static func hash(ofDigests digests: [UInt8]) -> String {
    (Digest.sha256.of(digests) ?? []).prefix(16).hexadecimal
  }
}
