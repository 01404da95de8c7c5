import Base
import JSON
import JobSchema

/// `vault` and `secret` blocks.
extension Validation {
  /// The errors in a task's `vault` and `secret` blocks that do not depend on the server configuration.
  static func errors(inSecretsOf task: JobTask) -> ErrorList {
    var list = ErrorList()
    if let vault = task.vault {
      var errors = ErrorList()
      let mode = vault.changeMode
      errors.add("Unknown change mode \(mode.quoted)", if: !["noop", "restart", "signal"].contains(mode))
      errors.add(
        "Signal must be specified when using change mode \"signal\"", if: mode == "signal" && vault.changeSignal.isEmpty
      )
      list.add("Vault validation failed", errors)
    }
    var names: Set<String> = []
    for secret in task.secrets {
      let name = secret.name
      let provider = secret.provider
      list.add("Duplicate secret \(name.quoted) found", if: !names.insert(name).inserted)
      list.add(
        "Secret \(name.quoted) has provider \"vault\" but no vault block", if: provider == "vault" && !task.has(\.vault)
      )
      var errors = ErrorList()
      let isPlain =
        (1...128).contains(name.utf8.count) && name.utf8.allSatisfy { $0.isLetterOrDigit || $0 == UInt8(ascii: "_") }
      errors.add("secret name must match regex ^[a-zA-Z0-9_]{1,128}$", if: !isPlain)
      errors.add("secret provider cannot be empty", if: provider.isEmpty)
      errors.add("secret path cannot be empty", if: secret.path.isEmpty)
      errors.add(
        "\(provider) provider cannot use the env block",
        if: ["nomad", "vault"].contains(provider) && !secret.environment.isEmpty)
      errors.add(
        "custom plugin provider \(provider) cannot use the config block",
        if: !["", "nomad", "vault"].contains(provider) && secret.config.object?.members.isEmpty == false)
      list.add("Secret \(name.quoted) is invalid", errors)
    }
    return list
  }

  /// The errors in `vault` blocks that depend on the server configuration. Nomad accepts a task without an identity,
  /// which then never starts.
  func vaultErrors(in tasks: [JobTask]) -> ErrorList {
    var list = ErrorList()
    let blocks = tasks.compactMap { $0.vault }
    for cluster in Set(blocks.map({ $0.cluster })).sorted() where !settings.isVaultEnabled || cluster != "default" {
      list.add("Vault \(cluster.quoted) not enabled but used in the job")
    }
    guard list.isEmpty else { return list }
    let namespaces = Set(blocks.map { $0.namespace }).subtracting([""]).sorted()
    list.add(
      "multiple Vault namespaces requires Nomad Enterprise, Namespaces: \(namespaces.joined(separator: ", "))",
      if: !namespaces.isEmpty)
    for task in tasks {
      guard let name = task.vault?.identityName, !task.identities.contains(where: { $0.name == name }) else { continue }
      list.add(
        "Task \(task.name) has a vault block but no identity named \(name); add one, or add default_identity to the "
          + "vault block of the servers")
    }
    return list
  }

  static func vaultWarnings(about tasks: [JobTask]) -> [String] {
    tasks.filter { !$0.has(\.vault) }.flatMap { task in
      task.identities.map { $0.name }.filter { $0.hasPrefix("vault_") }.map {
        "Task \(task.name) has an identity called \($0) but no vault block"
      }
    }
  }
}
