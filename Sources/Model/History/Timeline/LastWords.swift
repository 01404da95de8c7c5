import Base
import Wire
import Workload

extension NodeCall<LastWordsRequest, LastWords> {
  /// Has a node read what a task wrote before it ended.
  public static let lastWords = Self("LastWords", patience: .seconds(10))
}

/// The run of a task whose last lines are wanted.
public struct LastWordsRequest: NodeCallRequest, Hashable {
  public var nodeID = ""
  public var allocationID = "", task = ""
  /// Lines from other times belong to other runs. In Unix milliseconds by the node's clock.
  public var since: Int64 = 0, until: Int64 = 0

  public var effect: NodeCallHeader.Effect? { nil }

  public init() {}

  public mutating func declare(_ field: inout Fields) {
    field("AllocID", &allocationID)
    field("NodeID", &nodeID)
    field("Since", &since)
    field("Task", &task)
    field("Until", &until)
  }
}

/// The last lines of a run of a task, from the stream that `prefersOutput` chooses.
public struct LastWords: Record, Hashable, Sendable {
  /// The oldest first.
  public private(set) var lines: [String] = []

  /// How many of the last lines are looked at.
  public static let linesReadMax = 300
  private static let linesMax = 5
  /// A runtime or a supervisor may add this many lines to a trace. After more, the program has outlived that error.
  private static let linesAfterTraceMax = 8
  private static let lineLengthMax = 300

  public init() {}

  /// Keeps the last few lines that have a letter or a digit, as `plain` text and each only once.
  ///
  /// The frames of a stack trace must not push out its error. So if the output ends with a trace, or soon after one,
  /// the lines next to the trace come first, and its innermost frames fill the rest.
  public init(_ all: [String]) {
    let texts = all.suffix(Self.linesReadMax).map(Self.plain).filter { $0.contains { $0.isLetter || $0.isNumber } }
    var chosen: [Int] = []
    for position in Self.errorAndFrames(in: texts) + texts.indices.reversed() where chosen.count < Self.linesMax {
      if !chosen.contains(where: { texts[$0] == texts[position] }) { chosen.append(position) }
    }
    lines = chosen.sorted().map { texts[$0] }
  }

  /// The positions that a trace at the end of `texts` makes worth keeping, the most telling first.
  private static func errorAndFrames(in texts: [String]) -> [Int] {
    let isFrame = frames(in: texts)
    guard let last = isFrame.lastIndex(of: true), texts.count - last <= linesAfterTraceMax + 1 else { return [] }
    let after = Array(texts.indices.dropFirst(last + 1))
    let above = Array(texts.indices.prefix(last).filter { !isFrame[$0] }.suffix(2))
    let trace = Array((above.last.map { $0 + 1 } ?? 0)...last)
    // A trace that says so has its innermost frame last, and its error below.
    if trace.contains(where: { texts[$0].hasSuffix("most recent call last):") }) { return Array(after.prefix(1)) }
    // Output that is all indented is no trace, and an indented last line may be the error itself.
    guard !above.isEmpty else { return [] }
    let headless = trace.filter { !texts[$0].hasSuffix(":") }
    return above + [texts.count - 1] + after.prefix(1) + after.reversed() + headless
  }

  /// Which lines belong to a stack trace: those that are indented, numbered, listed or only a place in a file, the call
  /// above an indented place, and a heading above any of these.
  private static func frames(in texts: [String]) -> [Bool] {
    func isPlace(_ line: String) -> Bool {
      let parts = line.drop { $0 == " " }.prefix { $0 != " " }.split(separator: ":")
      return parts.count > 1 && parts[0].contains(".") && parts[0].last?.isLetter == true
        && parts[1].allSatisfy(\.isNumber) && !line.contains(": ")
    }
    var isFrame = texts.map {
      $0.hasPrefix(" ") || $0.hasPrefix("- ") || ($0.hasPrefix("#") && $0.dropFirst().first?.isNumber == true)
        || isPlace($0)
    }
    for position in texts.indices.dropLast().reversed() where isFrame[position + 1] && !isFrame[position] {
      let (line, next) = (texts[position], texts[position + 1])
      isFrame[position] = !line.contains(": ") && (line.hasSuffix(":") || (next.hasPrefix(" ") && isPlace(next)))
    }
    return isFrame
  }

  public mutating func declare(_ field: inout Fields) { field("Lines", &lines) }

  /// Whether standard output says more about a task's end than standard error. The times are those of each stream's
  /// last line, in Unix milliseconds; nil if it has none. Many programs warn on standard error as they start, and log
  /// all else on standard output.
  public static func prefersOutput(writtenAt output: Int64?, toErrorsWrittenAt errors: Int64?) -> Bool {
    guard let errors else { return true }
    return output.map { $0 - 10_000 > errors } ?? false
  }

  /// Strips colours and other control characters from a line, and truncates it to `lineLengthMax` characters.
  public static func plain(_ line: String) -> String {
    let shown = String(line.unicodeScalars.prefix(1000)).asShown.unicodeScalars.map { $0 == "\t" ? " " : $0 }
    let text = String.UnicodeScalarView(
      shown.filter { $0.properties.generalCategory != .control && !$0.properties.isBidiControl })
    return text.count > lineLengthMax ? String(text.prefix(lineLengthMax)) + "…" : String(text)
  }
}
