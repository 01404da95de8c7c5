/// Suggests the intended word: the first candidate within an edit distance of two. This reproduces Nomad's suggestions
/// as recorded in `Tests/Languages/JobFile/Corpus`.
enum Suggestion {
  static func nearest(to word: String, among words: [String]) -> String? {
    words.first { distance(Array(word.utf8), Array($0.utf8)) <= 2 }
  }

  /// ` Did you mean "x"?`, or nothing.
  static func hint(_ word: String?) -> String { word.map { " Did you mean \"\($0)\"?" } ?? "" }

  /// Levenshtein distance.
  private static func distance(_ a: [UInt8], _ b: [UInt8]) -> Int {
    guard abs(a.count - b.count) <= 2 else { return .max }
    var last = Array(0...b.count)
    for i in a.indices {
      var row = [i + 1]
      for j in b.indices {
        row.append(min(row[j] + 1, last[j + 1] + 1, last[j] + (a[i] == b[j] ? 0 : 1)))
      }
      last = row
    }
    return last[b.count]
  }
}
