import Base
import Descriptors
import Flags
import Glibc

/// Shows progress on standard error: on a terminal as one line that changes, elsewhere as a line every five seconds.
final class ProgressLine {
  private let isTerminal = isatty(2) == 1
  private var describe: (() -> String)?

  init(on loop: BenchLoop) {
    loop.every(.seconds(isTerminal ? 1 : 5), from: loop.now) { [self] _ in
      draw()
      return true
    }
  }

  func show(_ describe: @escaping () -> String) {
    self.describe = describe
    draw()
  }

  /// Replaces the line with one that stays.
  func say(_ line: String) {
    describe = nil
    StandardError.print((isTerminal ? "\r\u{1B}[K" : "") + line)
  }

  private func draw() {
    guard let text = describe?() else { return }
    _ = Descriptor.writeAll(Array((isTerminal ? "\r\u{1B}[K  \(text.prefix(77))" : "  \(text)\n").utf8), to: 2)
  }
}
