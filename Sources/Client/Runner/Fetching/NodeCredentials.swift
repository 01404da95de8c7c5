import HTTP

/// The mTLS credentials with which this client fetches an ephemeral disk from another client's HTTPS port.
public struct NodeCredentials: Hashable, Sendable {
  /// Absolute paths; the first is empty if the system's CAs are trusted.
  let caFile, certFile, keyFile: String
  /// The other node's certificate must have one of these names. An empty one stands for its address.
  let names: [String]

  public init(caFile: String, certFile: String, keyFile: String, names: [String]) {
    self.caFile = caFile
    self.certFile = certFile
    self.keyFile = keyFile
    self.names = names
  }

  init?(_ json: JSONValue?) {
    guard let words = json?.array?.compactMap(\.string), words.count > 3 else { return nil }
    self.init(caFile: words[0], certFile: words[1], keyFile: words[2], names: Array(words[3...]))
  }

  var json: JSONValue { .array(([caFile, certFile, keyFile] + names).map(JSONValue.string)) }

  /// curl's options that name a file.
  var files: [(option: String, path: String)] {
    [("--cert", certFile), ("--key", keyFile)] + (caFile.isEmpty ? [] : [("--cacert", caFile)])
  }

  /// The URL and curl's options for requesting `https://<address>/...` while verifying the certificate against `name`.
  func request(_ url: String, as name: String) -> (url: String, options: [String]) {
    // Without an explicit `--capath`, curl would trust the system's CAs as well.
    let options: [String] = caFile.isEmpty ? [] : ["--capath", "/dev/null"]
    let rest = url.dropFirst("https://".count)
    let address = rest.prefix { $0 != "/" }
    guard !name.isEmpty else { return (url, options) }
    return ("https://" + name + rest.dropFirst(address.count), options + ["--connect-to", "::" + address])
  }
}
