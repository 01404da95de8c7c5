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

  private static let linesMax = 5
  private static let lineLengthMax = 300

  public init() {}

  /// Keeps the last few lines that are not blank, as `plain` text and each only once.
  public init(_ all: [String]) {
    for line in all.suffix(100).map(Self.plain) where line.contains(where: { $0 != " " }) {
      lines = (lines.filter { $0 != line } + [line]).suffix(Self.linesMax)
    }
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
