import ACL
import Base
import JobRules
import State
import Wire
import Workload

/// `Nomadd.JobRisks`: what a revert or a scaling would do. The command and the web UI show it before they ask for one.
/// A request that the servers would refuse for another reason has no risks.
struct RiskPreview {
  private let current: Job
  private let state: StateStore
  private let seesSnapshots: Bool

  static func read(_ request: JobRiskQuery, _ query: StateQuery) -> PreparedRead {
    let key = JobQuery(request.jobID).key(query)
    let state = query.state
    let seesSnapshots = query.caller.rights.allows(.hostVolumeRead, in: key.namespace)
    let isLong = query.isLong(listing: state.workCounts.allocations)
    return PreparedRead(.job(key), index: max(1, state.index(ofJob: key)), isLong: isLong) {
      let preview = state.job(key).map { RiskPreview(current: $0, state: state, seesSnapshots: seesSnapshots) }
      return EncodedFields(reply: .plan, preview?.risks(of: request))
    }
  }

  private func risks(of request: JobRiskQuery) -> [JobRisk] {
    let stored = current.definition
    var changed: JobDefinition
    var remarks: [String]
    if let number = request.version {
      guard number != current.version,
        let target = state.versions(of: current.key).first(where: { $0.version == number })
      else { return [] }
      changed = target.definition
      if request.skipsCanaries { changed.skipCanaries() }
      changed.origin = .revert
      remarks = self.remarks(onReturnTo: changed)
    } else {
      changed = stored
      changed.changeEach(\.groups) { if $0.name == request.group { $0[json: \.count] = .integer(request.count) } }
      changed.origin = .scaling
      remarks = self.remarks(onScaling: request.group, to: request.count)
    }
    let risks = JobJudge(job: changed, stored: stored, state: state).risks()
    if risks.contains(where: { $0.severity == .refusal }), request.version == nil { return risks }
    return risks + remarks.map { JobRisk(.remark, of: "", $0) }
  }

  private func remarks(onScaling name: String, to count: Int64) -> [String] {
    guard count > 1, let group = current.specification.group(name), group.count <= 1 else { return [] }
    return group.volumes.values.filter { !$0.isReadOnly && !$0.isPerAllocation }.compactMap { volume in
      let start = "The volume \(volume.source) allows one writer, so"
      switch volume.accessMode {
      case "single-node-writer" where volume.type == "csi":
        return "\(start) no further instance of \(name) can be placed"
      case "single-node-single-writer":
        return "\(start) each further instance of \(name) waits for a volume of that name on another host"
      default: return nil
      }
    }
  }

  private func remarks(onReturnTo target: JobDefinition) -> [String] {
    let number = target.version
    if target.isStopped { return ["Version \(number) is a stopped one, so all instances of the job stop"] }
    var remarks: [String] = []
    let deployments = state.deployments(of: current.key).filter { $0.jobVersion == number }
    if deployments.max(by: { $0.createIndex < $1.createIndex })?.status == .failed {
      remarks.append("The deployment of version \(number) failed")
    }
    for group in current.groups where !target.groups.contains(where: { $0.name == group.name }) {
      remarks.append("Version \(number) has no \(group.name), so its instances stop")
    }
    for group in target.groups {
      if let now = current.specification.group(group.name)?.count, now != group.count {
        remarks.append("The count of \(group.name) goes from \(now) to \(group.count)")
      }
      if let paused = group.schedule?.isPaused, current.specification.group(group.name)?.schedule?.isPaused == !paused {
        remarks.append("The schedule of \(group.name) is \(paused ? "paused" : "resumed"), as it was then")
      }
      // Under `ReleaseRules` canaries are the usual way, and take seconds.
      guard let update = group.update, update.canary > 0, group.releaseRules?.switchesOnce != true else { continue }
      let until = update.autoPromote ? "they are healthy" : "you promote them ('nomad job promote \(target.id)')"
      remarks.append(
        "Group \(group.name) replaces instances only after canaries: those that run now keep serving until \(until)")
    }
    let written = Set(target.groups.flatMap { $0.volumes.values }.filter { !$0.isReadOnly }.map { $0.source })
    if !written.isEmpty { remarks.append("The data in \(written.sorted().joined(separator: ", ")) is not reverted") }
    return remarks + snapshots(after: number)
  }

  /// Names the snapshots from before the first migration that a return to this version leaves in the data.
  private func snapshots(after number: UInt64) -> [String] {
    guard seesSnapshots, BackupCatalog.isUsed(in: state) else { return [] }
    let catalog = BackupCatalog(state)
    let versions = state.versions(of: current.key)
    let scope = current.key.namespace == "default" ? "" : "-namespace \(current.key.namespace) "
    for (later, earlier) in zip(versions, versions.dropFirst()).reversed()
    where later.version > number && later.groups.contains(where: { later.specification.order.isStep($0.name) }) {
      // The volumes that were saved at one instant are restored together.
      var instants: Set<WallTime> = []
      let lines: [String] = catalog.backedUpVolumes(of: earlier).compactMap { history in
        let found = history.snapshots.last { snapshot in
          snapshot.isManual && snapshot.time > later.submitTime && snapshot.version ?? .max < later.version
        }
        guard let found, !history.needsManagement, instants.insert(found.time).inserted else { return nil }
        let id = found.id.prefix(8)
        let name = history.volume.config.name.shellQuoted
        return "Snapshot \(id) has the data from before version \(later.version). To go back to it, and lose all that "
          + "was written since, run 'nomad volume restore \(scope)-snapshot \(id) \(name)'"
      }
      if !lines.isEmpty { return lines }
    }
    return []
  }
}

extension JobDefinition {
  /// The stored job file is not changed, so running that file brings the canaries back.
  mutating func skipCanaries() {
    self.update.canary = 0
    self.update.autoPromote = false
    changeEach(\.groups) { group in
      group.update?.canary = 0
      group.update?.autoPromote = false
    }
  }
}
