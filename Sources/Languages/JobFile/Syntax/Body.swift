import JSON

/// Arguments and blocks between braces, or a whole file, as they were written.
struct Body: Sendable {
  struct Argument: Sendable {
    var name: String
    var value: Expression
    var nameRange: Range<Int>
    var range: Range<Int>
  }

  struct Label: Sendable {
    var text: String
    var range: Range<Int>
  }

  struct Block: Sendable {
    var type: String
    var labels: [Label]
    var body: Body
    var typeRange: Range<Int>
    var openBrace: Range<Int>

    /// Type and labels.
    var headerRange: Range<Int> { typeRange.lowerBound..<(labels.last?.range ?? typeRange).upperBound }
  }

  enum Item: Sendable {
    case argument(Argument)
    case block(Block)
  }

  var items: [Item] = []
  /// Where a missing argument is reported.
  var start = 0..<0
  /// Set for a JSON document, where only the schema distinguishes arguments from blocks.
  var json: JSONNode?
}
