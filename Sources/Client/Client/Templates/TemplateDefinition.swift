import Base
import JSON
import Templates
import Workload

/// A `template` block, or an identity, token or secret that is handled like one: the task waits for its output,
/// the output is kept across agent restarts, and a change triggers a `change_mode`.
struct TemplateDefinition: Hashable, Sendable {
  enum Origin: Hashable {
    case template
    /// The output is the token of a named identity that is exposed to the task.
    case identity(IdentityBlock)
    /// The output is the task's Vault token.
    case vaultToken(VaultBlock)
    /// The output is the task's Consul token.
    case consulToken
    /// The output has the values of a `secret` block, for `secrets(in:)`.
    case secret(JobBlock<SecretFields>)
  }

  var block: TemplateBlock
  var origin = Origin.template

  /// The templates of a task, then its identities, its tokens and its secrets. The order must not change, because
  /// outputs are stored on disk by their position.
  static func all(of task: JobTask) -> [TemplateDefinition] {
    var all = task.templates.map { TemplateDefinition(block: $0) }
    for identity in task.identities where identity.isExposed {
      let path = identity.path.isEmpty ? "secrets/nomad_\(identity.name).jwt" : identity.path
      all.append(Self(.identity(identity), path, mode: identity.changeMode, signal: identity.changeSignal))
    }
    if let vault = task.vault {
      let path = vault.disablesFile ? TaskSpecification.vaultTokenPath : "secrets/vault_token"
      all.append(Self(.vaultToken(vault), path, mode: vault.changeMode, signal: vault.changeSignal))
    }
    if task.logsInToConsul { all.append(Self(.consulToken, "secrets/consul_token", mode: "", signal: "")) }
    for secret in task.secrets {
      all.append(Self(.secret(secret), "secret \(secret.name.quoted)", mode: "", signal: ""))
      all[all.count - 1].block.isOnce = true
    }
    return all
  }

  /// Whether the task's variables depend on this output, so that it comes before artifacts and templates.
  var isPrerequisite: Bool {
    switch origin {
    case .template, .identity: false
    case .vaultToken, .consulToken, .secret: true
    }
  }

  /// Set if the output is a token: the query for it, and the reason of the restart or signal that a new one causes.
  var token: (query: TemplateQuery, reason: String)? {
    switch origin {
    case .template, .secret: nil
    case .identity(let identity):
      (TemplateQuery(.identity, identity.name), "Identity[\(identity.name)]: new Identity token acquired")
    case .vaultToken: (VaultSession.tokenQuery, "Vault: new Vault token acquired")
    case .consulToken: (ConsulLogins.tokenQuery, "Consul: new Consul token acquired")
    }
  }

  /// The text of a template that prints a `secret` block as the JSON array `[key, value, ..., null]`. The final null
  /// makes the last comma valid.
  static func source(of secret: JobBlock<SecretFields>, _ interpolation: Interpolation) throws(TaskFailure) -> String {
    let option = { (name: String) in secret.config[name]?.string ?? "" }
    let path = interpolation.replacing(secret.path)
    let namespace = option("namespace")
    let values: String
    switch secret.provider {
    case "nomad": values = "nomadVar " + (namespace.isEmpty ? path : "\(path)@\(namespace)").goQuoted
    case "vault": values = "(secret \(path.goQuoted)).Data" + (option("engine") == "kv_v2" ? ".data" : "")
    default:
      throw TaskFailure(.setup, "secret \(secret.name.quoted): this client has only the providers nomad and vault")
    }
    return "[{{range $key, $value := \(values)}}{{toJSON $key}},{{print $value | toJSON}},{{end}}null]"
  }

  /// The variables `secret.NAME.KEY` in the output of a `secret` block.
  func secrets(in output: String) -> [(name: String, value: String)] {
    guard case .secret(let secret) = origin, let list = try? JSONValue(parsing: Array(output.utf8)).array else {
      return []
    }
    let texts = list.compactMap(\.string)
    let prefix = "secret.\(secret.name)."
    return stride(from: 1, to: texts.count, by: 2).map { (prefix + texts[$0 - 1], texts[$0]) }
  }
}

extension TemplateDefinition {
  private init(_ origin: Origin, _ destination: String, mode: String, signal: String) {
    self.origin = origin
    block = TemplateBlock {
      $0.destination = destination
      $0.changeMode = mode.isEmpty ? "noop" : mode
      $0.changeSignal = signal
    }
  }
}

extension JobTask {
  /// Whether any of its `TemplateDefinition`s is a prerequisite.
  var hasPrerequisites: Bool { self.has(\.vault) || !self.secrets.isEmpty || logsInToConsul }
}
