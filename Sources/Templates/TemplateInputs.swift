import Base
import JSON

/// What the template of a task can see.
public struct TemplateInputs {
  public var namespace = "default"
  public var region = "global"
  public var time = WallTime(unixNanoseconds: 0)
  public var failsOnMissingKey = false
  public var environment: (String) -> String? = { _ in nil }
  /// What the servers have answered, in the form that the HTTP API has; nil until they have.
  public var answer: (TemplateQuery) -> JSONValue? = { _ in nil }

  public init() {}
}

/// Something that a template wants to know from the servers.
public struct TemplateQuery: Hashable, Comparable, Sendable, CustomStringConvertible {
  public enum Kind: String, Sendable {
    case variable = "nomad.var.block"
    case variables = "nomad.var.list"
    case service = "nomad.service"
    case services = "nomad.services"
  }

  public let kind: Kind
  /// A path, a prefix, or the name of a service.
  public let name: String
  public var namespace: String
  public var region: String
  /// `count|key`: the servers choose so many instances.
  public var choice = ""

  static let maximumCount = 256
  static let maximumBytes = 512

  public var description: String {
    "\(kind.rawValue)(\(name)@\(kind == .variable || kind == .variables ? namespace + "." : "")\(region))"
  }

  public static func < (a: Self, b: Self) -> Bool {
    (a.kind.rawValue, a.name, a.namespace, a.region, a.choice) < (
      b.kind.rawValue, b.name, b.namespace, b.region, b.choice
    )
  }
}
