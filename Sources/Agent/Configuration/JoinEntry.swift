import Base
import Cloud

/// One entry of `retry_join` or `start_join`, parsed but not resolved.
public enum JoinEntry: Hashable, Sendable {
  case endpoint(HostAndPort)
  /// `provider=srv service=nomad proto=tcp domain=example.com`: all targets and ports of the SRV records of `query`,
  /// `_nomad._tcp.example.com`.
  case service(query: String)
  /// `provider=aws tag_key=role tag_value=server` and the like: the machines that a cloud lists, each at `port`.
  case cloud(CloudQuery, port: UInt16)
  /// `exec=program argument ...`: its standard output is a list of addresses separated by spaces. Addresses without a
  /// port get `defaultPort`.
  case program([String], defaultPort: UInt16)
  /// `file=/path`: a text file with addresses and names separated by spaces or newlines; `#` begins a comment. Read
  /// again in each round, so the file may change.
  case file(String, defaultPort: UInt16)

  /// Parses one entry. A `name/` prefix, which gives the expected gossip name, is removed.
  public init(_ text: String, defaultPort: UInt16) throws(EndpointError) {
    let text = text.trimmed()
    if text.hasPrefix("exec=") {
      let words = text.dropFirst(5).split(whereSeparator: { $0 == " " || $0 == "\t" }).map(String.init)
      guard !words.isEmpty else {
        throw EndpointError(description: "\"exec=\" has no program; write exec=/path/to/program and its arguments")
      }
      self = .program(words, defaultPort: defaultPort)
    } else if text.hasPrefix("file=") {
      let path = String(text.dropFirst(5))
      guard path.hasPrefix("/") else {
        throw EndpointError(description: "\(text.quoted) has no absolute path; write file=/path/to/file")
      }
      self = .file(path, defaultPort: defaultPort)
    } else if text.contains("=") {
      // No address contains `=`, so this is go-discover syntax. Errors omit its values, which may be credentials.
      self = try Self.provided(text, port: defaultPort)
    } else {
      guard !text.contains("/") || IPNetwork(text) == nil else {
        throw EndpointError(
          description: "\(text.quoted) is a network; write the address of a server, without the slash")
      }
      var address = text[...]
      if let slash = text.firstIndex(of: "/"), !text.contains("://") {
        address = text[text.index(after: slash)...]
      }
      self = .endpoint(try HostAndPort(String(address), defaultPort: defaultPort))
    }
  }

  /// Parses an entry from an API request. Clouds, `exec=` and `file=` are rejected, because they would give the
  /// caller the agent's privileges.
  public init(fromCaller text: String, defaultPort: UInt16) throws(EndpointError) {
    try self.init(text, defaultPort: defaultPort)
    switch self {
    case .endpoint, .service: break
    case .cloud, .program, .file:
      throw EndpointError(
        description: "clouds, exec= and file= are allowed only in the agent's retry_join; give an address or a name, "
          + "which `nomad operator discover` finds for such an entry")
    }
  }

  /// The question to a cloud, if the entry is one.
  public var cloudQuery: CloudQuery? { if case .cloud(let query, _) = self { query } else { nil } }

  /// Whether a cloud, a program, a file or DNS service records supply the addresses.
  public var isDiscovered: Bool {
    if case .endpoint = self { false } else { true }
  }

  /// The entry as shown in logs and by the API. A program's arguments are left out, because they may hold credentials.
  public var text: String {
    switch self {
    case .endpoint(let endpoint): endpoint.description
    case .service(let query): "provider=srv \(query)"
    case .cloud(let query, _): query.description
    case .program(let words, _): "exec=" + redacting(words[0]) + (words.count > 1 ? " \(String.redaction)" : "")
    case .file(let path, _): "file=\(path)"
    }
  }

  /// Removes the values of a program's arguments from a message, such as one in which the program repeats them.
  public func redacting(_ message: String) -> String {
    guard case .program(let words, _) = self else { return message }
    return message.redacting(argumentsOf: words)
  }

  private static func provided(_ text: String, port: UInt16) throws(EndpointError) -> JoinEntry {
    var fields: [String: String] = [:]
    for (key, value) in try pairs(text) { fields[key] = value }
    let provider = fields["provider"] ?? ""
    guard !provider.isEmpty else {
      throw EndpointError(
        description: "discover: provider: missing value; write provider=srv, or plain addresses")
    }
    if let cloud = CloudProvider.all.first(where: { $0.name == provider }) {
      do { return .cloud(try CloudQuery(cloud, options: fields), port: port) } catch {
        throw EndpointError(description: error.description)
      }
    }
    guard provider == "srv" else {
      let known = unsupportedProviders.contains(provider)
      throw EndpointError(
        description: (known
          ? "the cloud provider \(provider) is not supported" : "discover: unknown provider \(provider)")
          + "; use exec=PROGRAM, or one of \(CloudProvider.all.map(\.name).joined(separator: ", ")), srv")
    }
    func label(_ key: String, default value: String?) throws(EndpointError) -> String {
      guard let found = fields[key] ?? value, !found.isEmpty,
        case .name(let name)? = try? HostText(found[...], in: found)
      else {
        throw EndpointError(
          description: "the entry has no usable \(key); write provider=srv service=nomad domain=example.com")
      }
      return name
    }
    let service = try label("service", default: nil)
    let transport = try label("proto", default: "tcp")
    return .service(query: "_\(service)._\(transport)." + (try label("domain", default: nil)))
  }

  private static let unsupportedProviders = [
    "aliyun", "k8s", "mdns", "os", "packet", "scaleway", "softlayer", "tencentcloud", "triton", "vsphere",
  ]

  /// Parses `key=value key="a \"quoted\" value"`, separated by spaces.
  private static func pairs(_ text: String) throws(EndpointError) -> [(String, String)] {
    var result: [(String, String)] = []
    var rest = text[...]
    while true {
      rest = rest.drop { $0 == " " || $0 == "\t" }
      guard !rest.isEmpty else { return result }
      guard let equals = rest.firstIndex(of: "=") else {
        throw EndpointError(
          description: "the entry ends in a word that is not key=value; put a value with spaces in quotes")
      }
      let key = String(rest[..<equals])
      rest = rest[rest.index(after: equals)...]
      var value = ""
      if rest.first == "\"" {
        rest = rest.dropFirst()
        while let next = rest.first, next != "\"" {
          rest = rest.dropFirst()
          if next == "\\", let escaped = rest.first {
            value.append(escaped)
            rest = rest.dropFirst()
          } else {
            value.append(next)
          }
        }
        guard !rest.isEmpty else {
          throw EndpointError(description: "the entry has an unclosed quote; close it")
        }
        rest = rest.dropFirst()
      } else {
        let word = rest.prefix { $0 != " " && $0 != "\t" }
        value = String(word)
        rest = rest.dropFirst(word.count)
      }
      result.append((key, value))
    }
  }
}
