/// Where the variables of a release go. The conversion knows that, so that `nomad env` needs no Compose file.
public struct VariableWiring: Equatable, Sendable {
  /// What a slot has while its variable is empty or not set.
  public enum Fallback: Hashable, Sendable {
    /// The task's environment lacks the entry.
    case absent
    case text(String)
    /// It stays out of the job, as the value of the route's secret.
    case secret(String)
  }

  /// How the tasks get one variable.
  public struct Route: Equatable, Sendable {
    /// The secret that holds the value, or would hold it.
    public var secret: String
    /// The entries of tasks' environments that are nothing but this value, each as `GROUP/TASK/NAME`.
    public var slots: [String]
    /// By slot. Nil if the files demand a value, if the value is also a part of some text, and for a variable that is
    /// not `referenced`, whose slots are only the lines of an `env_file`.
    public var ifEmpty: [String: Fallback]?
    /// Likewise, and nil if some reference has no default.
    public var ifUnset: [String: Fallback]?

    public init(secret: String, slots: [String]) {
      self.secret = secret
      self.slots = slots
    }
  }

  /// By variable. One that is not here reaches no task by itself.
  public var routes: [String: Route] = [:]
  /// The variables that decide more than a value, such as an image or a port, so that only a deploy can change them.
  public var fixed: Set<String> = []
  /// The variables that the files refer to, as in `${NAME}`.
  public var referenced: Set<String> = []
  /// For each file of variables, the tasks that have it as an `env_file`, each as `GROUP/TASK/`.
  public var readers: [String: [String]] = [:]
  /// By file of variables that is also mounted, the secret that holds its text.
  public var mounted: [String: String] = [:]

  public init() {}

  /// The files whose lines give a variable its value.
  public func files(of name: String, in parsed: [String: EnvFile]) -> [String] {
    let own = readers.keys.filter { parsed[$0]?.value(of: name) != nil }
    return Set(own + (referenced.contains(name) ? [".env"] : [])).sorted()
  }
}

extension ComposeHost {
  /// The path under which the cluster remembers a file.
  public func key(of path: String) -> String { String(path.trimmingPrefix(directory + "/")) }
  /// The absolute path for a `key`.
  public func path(ofKey key: String) -> String { key.hasPrefix("/") ? key : directory + "/" + key }
}
