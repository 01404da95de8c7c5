import Base
import JSON

/// The data available to a task's template.
public struct TemplateInputs {
  /// The job's namespace, for queries that name none.
  public var namespace = "default"
  /// The node's region, for queries that name none.
  public var region = "global"
  /// The current time for the time functions, since templates read no clock.
  public var time = WallTime(unixNanoseconds: 0)
  /// The `template` block's `error_on_missing_key`: reading a key that a map lacks is an error.
  public var failsOnMissingKey = false
  /// Whether `service` and `services` ask Consul. Otherwise they read the native catalog.
  public var usesConsul = false
  /// Functions that fail when they are called. Each `*` in a name stands for any text.
  public var deniedFunctions: [String] = []
  /// For `sprig_randInt` and `sprig_shuffle`. With the same seed, rendering again changes nothing.
  public var seed: UInt64 = 0
  /// Turns the argument of `file` into the name of a query; nil if the task may not read it.
  public var resolveFilePath: (String) -> String? = { _ in nil }
  /// Looks up an environment variable by name; nil if it is not set.
  public var environment: (String) -> String? = { _ in nil }
  /// Whether `environment` has secrets, which no error may quote.
  public var hasSecretEnvironment = false
  /// The result of a query, in the HTTP API's format; nil until it arrives.
  public var answer: (TemplateQuery) -> JSONValue? = { _ in nil }

  public init() {}

  /// A function is denied together with its variants, which read the same thing.
  func denies(_ function: String) -> Bool {
    [function, Self.plainForms[function] ?? TemplateFunction.aliases[function] ?? function].contains { name in
      deniedFunctions.contains { Self.matches(name, pattern: $0) }
    }
  }

  /// Whether `pattern`, as an entry of `deniedFunctions`, names any function.
  public static func hasFunction(matching pattern: String) -> Bool {
    TemplateFunction.knownNames.contains { matches($0, pattern: pattern) }
  }

  private static func matches(_ name: String, pattern: String) -> Bool {
    guard pattern.contains("*") else { return name == pattern }
    let parts = pattern.split(separator: "*", omittingEmptySubsequences: false)
    guard name.hasPrefix(parts[0]) else { return false }
    var rest = name.dropFirst(parts[0].count)
    for part in parts.dropFirst().dropLast() where !part.isEmpty {
      guard let found = rest.firstRange(of: part) else { return false }
      rest = rest[found.upperBound...]
    }
    return rest.hasSuffix(parts[parts.count - 1])
  }

  private static let plainForms = [
    "mustEnv": "env", "envOrDefault": "env", "keyOrDefault": "key",
    "safeLs": "ls", "safeTree": "tree", "nomadVarListSafe": "nomadVarList",
  ]
}

/// Data that a template needs from the servers, from Vault or from the host.
public struct TemplateQuery: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// Where the data comes from.
  public enum Kind: String, Sendable {
    case file, consul, identity
    case addresses = "sockaddr"
    case variable = "nomad.var.block"
    case variables = "nomad.var.list"
    case service = "nomad.service"
    case services = "nomad.services"
    case consulToken = "consul.token"
    case vaultToken = "vault.token"
    case vaultRead = "vault.read"
    case vaultWrite = "vault.write"
    case vaultList = "vault.list"
    case vaultCertificate = "vault.pki"
  }

  /// The kind of data, which determines where the query is sent.
  public let kind: Kind
  /// A path, a prefix, or the name of a service or identity. For Consul, what follows `/v1/` in the URL.
  public let name: String
  /// The namespace in which the name is looked up.
  public var namespace: String
  /// The region whose servers are asked.
  public var region: String
  /// For `nomadService`, `count|key` asks the servers to pick `count` instances by hashing `key`. For a write to Vault,
  /// this holds the request body instead.
  public var choice = ""
  /// The name of a Consul query in task events.
  var label = ""
  /// Whether a query for a service leaves out the instances with a failing check.
  public var isPassingOnly = false

  /// A Consul query that ends in this parameter, which Consul ignores, resolves to null if Consul cannot serve it.
  public static let optionalParameter = "optional"

  static let countMax = 256
  static let byteCountMax = 512

  /// The query's name in events and logs. It has no hash of a write's body, from which a password could be guessed.
  public var description: String {
    if kind == .consul { return label }
    if kind == .vaultToken || kind == .consulToken { return kind.rawValue }
    if isLocal || isVault || kind == .identity { return "\(kind.rawValue)(\(name))" }
    return "\(kind.rawValue)(\(name)@\(kind == .variable || kind == .variables ? namespace + "." : "")\(region))"
  }

  public static func < (a: Self, b: Self) -> Bool {
    if a.isPassingOnly != b.isPassingOnly { return b.isPassingOnly }
    return (a.kind.rawValue, a.name, a.namespace, a.region, a.choice, a.label) < (
      b.kind.rawValue, b.name, b.namespace, b.region, b.choice, b.label
    )
  }
}

extension TemplateQuery {
  /// A query with an empty namespace and region.
  public init(_ kind: Kind, _ name: String) { self.init(kind: kind, name: name, namespace: "", region: "") }

  /// Resolved on the host, to a string or to an object with an `Error`. A Consul query resolves to Consul's JSON.
  public var isLocal: Bool { kind == .file || kind == .addresses || kind == .consul }
}
