/// Values for variables: `name = literal`, or a JSON object.
public struct VariableFile: Hashable, Sendable {
  /// The file name for error messages.
  public var name: String
  /// The file's content, not yet parsed.
  public var bytes: [UInt8]

  public init(name: String, bytes: [UInt8]) {
    self.name = name
    self.bytes = bytes
  }
}
