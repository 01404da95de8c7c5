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
    // A group's block gets no such warning, because older API libraries add one to every group.
    for task in group.tasks where task.consul?.partition.isEmpty == true {
      if task.identities.contains(where: { $0.name == Admission.consulIdentityName }) { continue }
      warnings.append(
        "task \(task.name.quoted) in \(place) gets no CONSUL_TOKEN; add task_identity to the servers' consul block")
    }
    for task in group.tasks where task.templates.contains(where: { $0.vaultGrace > .zero }) {
      warnings.append("task \(task.name.quoted) in \(place): a template's vault_grace has no effect; remove it")
    }
    return warnings
  }
}
