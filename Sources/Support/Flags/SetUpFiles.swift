/// The files that `nomadd init` and `nomadd join` write, and that both the agent and the CLI need to find.
public enum SetUpFiles {
  /// `NAME=value` lines that point the CLI at this host's agent. They hold no secret.
  public static let commandEnvironment = "nomad.env"
  /// On servers: the secret of a management token.
  public static let managementToken = "management.token"
  /// The secret with which an agent sets itself up. The operator puts it there.
  public static let clusterSecret: String = "cluster.secret"

  /// The default configuration directory; nil for a user without a home. `configHome` is `$XDG_CONFIG_HOME`.
  public static func directory(isRoot: Bool, configHome: String?, home: String?) -> String? {
    if isRoot { return "/etc/nomadd.d" }
    if let configHome, configHome.hasPrefix("/") { return configHome + "/nomadd" }
    return home.flatMap { $0.hasPrefix("/") ? $0 + "/.config/nomadd" : nil }
  }
}
