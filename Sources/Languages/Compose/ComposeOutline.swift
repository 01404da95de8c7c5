/// What tells one application from another. It can be read in a checkout that lacks the variables.
public struct ComposeOutline {
  /// A reference to a variable.
  public struct Variable {
    public let name: String
    /// What the reference has become, possibly by its default.
    public let value: String
    public let isSet: Bool
    /// Whether it is set, but to nothing.
    public let isBlank: Bool

    /// Whether the name says that the value is a password.
    public var isSecret: Bool { SecretNames.isSecret(name, value) }
    /// Whether it `isBlank` under the name of a password.
    public var isBlankSecret: Bool { isBlank && SecretNames.isSecret(name) }
  }

  /// The project's name.
  public let name: String
  /// False if the name is only that of the folder.
  public let isNamed: Bool
  /// The services of all profiles, without those of included files.
  public let services: Set<String>

  /// The files that Compose looks for in a folder, in its order.
  public static let usualFiles = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"]

  /// Takes the arguments of `ComposeConversion.convert`. Throws a `ComposeError`.
  public static func read(_ paths: [String], name: String?, on host: ComposeHost) throws -> Self {
    try ComposeFence.around(host) { fence in
      var loader = ComposeLoader(fence)
      return try loader.outline(paths, named: name)
    }
  }

  /// Whether `COMPOSE_FILE` names the files of the host's `directory`. Throws a `ComposeError`.
  public static func hasChosenFiles(on host: ComposeHost) throws -> Bool {
    try ComposeFence.around(host) { fence in
      var loader = ComposeLoader(fence)
      return try loader.filesOfVariable(in: host.directory) != nil
    }
  }

  /// The variables that the files refer to. Throws a `ComposeError`.
  public static func variables(_ paths: [String], name: String, on host: ComposeHost) throws -> [Variable] {
    let all = try ComposeFence.around(host) { fence in
      var loader = ComposeLoader(fence)
      return try loader.project(paths, named: name).variables
    }
    return (all.uses + all.passed).map {
      Variable(name: $0.name, value: $0.value, isSet: all.values[$0.name] != nil, isBlank: all.values[$0.name] == "")
    }
  }

  /// By name, what the lines of a file of variables say, for a comparison with another. References stay as they are.
  public static func assignments(in text: String) -> [String: Variable] {
    Dictionary(
      uniqueKeysWithValues: EnvFile(text).values.map {
        ($0, Variable(name: $0, value: $1, isSet: true, isBlank: $1.isEmpty))
      })
  }
}
