import Glibc

/// Where a command writes. The program prints immediately; tests collect the text.
final class Console {
  private(set) var output = ""
  private(set) var errors = ""
  /// Whether text goes to the real standard streams, instead of being collected in `output` and `errors`.
  private let isLive: Bool
  /// Whether both output streams are a terminal. Tests then collect everything in `output`.
  let isTerminal: Bool
  /// Whether a result could not be written. The command must then fail, but a change that it has begun is finished.
  private(set) var hasLostOutput = false
  var usesColor = false
  /// Where `print` writes. A command whose result is JSON sends its progress to standard error.
  var textStream = StandardStream.output
  /// Whether JSON has its times in RFC 3339, as that of the verbs does, and not as the API sends them.
  var printsTimesAsText = false
  /// Reads the answer to a prompt: from standard input, or from a test.
  var input: () -> String?
  /// Whether a person types the input, wherever the output goes.
  var isInputTerminal = false
  /// Whether `input` would now return a no. It is asked only if the input is no terminal.
  var hasNoWaiting: () -> Bool = { false }

  init(isLive: Bool, isTerminal: Bool = false, input: @escaping () -> String? = { nil }) {
    self.isLive = isLive
    self.isTerminal = isTerminal
    self.input = input
  }

  /// Prints a result.
  func print(_ text: String, terminator: String = "\n") {
    print(bytes: Array((text + terminator).utf8), to: textStream)
  }

  /// Prints an error or a warning.
  func error(_ text: String) {
    print(bytes: Array((styled(text.inPlainWords, .brightRed) + "\n").utf8), to: .error)
  }

  /// Prints what to do about an error. It gets a line of its own, so that scripts can still match the error's own text.
  func printHint(_ text: String) { print(bytes: Array("Hint: \(text.inPlainWords)\n".utf8), to: .error) }

  /// Prints text, much of which comes from jobs and nodes. For a terminal, control characters other than line ends,
  /// tabs and the CLI's own styles are replaced. A pipe or a file gets the bytes unchanged.
  func print(bytes: [UInt8], to stream: StandardStream = .output) {
    guard reachesTerminal(stream) else { return write(bytes, to: stream, isResult: stream == .output) }
    let text = String(decoding: bytes, as: UTF8.self).forTerminal { code in
      usesColor && Int(code).flatMap(Style.init) != nil
    }
    write(Array(text.utf8), to: stream, isResult: stream == .output)
  }

  func reachesTerminal(_ stream: StandardStream) -> Bool { isLive ? stream.isOnTerminal : isTerminal }

  /// Writes bytes unchanged, even to a terminal. Used for file contents and program output that the user has asked for.
  func writeRaw(_ bytes: [UInt8], to stream: StandardStream = .output) {
    write(bytes, to: stream, isResult: true)
    // A terminal may be in raw mode, which only an orderly end restores.
    if !reachesTerminal(.output) { exitIfOutputIsLost() }
  }

  /// Ends a command that copies a stream, which might otherwise go on for ever with nowhere to write.
  func exitIfOutputIsLost() {
    if hasLostOutput { exitWithForkedChild(1) }
  }

  private func write(_ bytes: [UInt8], to stream: StandardStream, isResult: Bool) {
    if isLive {
      guard let code = writeBytes(bytes, to: stream), isResult, !hasLostOutput else { return }
      hasLostOutput = true
      // A reader such as `head` closes its pipe on purpose. That shows here only if SIGPIPE is ignored.
      if code != EPIPE { error("Error writing output: \(systemMessage(code))") }
      return
    }
    switch isTerminal ? .output : stream {
    case .output: output += String(decoding: bytes, as: UTF8.self)
    case .error: errors += String(decoding: bytes, as: UTF8.self)
    }
  }
}

extension Console {
  /// ANSI SGR codes.
  enum Style: Int {
    case plain = 0
    case bold = 1
    case red = 31
    case green, yellow, blue, magenta, cyan
    case brightRed = 91
    case brightYellow = 93
  }

  /// The escape sequence that enables a style; empty if colors are off.
  func switching(to style: Style) -> String { usesColor ? "\u{1B}[\(style.rawValue)m" : "" }

  func styled(_ text: String, _ styles: Style...) -> String {
    styles.map(switching).joined() + text + switching(to: .plain)
  }

  /// Prints an empty line, a title and the section's text.
  func section(_ title: String, _ text: String? = nil) {
    print("\n" + styled(title, .bold))
    if let text { print(text) }
  }
}
