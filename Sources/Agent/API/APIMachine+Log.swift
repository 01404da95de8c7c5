import Base
import HTTP

extension APIMachine {
  /// Writes Nomad's access log lines for one answered request.
  ///
  /// - Parameter took: time from the request to its answer.
  public func log(_ request: HTTPRequest, _ response: HTTPResponse, took: Interval, into log: inout LogSink) {
    if response.status >= 400 {
      // A JSON error body is not logged: it is a record, such as the variable that a write conflicted with.
      let isObject = response.body.first == UInt8(ascii: "{")
      let showsError = !isObject && !request.errorMayQuoteSecret
      log.log(
        .debug, "http", "request failed",
        [
          "method": request.method.rawValue, "path": request.loggedTarget,
          "error": showsError ? String(decoding: response.body, as: UTF8.self) : "", "code": "\(response.status)",
        ])
    }
    log.log(
      .debug, "http", "request complete",
      ["method": request.method.rawValue, "path": request.loggedTarget, "duration": GoDuration.text(took)])
  }
}

extension HTTPRequest {
  /// What the access log needs of a request, which may wait for minutes. Nil if its target is too long to keep.
  public var keptForLog: HTTPRequest? {
    guard target.utf8.count <= 1024 else { return nil }
    var request = self
    request.headers = []
    // Redaction depends on whether there was a body.
    request.body = body.isEmpty ? [] : [0]
    return request
  }

  /// The target for a log line. A query can hold a sign-in secret or a command with a password, so only the values of
  /// parameters that are known to be harmless are shown.
  public var loggedTarget: String {
    // A target in absolute form can have a password.
    let sent =
      target.hasPrefix("/") ? String(target.prefix { $0 != "?" && $0 != "#" }) : self.path.percentEncoded(isPath: true)
    // A parameter that was appended with the wrong separator is part of the path, or of the value before it.
    let shown = sent.contains("&") ? String(sent.prefix { $0 != "&" }) + "&REDACTED" : sent
    let path = pathHasTokenAccessor ? Self.tokenPath + "REDACTED" : shown
    guard !query.text.isEmpty else { return path }
    let pairs = query.text.split(separator: "&").map { pair -> String in
      let name = pair.prefix { $0 != "=" }
      // A secret passed without `name=` appears as a parameter name.
      guard name.allSatisfy({ $0.isLowercase || $0 == "_" }) else { return "REDACTED" }
      if name == "prefix", path.hasSuffix("/acl/tokens") { return "prefix=REDACTED" }
      if pair.dropFirst(name.count + 1).contains("=") { return String(name) + "=REDACTED" }
      return name == pair || Self.loggedParameters.contains(name) ? String(pair) : name + "=REDACTED"
    }
    return path + "?" + pairs.joined(separator: "&")
  }

  /// Whether an error may quote a token's accessor, the value of a job file's variable, or a value in a filter.
  fileprivate var errorMayQuoteSecret: Bool {
    pathHasTokenAccessor || bodyMayHaveTokenAccessor || path == "/v1/jobs/parse" || query.first("filter") != nil
  }

  /// Whether the path has a token's accessor. A secret looks the same, and is often given in its place by mistake.
  private var pathHasTokenAccessor: Bool {
    // Search for the `acl` segment, so that a mistyped URL with a doubled slash or a prefix is redacted too.
    let rest = path.split(separator: "/").drop { $0 != "acl" }.dropFirst()
    return rest.first == "token"
      && !["", "self", "onetime", "onetime/exchange"].contains(rest.dropFirst().joined(separator: "/"))
  }

  /// Whether the body may have a token's accessor.
  private var bodyMayHaveTokenAccessor: Bool {
    !body.isEmpty && (path == Self.tokenPath || path + "/" == Self.tokenPath)
  }

  private static let tokenPath = "/v1/acl/token/"

  private static let loggedParameters: Set<Substring> = [
    "all", "cas", "follow", "format", "index", "limit", "log_level", "namespace", "node_id", "offset", "origin", "path",
    "per_page", "plain", "prefix", "pretty", "purge", "region", "resources", "reverse", "server_id", "stale", "task",
    "topic", "tty", "type", "version", "wait",
  ]
}
