import Base
import JobSchema

/// Keys of `service`, `check`, `consul`, `vault` and `template` blocks that are accepted, but would do nothing.
extension Validation {
  /// One warning for each such key, so that none is ignored silently.
  static func unusedKeyWarnings(in group: JobGroup) -> [String] {
    var warnings: [String] = []
    let place = "group \(group.name.quoted)"
    for service in group.allServices {
      let subject = "service \(service.name.quoted) in \(place)"
      if service.provider == "nomad" {
        let keys = service.consulOnlyKeys.joined(separator: ", ")
        if !keys.isEmpty { warnings.append("\(subject) has the provider \"nomad\", which does not use: \(keys)") }
      } else if service.has(\.identity), !service.has(\.connect) {
        warnings.append("\(subject): nomadd clients do not use its identity, but the agent's Consul token")
      }
      if !service.has(\.connect), service.checks.contains(where: { $0.isExposed }) {
        warnings.append("\(subject): expose has no effect without a connect block")
      }
    }
    if ([group.consul] + group.tasks.map { $0.consul }).contains(where: {
      !["", "default"].contains($0?.namespace ?? "")
    }) {
      warnings.append("\(place): consul.namespace needs Nomad Enterprise; the default namespace of Consul is used")
    }
    for task in group.tasks where task.templates.contains(where: { $0.vaultGrace > .zero }) {
      warnings.append("task \(task.name.quoted) in \(place): a template's vault_grace has no effect; remove it")
    }
    return warnings
  }
}
