/// Values for variables: `name = literal`, or a JSON object.
public struct VariableFile: Hashable, Sendable {
  /// For messages.
  public var name: String
  public var bytes: [UInt8]

  public init(name: String, bytes: [UInt8]) {
    self.name = name
    self.bytes = bytes
  }
}
