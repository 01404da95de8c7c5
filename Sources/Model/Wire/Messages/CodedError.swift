/// An RPC error that names the HTTP status with which any agent passes it on: `RPC Error:: 404,job not found`.
public struct CodedError: Hashable, Sendable {
  /// The HTTP status, unchecked: another agent may have chosen it.
  public let status: Int
  /// The body of the HTTP response.
  public let message: String

  private static let prefix = "RPC Error:: "

  public init(_ status: Int, _ message: String) {
    self.status = status
    self.message = message
  }

  /// Nil if `text` has another form. A status that is not a number counts as 500.
  public init?(parsing text: String) {
    guard text.hasPrefix(Self.prefix), let comma = text.firstIndex(of: ",") else { return nil }
    self.init(Int(text[..<comma].dropFirst(Self.prefix.count)) ?? 500, String(text[text.index(after: comma)...]))
  }

  /// The error on the wire.
  public var text: String { "\(Self.prefix)\(status),\(message)" }
}
