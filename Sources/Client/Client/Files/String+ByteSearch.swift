/// Searches for texts of which a job chooses both. The standard library's searches can take quadratic time.
extension String {
  func containsBytes(of part: String) -> Bool { !byteOffsets(of: part, countMax: 1).isEmpty }

  /// Replaces each occurrence of `part`, also one that splits a `Character`. An empty `part` occurs nowhere.
  public func replacingBytes(of part: String, with replacement: String) -> String {
    let offsets = byteOffsets(of: part, countMax: .max)
    guard !offsets.isEmpty else { return self }
    let bytes = Array(utf8)
    let inserted = Array(replacement.utf8)
    var result: [UInt8] = []
    var copied = 0
    for offset in offsets {
      result.append(contentsOf: bytes[copied..<offset])
      result.append(contentsOf: inserted)
      copied = offset + part.utf8.count
    }
    result.append(contentsOf: bytes[copied...])
    return String(decoding: result, as: UTF8.self)
  }

  /// Finds occurrences that do not overlap, with the algorithm of Knuth, Morris and Pratt.
  private func byteOffsets(of part: String, countMax: Int) -> [Int] {
    guard !part.isEmpty, part.utf8.count <= utf8.count else { return [] }
    let wanted = Array(part.utf8)
    var fallbacks = [0]
    func matchLength(after byte: UInt8, from matched: Int) -> Int {
      var length = matched
      while length > 0, wanted[length] != byte { length = fallbacks[length - 1] }
      return wanted[length] == byte ? length + 1 : 0
    }
    for index in wanted.indices.dropFirst() {
      let length = matchLength(after: wanted[index], from: fallbacks[index - 1])
      fallbacks.append(length)
    }
    var offsets: [Int] = []
    var matched = 0
    for (index, byte) in utf8.enumerated() {
      matched = matchLength(after: byte, from: matched)
      guard matched == wanted.count else { continue }
      offsets.append(index + 1 - matched)
      if offsets.count == countMax { break }
      matched = 0
    }
    return offsets
  }
}
