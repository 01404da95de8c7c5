/// The files that `nomadd init` and `nomadd join` leave in a configuration directory, as far as both programs need
/// them.
public enum SetUpFiles {
  /// `NAME=value` lines that lead the command to this machine's agent. They hold no secret.
  public static let commandEnvironment = "nomad.env"
  /// On servers: the secret of a management token.
  public static let managementToken = "management.token"

  /// Where they are unless a directory is named; nil for a user without a home. `configHome` is `$XDG_CONFIG_HOME`.
  public static func directory(isRoot: Bool, configHome: String?, home: String?) -> String? {
    if isRoot { return "/etc/nomadd.d" }
    if let configHome, configHome.hasPrefix("/") { return configHome + "/nomadd" }
    return home.flatMap { $0.hasPrefix("/") ? $0 + "/.config/nomadd" : nil }
  }
}
