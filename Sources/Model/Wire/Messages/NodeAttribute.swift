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

extension NodeAttribute {
  /// Every nomadd client has this attribute, and no Nomad client. The name `push` refers to `ServersChanged`, the first
  /// of the extensions that it announces.
  public static let nomaddMarker = NodeAttribute("nomadd.push", "1")
  /// Marks a simulated client that may have no connection of its own, so that servers cannot call it.
  public static let sharedConnection = NodeAttribute("nomadd.shared_connection", "1")
}
