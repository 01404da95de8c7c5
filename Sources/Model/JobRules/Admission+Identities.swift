import JobSchema

/// The workload identities that the servers' `vault` and `consul` blocks add to a job, as Nomad 1.11.3 adds them.
extension Admission {
  /// Also excludes the nodes that are too old to support workload identities.
  func addImplicitIdentities(_ job: inout JobDefinition) {
    job.changeEach(\.groups) { group in
      var hasIdentities = false
      let usesConsul = group.has(\.consul)
      let hasServiceIdentities =
        !settings.consulServiceIdentity.audience.isEmpty || group.allServices.contains { $0.has(\.identity) }
      if hasServiceIdentities { group.changeEach(\.services) { if identify(&$0) { hasIdentities = true } } }
      group.changeEach(\.tasks) { task in
        if hasServiceIdentities { task.changeEach(\.services) { if identify(&$0) { hasIdentities = true } } }
        if usesConsul || task.has(\.consul) { task.add(settings.consulTaskIdentity, named: Self.consulIdentityName) }
        if let name = task.vault?.identityName { task.add(settings.vaultIdentity, named: name) }
        if !task.identities.isEmpty { hasIdentities = true }
      }
      if hasIdentities { group.require("${attr.nomad.version}", "semver", ">= 1.7.0-a", exactly: true) }
    }
  }

  static let consulIdentityName = "consul_default"

  /// Names the identity of a service for Consul, whatever the job has called it. Returns whether it has one.
  private func identify(_ service: inout ServiceBlock) -> Bool {
    guard var identity = service.identity ?? settings.consulServiceIdentity.block, service.provider == "consul" else {
      return false
    }
    identity.name = "consul-service_\(service.task.isEmpty ? "" : service.task + "-")\(service.name)-\(service.port)"
    identity.serviceName = service.name
    service.identity = identity
    return true
  }
}

extension JobTask {
  fileprivate mutating func add(_ identity: AdmissionSettings.DefaultIdentity, named name: String) {
    guard var block = identity.block, !self.identities.contains(where: { $0.name == name }) else { return }
    block.name = name
    self.identities.append(block)
  }
}

extension AdmissionSettings.DefaultIdentity {
  /// Nil if the servers have no such default.
  fileprivate var block: IdentityBlock? {
    guard !audience.isEmpty else { return nil }
    // `stored()` fills in the defaults of all fields that are still unset.
    return IdentityBlock {
      $0.audience = audience
      $0.lifetime = lifetime
      $0.isInEnvironment = isInEnvironment
      $0.isInFile = isInFile
      $0.path = path
    }.stored()
  }
}
