import Base
import JSON

/// One HTTP request to a cloud's API or metadata service. Any part but the host may be a secret.
public struct CloudRequest: Sendable {
  public var method = "GET"
  public var url: String
  /// Each as `Name: value`.
  public var headers: [String] = []
  /// The body, as `application/x-www-form-urlencoded`.
  public var form: String?
  /// What to sign the request with, by AWS Signature Version 4.
  public var signing: (region: String, keyID: String, secret: String)?
  /// A metadata service is on the host's own link: it answers at once, and must not be asked through a proxy.
  public var isMetadata = false

  var host: String { String(url.split(separator: "/").dropFirst().first?.split(separator: "@").last ?? "") }
}

/// Why a cloud gave no result, in words that hold no secret.
public struct CloudFailure: Error, Hashable, Sendable, CustomStringConvertible {
  public var description: String
  /// The HTTP status, if the failure is a refusal.
  var status: Int?

  public init(_ description: String) { self.description = description }
}

/// All that a provider may use of the outside world. The functions block, so an agent calls them on its thread pool.
public struct CloudAccess {
  /// Sends a request without following redirects. Throws if there is no response.
  public typealias Transport = (CloudRequest) throws(CloudFailure) -> (status: Int, body: [UInt8])

  let variable: (String) -> String?
  let file: (String) -> String?
  let now: WallTime
  private let transport: Transport

  static let metadataURL = "http://169.254.169.254"
  static let pagesMax = 100

  /// `variable` reads the environment, and `file` the text at a path; both give an empty text for what is missing.
  public init(
    variable: @escaping (String) -> String, file: @escaping (String) -> String, now: WallTime,
    transport: @escaping Transport
  ) {
    self.variable = { variable($0).unlessEmpty }
    self.file = { file($0).unlessEmpty }
    self.now = now
    self.transport = transport
  }

  /// The body of a successful response. Of any other, only AWS's error code is quoted, since it may repeat a key.
  func text(_ request: CloudRequest) throws(CloudFailure) -> String {
    guard (request.headers + [request.url]).allSatisfy({ $0.utf8.allSatisfy { $0 >= 0x20 } }) else {
      throw CloudFailure("a key or an option has a control character; remove it")
    }
    let response: (status: Int, body: [UInt8])
    do { response = try transport(request) } catch { throw CloudFailure("asking \(request.host): \(error)") }
    let text = String(decoding: response.body, as: UTF8.self)
    if response.status == 200 { return text.trimmed() }
    var failure = CloudFailure("\(request.host) has answered with HTTP status \(response.status)")
    failure.status = response.status
    if let code = XMLLeaves(text)?["Error/Code"].first, code.count < 64, code.allSatisfy(\.isLetter) {
      failure.description += " (\(code))"
    }
    if [401, 403].contains(response.status), !request.isMetadata {
      failure.description += "; the credentials must be valid, and allowed to list machines"
    }
    throw failure
  }

  func json(_ request: CloudRequest) throws(CloudFailure) -> JSONValue {
    let text = try text(request)
    guard let value = try? JSONValue(parsing: Array(text.utf8)) else {
      throw CloudFailure("the answer of \(request.host) is not JSON")
    }
    return value
  }

  /// The text that a JSON response must have under `name`.
  func field(_ name: String, of request: CloudRequest) throws(CloudFailure) -> String {
    guard let text = try json(request)[name]?.string else {
      throw CloudFailure("the answer of \(request.host) has no \(name)")
    }
    return text
  }

  /// All pages of a JSON list. `next` gets a page and the number of the following one, and returns its URL, if any.
  func pages(_ url: String, headers: [String], next: (JSONValue, Int) -> String?) throws(CloudFailure) -> [JSONValue] {
    let host = CloudRequest(url: url).host
    var pages = [try json(CloudRequest(url: url, headers: headers))]
    while let last = pages.last, let url = next(last, pages.count + 1) {
      guard pages.count < Self.pagesMax else { throw .endlessList }
      guard url.hasPrefix("https://\(host)/") || url.hasPrefix("https://\(host):443/") else {
        throw CloudFailure("the list of \(host) continues on another host, which must not get the token")
      }
      pages.append(try json(CloudRequest(url: url, headers: headers)))
    }
    return pages
  }

  /// Reads from the metadata service what the entry does not say. A failure names the `options` that would say it.
  func inPlace<Value>(of options: String, _ read: () throws -> Value) throws(CloudFailure) -> Value {
    do { return try read() } catch {
      throw CloudFailure("the entry has no \(options), and this host's metadata service gives none (\(error))")
    }
  }
}

extension CloudFailure {
  static let endlessList = CloudFailure("the list has more than \(CloudAccess.pagesMax) pages")
}

/// Encodes a query string or a form. Pairs without a value are left out.
func form(_ pairs: KeyValuePairs<String, String?>) -> String {
  pairs.compactMap { name, value in value.map { "\(name)=\($0.percentEncoded())" } }.joined(separator: "&")
}

func bearer(_ token: String) -> [String] { ["Authorization: Bearer " + token] }

extension String {
  var unlessEmpty: String? { isEmpty ? nil : self }
}

extension JSONValue {
  /// The values at a path such as `networks.v4`. An array on the way, or at the end, stands for its elements.
  func all(_ path: String) -> [JSONValue] {
    path.split(separator: ".").reduce(array ?? [self]) { values, name in
      values.compactMap { $0[String(name)] }.flatMap { $0.array ?? [$0] }
    }
  }

  /// The strings and integers at a path.
  func texts(_ path: String) -> [String] { all(path).compactMap { $0.string ?? $0.integer.map { "\($0)" } } }

  func first(_ path: String) -> String? { texts(path).first?.unlessEmpty }
}
