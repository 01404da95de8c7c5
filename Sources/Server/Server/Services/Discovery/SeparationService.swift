import ACL
import Base
import Diagnostics
import Raft
import State
import Wire
import Workload

/// Closes a region that `nomadd init` has just made, records its tenants, and tells people what separation does to
/// their jobs (docs/guide/network.md). The nodes enforce it.
struct SeparationService: Service {
  /// This leader has found the region new, and waits for the root key with which to store that it is closed.
  private var isRegionNew = false
  /// The `basis` for which the tenants were last found.
  private var examined: [UInt64] = []

  private static let warningsMax = 8

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    // A region from `init` gets its key from its first leader, so one that was upgraded or restored has it.
    isRegionNew =
      core.configuration.privateNetwork != nil && core.configuration.initialManagementSecret != nil
      && core.replica.state.lacksRootKey && core.replica.state.workCounts.jobs == 0
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) {
    (isRegionNew, examined) = (false, [])
  }

  func deadline(_ core: ServerCore) -> Instant? {
    guard core.configuration.privateNetwork != nil, core.region.isEstablished else { return nil }
    let isDue = isRegionNew || (core.configuration.acl.isEnabled && examined != Self.basis(core.replica.state))
    return isDue && !core.replica.state.lacksRootKey ? core.now.instant : nil
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    guard exchange(&isRegionNew, with: false) else { return recordTenants(&core, &effects) }
    guard !OwnTables.separation.hasRows(in: core.replica.state) else { return }
    do { try OwnTables.separation.write(SeparationSettings(isClosed: true), &core, &effects) } catch {
      effects.log.log(.error, "nomad", "the network stays open; run `nomad network close`", ["error": "\(error)"])
    }
  }

  /// The indexes of all that decides who is a tenant.
  private static func basis(_ state: StateStore) -> [UInt64] {
    let settings = state.variable(OwnTables.separation.key())?.indexes.modify ?? 0
    return [state.index(ofACLTable: .policies), state.index(ofCatalog: .namespaces), settings]
  }

  /// The write gives way to any other, which changes the basis and so leads here again.
  private mutating func recordTenants(_ core: inout ServerCore, _ effects: inout Effects) {
    let state = core.replica.state
    examined = Self.basis(state)
    do {
      guard var settings = try OwnTables.separation.row(in: state), settings.isClosed else { return }
      let known = Set(settings.tenants + JobSeparation.operatorNamespaces)
      let added = state.namespaces.map(\.name).filter { !known.contains($0) && state.access.makesTenant(of: $0) }
      // One can have been added again between the entries of its deletion.
      let deleted = settings.tenants.filter { !state.hasNamespace($0) }
      guard !added.isEmpty || !deleted.isEmpty else { return }
      for name in deleted { settings.forget(namespace: name) }
      settings.add(tenants: added)
      try OwnTables.separation.writeUnlessChanged(settings, &core, &effects)
    } catch {
      effects.log.log(.error, "nomad", "cannot record the tenants of the network", ["error": "\(error)"])
    }
  }

  /// For `job run`: the lines that have no effect. It tells nothing about namespaces that the submitter cannot read.
  static func warnings(for job: JobDefinition, by submitter: JobSubmitter?, hasNetwork: Bool, in state: StateStore)
    -> [String]
  {
    let access = JobAccess(job)
    var lines: [String] = []
    if access.isClosed, !hasNetwork || !state.separation.isClosed {
      let reason = hasNetwork ? "is open until its operator runs 'nomad network close'" : "has no private network"
      lines.append("\(JobAccess.metaKey) = \"closed\" has no effect, because the cluster \(reason)")
    }
    for service in access.services {
      for caller in service.callers where caller.namespace != "*" && caller != access.key {
        guard lines.count < warningsMax, submitter?.seesStoredJobs(in: caller.namespace) == true else { continue }
        let tag = JobAccess.tag(admitting: caller, in: job.namespace)
        let start = "service \(service.name.quoted): the tag \(tag.quoted) names nothing: "
        if !state.hasNamespace(spelled: caller.namespace) {
          lines.append(start + "there is no namespace \(caller.namespace.quoted)")
        } else if caller.id != "*", state.job(caller)?.accessKey != caller {
          lines.append(start + "the namespace \(caller.namespace.quoted) has no job \(caller.id.quoted) yet")
        }
      }
    }
    return lines
  }

  /// Adds the refused connections and the jobs that are not separated, or else the note that the region is open.
  static func complete(_ overview: inout Overview, from state: StateStore, rights: Rights) {
    guard rights.allows(anyOf: [.readJob], in: "*") else { return }
    let settings = state.separation
    guard settings.isClosed else {
      // An operator who has chosen that needs no reminder.
      guard rights.isManagement, !OwnTables.separation.hasRows(in: state) else { return }
      return overview.notes.append(
        "the private network: Every task reaches every job, the hosts and the cloud's metadata service. "
          + "'nomad network close' separates them, and 'nomad network open' hides this note.")
    }
    overview.add(diagnostics: unseparatedJobs(settings, in: state, rights: rights))
    var refusals: Set<NetworkRefusal> = []
    state.forEachNode { node in
      guard node.status != Node.down, let text = node.attribute(NetworkRefusal.attribute) else { return }
      refusals.formUnion(NetworkRefusal.list(in: text))
    }
    guard !refusals.isEmpty else { return }
    var refused = RefusedConnections(refusals)
    state.forEachJob { job in
      if !job.isStopped {
        refused.add(job.key, JobAccess(job.definition, privileges: settings.privileges(of: job.key)))
      }
    }
    overview.add(diagnostics: refused.diagnostics(for: rights))
  }

  /// The tenants' jobs that were admitted before an upgrade, a policy or a revocation.
  static func unseparatedJobs(_ settings: SeparationSettings, in state: StateStore, rights: Rights) -> [Diagnostic] {
    var found: [Diagnostic] = []
    for namespace in settings.tenants where rights.allows(.readJob, in: namespace) {
      for job in state.jobs(in: namespace, narrowedTo: "") where job.parentID.isEmpty && !job.isStopped {
        guard job.status != JobStatus.dead.rawValue else { continue }
        let open = JobSeparation.unallowed(in: job, settings)
        guard !open.isEmpty else { continue }
        let command = JobSeparation.command(allowing: Set(open.flatMap(\.needs)), to: job.key)
        found.append(Diagnostic(unseparated: job.key, settings: open.map(\.setting), command: command))
      }
    }
    return found
  }
}

extension SeparationSettings: OwnRow {
  /// They hold the items of later versions themselves, so one that they lack was removed.
  func items(replacing stored: PlainItems) -> PlainItems { items }
}

extension Caller {
  /// Whether this is a task of a tenant, or has a token for one and not for all namespaces.
  func isTenant(in state: borrowing StateStore) -> Bool {
    switch identity {
    case .workload(let task):
      if JobSeparation.operatorNamespaces.contains(task.namespace) { return false }
      return state.separation.tenants.contains(task.namespace)
    case .token:
      if rights.seesAllNamespaces { return false }
      return state.separation.tenants.contains(where: rights.allowsSeeing)
    case .unchecked, .anonymous, .node, .introduction: return false
    }
  }
}

extension StateStore {
  /// Settings that cannot be read close the region, and the overview names their record.
  var separation: SeparationSettings {
    do { return try OwnTables.separation.row(in: self) ?? SeparationSettings(isClosed: false) } catch {
      return SeparationSettings(isClosed: true)
    }
  }
}
