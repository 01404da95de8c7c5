/// The address of an agent: a parsed URL.
package struct Address: Equatable {
  package var scheme: String
  /// For `unix://`, the path of the socket.
  package var host: String
  package var port: UInt16
  /// `user:password` from the URL.
  package var userInfo: String?
  /// Host and port as shown in messages and sent as `Host`.
  package var authority: String

  package static let `default` = "http://127.0.0.1:4646"

  package var text: String { scheme + "://" + (isSocket ? host : authority) }

  /// A Unix socket that speaks plain HTTP, such as a task's `secrets/api.sock`.
  package var isSocket: Bool { scheme == "unix" }

  /// A URL parsing error, worded like Go's.
  package struct Failure: Error {
    package var text: String
  }

  /// Without a scheme, `host` and `host:port` mean HTTP, by default on an agent's usual port.
  package init(_ url: String) throws(Failure) {
    var rest = Substring(url)
    // Accept `unix:/path` as well as `unix:///path`, for compatibility with Nomad 1.11.3.
    let separator = rest.firstRange(of: url.hasPrefix("unix:/") && !url.hasPrefix("unix://") ? ":" : "://")
    scheme = separator.map { rest[..<$0.lowerBound].lowercased() } ?? "http"
    if let separator { rest = rest[separator.upperBound...] }
    if scheme == "unix" {
      guard !rest.isEmpty else { throw Failure(text: "it has no path; write it like unix:///secrets/api.sock") }
      host = String(rest)
      port = 0
      authority = "localhost"
      return
    }
    rest = rest.prefix { $0 != "/" && $0 != "?" }
    if let at = rest.lastIndex(of: "@") {
      userInfo = String(rest[..<at])
      rest = rest[rest.index(after: at)...]
    }
    authority = String(rest)
    port = separator == nil ? 4646 : scheme == "https" ? 443 : 80
    // A colon before a closing bracket belongs to an IPv6 address and does not begin a port.
    if let colon = rest.lastIndex(of: ":"), rest[colon...].firstIndex(of: "]") == nil {
      let digits = rest[rest.index(after: colon)...]
      if !digits.isEmpty {
        guard let number = UInt16(digits) else {
          throw Failure(text: "parse \"\(url)\": invalid port \":\(digits)\" after host")
        }
        port = number
      }
      rest = rest[..<colon]
    } else if separator == nil {
      authority += ":\(port)"
    }
    host = rest.hasPrefix("[") && rest.hasSuffix("]") ? String(rest.dropFirst().dropLast()) : String(rest)
    guard !host.isEmpty else { throw Failure(text: "it has no host; write it like \(Self.default)") }
  }
}
