import Base
import HTTP

/// Why a request failed. Commands branch on `code` and `status`; `text` is only printed.
package struct ClientError: Error {
  /// `Unexpected response code: 500 (No cluster leader)` or `Get "http://...": dial tcp ...`
  package var text: String
  package var code: Code
  /// The HTTP status, if the error was made from a response.
  package var status: Int?
  /// What a server has said in refusing a request as invalid, without the status around it; nil for other errors.
  package private(set) var refusal: String?

  package init(text: String, code: Code = .other, status: Int? = nil) {
    self.text = text
    self.code = code
    self.status = status
  }

  package var isPermissionDenied: Bool { status == 403 }

  /// The error text with advice for a server-only request. A client agent's response does not explain the problem.
  package var textForServerCommand: String {
    guard code == .notAServer else { return text }
    return text + ": this agent is a client; run the command on a server. Clients find theirs through --servers, or "
      + "'nomadd join'"
  }
}

extension ClientError {
  /// The error for a response with an unexpected status.
  package init(_ response: HTTPResponse) {
    let message = String(decoding: response.body, as: UTF8.self).trimmed()
    self.init(
      text: "Unexpected response code: \(response.status) (\(message))",
      code: Code(status: response.status, message: message), status: response.status)
    if response.status == 400 { refusal = message }
  }
}
