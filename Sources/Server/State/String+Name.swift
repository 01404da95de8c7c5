extension String {
  /// Whether this is 1 to 128 ASCII letters, digits and characters of `punctuation`.
  public func isName(allowing punctuation: String) -> Bool {
    (1...128).contains(utf8.count)
      && allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || punctuation.contains($0)) }
  }
}
