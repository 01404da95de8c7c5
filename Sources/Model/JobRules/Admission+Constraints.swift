import JSON

/// Implicit constraints, which restrict a job to nodes that support the features it uses. They are stored with the job
/// and appear in diffs.
extension Admission {
  func addImpliedConstraints(_ job: inout JSONObject) {
    let secretProviders = Set(job.objects("TaskGroups").flatMap(Self.tasks).flatMap(Self.secretProviders)).sorted()
    job.changeEach("TaskGroups") { group in
      let tasks = Self.tasks(group)
      if tasks.contains(where: { $0.has("Vault") }) {
        Self.require("${attr.vault.version}", "semver", ">= 0.6.1", in: &group)
      }
      let signals = Set(tasks.flatMap(Self.signals)).sorted()
      if !signals.isEmpty {
        Self.require("${attr.os.signals}", "set_contains", signals.joined(separator: ","), in: &group, exactly: true)
      }
      let services = group.objects("Services") + tasks.flatMap { $0.objects("Services") }
      let native = services.filter { $0.text("Provider") == "nomad" }
      if !native.isEmpty {
        Self.require("${attr.nomad.service_discovery}", "=", "true", in: &group, exactly: true)
      }
      if native.contains(where: { !$0.objects("Checks").isEmpty }) {
        Self.require("${attr.nomad.version}", "semver", ">= 1.4.0", in: &group, exactly: true)
      }
      if group.objects("Services").contains(where: Self.usesConsul) { Self.requireConsul(in: &group) }
      group.changeEach("Tasks") { task in
        if task.objects("Services").contains(where: Self.usesConsul) { Self.requireConsul(in: &task) }
      }
      if group.objects("Networks").contains(where: { $0.text("Mode") == "bridge" }) {
        for plugin in ["bridge", "firewall", "host-local", "loopback", "portmap"] {
          Self.require("${attr.plugins.cni.version.\(plugin)}", "semver", ">= 0.4.0", in: &group)
        }
      }
      for provider in secretProviders {
        Self.require("${attr.plugins.secrets.\(provider).version}", "is_set", "", in: &group)
      }
    }
  }

  /// Every task with a `vault` block gets the server's default Vault identity; nodes too old to support workload
  /// identities are excluded.
  func addImplicitIdentities(_ job: inout JSONObject) {
    job.changeEach("TaskGroups") { group in
      group.changeEach("Tasks") { task in
        guard let identity = settings.vaultIdentity, let vault = task.object("Vault") else { return }
        let name = "vault_" + vault.text("Cluster")
        guard !task.objects("Identities").contains(where: { $0.text("Name") == name }) else { return }
        let fields: JSONObject = [
          "Audience": .array(identity.audience.map { .string($0) }), "Name": .string(name),
          "TTL": .interval(identity.lifetime),
        ]
        task.append(Schema.identity.stored(fields), to: "Identities")
      }
      if Self.tasks(group).contains(where: { !$0.objects("Identities").isEmpty }) {
        Self.require("${attr.nomad.version}", "semver", ">= 1.7.0-a", in: &group, exactly: true)
      }
    }
  }

  static func tasks(_ group: JSONObject) -> [JSONObject] { group.objects("Tasks") }

  private static func secretProviders(_ task: JSONObject) -> [String] {
    task.objects("Secrets").map { $0.text("Provider") }
  }

  private static func usesConsul(_ service: JSONObject) -> Bool { service.text("Provider") == "consul" }

  static func requireConsul(in owner: inout JSONObject) {
    require("${attr.consul.version}", "semver", ">= 1.8.0", in: &owner)
  }

  /// The signals that a client will have to send to this task.
  private static func signals(_ task: JSONObject) -> [String] {
    var signals = (task.objects("Templates") + [task.object("Vault")].compactMap(\.self))
      .filter { $0.text("ChangeMode") == "signal" }
      .map { $0.text("ChangeSignal") }
    if !task.text("KillSignal").isEmpty { signals.append(task.text("KillSignal")) }
    return signals
  }

  /// Appends a constraint unless there is one for the same attribute or, with `exactly`, an identical one.
  static func require(
    _ attribute: String, _ operand: String, _ value: String, in owner: inout JSONObject, exactly: Bool = false
  ) {
    let wanted: JSONObject = [
      "LTarget": .string(attribute), "Operand": .string(operand), "RTarget": .string(value),
    ]
    let exists = owner.objects("Constraints").contains { exactly ? $0 == wanted : $0.text("LTarget") == attribute }
    if !exists { owner.append(wanted, to: "Constraints") }
  }
}
