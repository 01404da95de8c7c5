/// A name and a value of a node's `Attributes`, `Links` or `Meta`.
public struct NodeAttribute: Hashable, Sendable {
  /// The key, such as `kernel.name`.
  public var name: String
  /// Always text, even for numbers.
  public var value: String

  public init(_ name: String, _ value: String) {
    self.name = name
    self.value = value
  }
}
