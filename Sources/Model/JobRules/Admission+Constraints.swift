import JobSchema

/// Implicit constraints, which restrict a job to nodes that support the features it uses. They are stored with the job
/// and appear in diffs.
extension Admission {
  func addImpliedConstraints(_ job: inout JobDefinition) {
    let secretProviders = Set(job.groups.flatMap { $0.tasks }.flatMap { $0.secrets }.map { $0.provider }).sorted()
    job.changeEach(\.groups) { group in
      let tasks = group.tasks
      if tasks.contains(where: { $0.has(\.vault) }) { group.require("${attr.vault.version}", "semver", ">= 0.6.1") }
      let signals = Set(tasks.flatMap(Self.signals)).sorted()
      if !signals.isEmpty {
        group.require("${attr.os.signals}", "set_contains", signals.joined(separator: ","), exactly: true)
      }
      let nomadServices = group.allServices.filter { $0.provider == "nomad" }
      if !nomadServices.isEmpty { group.require("${attr.nomad.service_discovery}", "=", "true", exactly: true) }
      if nomadServices.contains(where: { !$0.checks.isEmpty }) {
        group.require("${attr.nomad.version}", "semver", ">= 1.4.0", exactly: true)
      }
      if Self.usesConsul(group.services) { group.constraints.require(Self.consul) }
      group.changeEach(\.tasks) { if Self.usesConsul($0.services) { $0.constraints.require(Self.consul) } }
      let partitions = ([group.consul] + tasks.map { $0.consul }).compactMap { $0?.partition }
      for partition in Set(partitions).subtracting([""]).sorted() {
        group.require("${attr.consul.partition}", "=", partition, exactly: true)
      }
      if group.networks.contains(where: { $0.mode == "bridge" }) {
        for plugin in ["bridge", "firewall", "host-local", "loopback", "portmap"] {
          group.require("${attr.plugins.cni.version.\(plugin)}", "semver", ">= 0.4.0")
        }
      }
      for provider in secretProviders { group.require("${attr.plugins.secrets.\(provider).version}", "is_set", "") }
    }
  }

  private static let consul = Constraint(left: "${attr.consul.version}", operand: "semver", right: ">= 1.8.0")

  private static func usesConsul(_ services: [ServiceBlock]) -> Bool { services.contains { $0.provider == "consul" } }

  /// The signals that a client will have to send to this task.
  private static func signals(_ task: JobTask) -> [String] {
    var signals = task.templates.filter { $0.changeMode == "signal" }.map { $0.changeSignal }
    if let vault = task.vault, vault.changeMode == "signal" { signals.append(vault.changeSignal) }
    if !task.killSignal.isEmpty { signals.append(task.killSignal) }
    return signals
  }
}

extension JobGroup {
  mutating func require(_ attribute: String, _ operand: String, _ value: String, exactly: Bool = false) {
    self.constraints.require(Constraint(left: attribute, operand: operand, right: value), exactly: exactly)
  }
}

extension [Constraint] {
  /// Appends a constraint unless there is one for the same attribute or, with `exactly`, an identical one.
  fileprivate mutating func require(_ wanted: Constraint, exactly: Bool = false) {
    if !contains(where: { exactly ? $0 == wanted : $0.left == wanted.left }) { append(wanted) }
  }
}
