extension String {
  /// The weight at which a run is overlong: 64 combining marks, or 256 flags. No real text has such a run.
  private static let overlongRunWeight = 512
  /// The fewest bytes that an overlong run takes.
  package static let overlongRunBytesMin = 128

  /// The text with U+034F, which is invisible, inserted wherever a run goes on after 64 combining marks or 256 flags.
  ///
  /// Comparing or hashing a string sorts its runs of marks, and finding where a flag begins counts the flags before it.
  /// So untrusted text needs a bound on both. This is the Stream-Safe Text Process of Unicode's Annex 15, section 13,
  /// with a higher limit.
  public var streamSafe: String {
    utf8.count <= Self.overlongRunBytesMin || utf8Span.isKnownASCII ? self : breakingLongRuns()
  }

  /// Whether a run reaches the limit. That is true of all text that `streamSafe` changes, before and after the change.
  package var hasOverlongRun: Bool {
    var run = 0
    for scalar in unicodeScalars {
      let weight = scalar.runWeight
      run = weight > 0 ? run + weight : 0
      if run >= Self.overlongRunWeight { return true }
    }
    return false
  }

  private func breakingLongRuns() -> String {
    // Appending a slice to a `UnicodeScalarView` can copy the whole view each time, so the result is built from bytes.
    var result: [UInt8] = []
    var copied = startIndex
    var run = 0
    for index in unicodeScalars.indices {
      let weight = unicodeScalars[index].runWeight
      if weight > 0, run >= Self.overlongRunWeight {
        result.append(contentsOf: utf8[copied..<index])
        result.append(contentsOf: "\u{34F}".utf8)
        copied = index
        run = 0
      }
      run = weight > 0 ? run + weight : 0
    }
    if result.isEmpty { return self }
    result.append(contentsOf: utf8[copied...])
    return String(decoding: result, as: UTF8.self)
  }
}

extension Unicode.Scalar {
  /// What the scalar adds to a run; zero if it ends the run. Sorting marks costs more than counting halves of flags.
  fileprivate var runWeight: Int {
    switch value {
    case ..<0x300: 0
    // These Tibetan vowels have no combining class of their own, but decompose into marks.
    case 0xF73, 0xF75, 0xF81: 8
    case 0x1F1E6...0x1F1FF: 1
    default: properties.canonicalCombiningClass == .notReordered ? 0 : 8
    }
  }
}
