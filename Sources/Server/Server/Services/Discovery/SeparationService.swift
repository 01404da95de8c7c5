import ACL
import Base
import Diagnostics
import Raft
import State
import Wire
import Workload

/// Closes a region that `nomadd init` has just made, and tells people what separation does to their jobs
/// (docs/guide/separation.md). The nodes enforce it.
struct SeparationService: Service {
  /// This leader has found the region new, and waits for the root key with which to store that it is closed.
  private var isRegionNew = false

  private static let warningsMax = 8

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    // A region from `init` gets its key from its first leader, so one that was upgraded or restored has it.
    isRegionNew =
      core.configuration.privateNetwork != nil && core.configuration.initialManagementSecret != nil
      && core.replica.state.lacksRootKey && core.replica.state.workCounts.jobs == 0
  }

  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { isRegionNew = false }

  func deadline(_ core: ServerCore) -> Instant? {
    isRegionNew && core.region.isEstablished && !core.replica.state.lacksRootKey ? core.now.instant : nil
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    isRegionNew = false
    guard !OwnTables.separation.hasRows(in: core.replica.state) else { return }
    do { try OwnTables.separation.write(SeparationSettings(isClosed: true), &core, &effects) } catch {
      effects.log.log(.error, "nomad", "the network stays open; run `nomad network close`", ["error": "\(error)"])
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

  /// Adds the refused connections, or else the note that the region is open.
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
}

extension SeparationSettings: OwnRow {
  func items(replacing stored: PlainItems) -> PlainItems { items.items(replacing: stored) }
}

extension StateStore {
  /// Settings that cannot be read close the region, and the overview names their record.
  var separation: SeparationSettings {
    do { return try OwnTables.separation.row(in: self) ?? SeparationSettings(isClosed: false) } catch {
      return SeparationSettings(isClosed: true)
    }
  }
}
