/// What a terminal shows. Different escape sequences can give the same picture.
struct Screen {
  private(set) var text = ""
  /// The words that are not plain, each with its style.
  private(set) var styled: [String] = []

  /// `typed` is left out: the terminal has echoed it, at any time.
  init(_ output: String, typed: String = "") {
    var isBold = false
    var color = 0
    for part in ("0m" + output.replacing("\r\n", with: "\n")).split(separator: "\u{1B}[") {
      let digits = part.prefix(while: \.isNumber)
      switch Int(digits) ?? 0 {
      case 0:
        isBold = false
        color = 0
      case 1: isBold = true
      case let code: color = code
      }
      let words = part.dropFirst(digits.count + 1)
      text += words
      guard isBold || color != 0 else { continue }
      styled += RecordedCommandTests.withoutTimes(String(words)).split(whereSeparator: \.isWhitespace)
        .map { "\($0) \(isBold ? "bold " : "")\(color)" }
    }
    if !typed.isEmpty { text = text.replacing("\n" + typed, with: "\n", maxReplacements: 1) }
  }
}
