import Base
import Diagnostics

/// The block `server.alerts`: who is notified of problems, and when.
public struct AlertSettings: Hashable, Sendable {
  /// The URL that gets a POST; empty for none. It is a secret.
  public var webhook = ""
  /// The webhook's `Authorization` header; empty for none. It is a secret.
  public var authorization = ""
  /// The program that is run instead, with its arguments; empty for none.
  public var command: [String] = []
  /// The form of the request's body, or of the command's input.
  public var format = AlertMessage.Format.json
  /// A delivery that takes longer has failed.
  public var timeout = Interval.seconds(10)
  /// Which problems are announced, and when.
  public var policy = AlertMachine.Policy()

  public init() {}
}

/// The webhook or the command that gets notifications.
public protocol AlertReceiver: Sendable {
  /// Blocks, so the server calls it only off the loop. Success and failure both carry a short message to show the
  /// operator, which omits the secret URL.
  func deliver(_ message: AlertMessage) -> Result<String, RPCErrorMessage>
}
