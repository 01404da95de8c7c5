/// Why a job operation is rejected.
public struct JobRejection: Error, Hashable, Sendable {
  public let text: String
  /// The HTTP status that clients expect with this message.
  public let status: Int

  public init(_ text: String, status: Int = 500) {
    self.text = text
    self.status = status
  }
}
