import Base
import JSON

/// What the template of a task can see.
public struct TemplateInputs {
  public var namespace = "default"
  public var region = "global"
  public var time = WallTime(unixNanoseconds: 0)
  public var failsOnMissingKey = false
  /// For `sprig_randInt` and `sprig_shuffle`. With the same seed, rendering again changes nothing.
  public var seed: UInt64 = 0
  /// Turns the argument of `file` into the name of a query; nil if the task may not read it.
  public var place: (String) -> String? = { _ in nil }
  public var environment: (String) -> String? = { _ in nil }
  /// What the servers have answered, in the form that the HTTP API has; nil until they have.
  public var answer: (TemplateQuery) -> JSONValue? = { _ in nil }

  public init() {}
}

/// Something that a template wants to know from the servers, or from the machine.
public struct TemplateQuery: Hashable, Comparable, Sendable, CustomStringConvertible {
  public enum Kind: String, Sendable {
    case file, consul, identity
    case addresses = "sockaddr"
    case variable = "nomad.var.block"
    case variables = "nomad.var.list"
    case service = "nomad.service"
    case services = "nomad.services"
  }

  public let kind: Kind
  /// A path, a prefix, or the name of a service or identity. For Consul, what follows `/v1/` in the URL.
  public let name: String
  public var namespace: String
  public var region: String
  /// `count|key`: the servers choose so many instances.
  public var choice = ""
  /// What events call a query for Consul.
  var label = ""

  static let maximumCount = 256
  static let maximumBytes = 512

  public var description: String {
    if kind == .consul { return label }
    if isLocal || kind == .identity { return "\(kind.rawValue)(\(name))" }
    return "\(kind.rawValue)(\(name)@\(kind == .variable || kind == .variables ? namespace + "." : "")\(region))"
  }

  public static func < (a: Self, b: Self) -> Bool {
    (a.kind.rawValue, a.name, a.namespace, a.region, a.choice, a.label) < (
      b.kind.rawValue, b.name, b.namespace, b.region, b.choice, b.label
    )
  }
}

extension TemplateQuery {
  public init(_ kind: Kind, _ name: String) { self.init(kind: kind, name: name, namespace: "", region: "") }

  /// The machine answers it: with a string, or with an object whose `Error` says why not. Consul answers with
  /// its JSON.
  public var isLocal: Bool { kind == .file || kind == .addresses || kind == .consul }
}
