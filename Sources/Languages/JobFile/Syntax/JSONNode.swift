/// A JSON value with the bytes it covers.
struct JSONNode: Sendable {
  struct Member: Sendable {
    var name: String
    var nameRange: Range<Int>
    var value: JSONNode

    var range: Range<Int> { nameRange.lowerBound..<value.range.upperBound }
  }

  indirect enum Kind: Sendable {
    case null
    case bool(Bool)
    case number(String)
    case string(String)
    case array([JSONNode])
    case object([Member])
  }

  var kind: Kind
  var range: Range<Int>
}
