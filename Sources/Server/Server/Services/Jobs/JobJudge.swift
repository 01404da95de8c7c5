import Base
import IngressRecords
import JobRules
import State
import Wire
import Workload

/// Finds what a change to a job endangers, whichever command, request or page asks for it. A job that `nomad deploy`
/// has made changes only with consent to each loss. Other jobs get warnings, because Nomad would take them.
struct JobJudge {
  let job: JobDefinition
  let stored: JobDefinition?
  let state: StateStore

  /// A small job is admitted on the event loop.
  private static let neighboursMax: Int = 64
  private static let risksMax: Int = 32

  /// The refusals first. Validation warns of the `DataRisks` by itself, so they can be left out.
  func risks(withDataRisks: Bool = true) -> [JobRisk] {
    guard job.parentID.isEmpty, !job.isStopped else { return [] }
    return (withDataRisks ? addedDataRisks : []) + blockedWriters + sharedName + droppedHosts + droppedVolumes
      + olderImages
  }

  /// `consent` is a request's `Lose`. The texts quote the stored job, so a caller who may not read that gets none.
  func requireConsent(_ consent: [String], seesJob: Bool) throws(JobRejection) {
    let acceptsAll = consent.contains(JobRisk.everything)
    let open = risks().filter { $0.severity == .refusal || !(acceptsAll || consent.contains($0.name)) }
    guard let first = open.first else { return }
    var reason = first.text
    if first.severity == .loss {
      let shown = open.prefix(Self.risksMax)
      reason = shown.map(\.text).joined(separator: ", and ") + "; to accept that, add "
      reason +=
        shown.map { "-lose " + $0.name.shellQuoted }.joined(separator: " ") + ", or give the names in the API's Lose"
    }
    if !seesJob { reason = "the change endangers data or visitors; a token with read-job shows how" }
    throw JobRejection("nothing was changed, because " + reason, status: 400)
  }

  // MARK: Refusals

  /// One that the job has already does not stand in the way of a repair.
  private var addedDataRisks: [JobRisk] {
    let all = DataRisks.all(in: job)
    let known = all.isEmpty ? [] : stored.map(DataRisks.all) ?? []
    return all.filter { risk in !known.contains { $0.code == risk.code && $0.name == risk.name } }
  }

  /// Instances that would wait for ever, and hold up the job's release meanwhile.
  private var blockedWriters: [JobRisk] {
    guard let stored else { return [] }
    return job.groups.compactMap { group in
      guard group.count > 1, !group.volumes.isEmpty, let former = stored.groups.first(where: { $0.name == group.name }),
        former.count <= 1,
        let volume = group.mountedVolumes.first(where: { volume in
          volume.accessMode == "single-node-single-writer" && !volume.isReadOnly && !volume.isPerAllocation
            && volumes(named: volume.source).count == 1
        })
      else { return nil }
      let remedy =
        stored.isCompose
        ? "set 'deploy: {replicas: \(group.count)}' in the Compose file, and deploy it"
        : "give the volume the access_mode single-node-multi-writer"
      let text =
        "the volume \(volume.source) allows one writer, so no further instance of \(group.name) would start; if they "
        + "can share its files, unlike a database, \(remedy)"
      return JobRisk(.secondWriter, of: "\(group.name):\(volume.source)", text)
    }
  }

  /// A caller finds every service of a name that admits it, so a copy would answer some of its original's requests.
  private var sharedName: [JobRisk] {
    let opened = JobAccess(job).services.filter { !$0.callers.isEmpty }
    let former = opened.isEmpty ? [] : stored.map { JobAccess($0).services } ?? []
    for service in opened.prefix(Self.neighboursMax)
    where !former.contains(where: { $0.name == service.name && $0.callers == service.callers }) {
      let ids = Set(state.services(named: ScopedName(service.name, in: job.namespace)).map(\.jobID))
      for id in ids.subtracting([job.id]).sorted().prefix(Self.neighboursMax) {
        guard let other = state.job(JobKey(namespace: job.namespace, id: id)), other.accessKey != job.key,
          let twin = JobAccess(other.definition).services.first(where: { $0.name == service.name }),
          let caller = service.callers.first(where: twin.admits) ?? twin.callers.first(where: service.admits)
        else { continue }
        let text =
          "\(service.name) would get requests that \(caller.id) sends to the \(service.name) of \(id); rename the "
          + "service, or take \(caller.id) out of its nomadd.allow"
        return [JobRisk(.sharedName, of: service.name, text)]
      }
    }
    return []
  }

  // MARK: Losses

  /// Whoever scales a service to nothing means to take it off the network.
  private var droppedHosts: [JobRisk] {
    guard job.origin != .scaling, let served = stored?.servedHosts, !served.isEmpty else { return [] }
    return served.subtracting(job.servedHosts).sorted().map {
      JobRisk(.droppedHost, of: $0, "\($0) would no longer be served")
    }
  }

  /// A volume that only keeps a container's paths is no loss until its node has found data in it.
  private var droppedVolumes: [JobRisk] {
    guard let stored, stored.groups.contains(where: { !$0.volumes.isEmpty }) else { return [] }
    let wanted = Set(job.groups.flatMap { $0.volumes.values }.map { $0.source })
    let dropped = stored.groups.flatMap { group in
      let mounted = group.mountedVolumes.map { $0.name }
      return group.volumes.values.filter {
        !wanted.contains($0.source) && (mounted.contains($0.name) || holdsData($0.source))
      }.map { $0.source }
    }
    return Set(dropped).sorted().map {
      JobRisk(.droppedVolume, of: $0, "the data in \($0) would be left behind, because no service mounts it any more")
    }
  }

  private func holdsData(_ name: String) -> Bool {
    volumes(named: name).contains { $0.node.flatMap(state.node)?.keptContent(ofVolume: $0.config.id) == .data }
  }

  private func volumes(named name: String) -> [HostVolume] {
    state.hostVolumes.filter { $0.config.namespace == job.namespace && $0.config.name == name }
  }

  /// An application's own builds go back with every rollback, so only an image from a registry counts.
  private var olderImages: [JobRisk] {
    guard let stored, stored.groups.contains(where: { !$0.volumes.isEmpty }) else { return [] }
    return stored.groups.ahead(of: job.groups).filter { newer, older in
      newer.tasks.allSatisfy { $0.meta[ImageReference.metaKey] == nil }
        && (job.origin == .revert || firstVersion(with: older) < firstVersion(with: newer))
    }.map { newer, older in
      let image = older.images.first?.prefix { $0 != "@" } ?? ""
      let text = "\(newer.name) goes back to \(image), which may refuse the files that its present image has written"
      return JobRisk(.olderImage, of: newer.name, text)
    }
  }

  /// A tag does not tell which image is older, but the job's history does.
  private func firstVersion(with group: JobGroup) -> UInt64 {
    state.versions(of: job.key).last { $0.specification.group(group.name)?.images == group.images }?.version ?? .max
  }
}

extension StateStore {
  /// Whether `nomad deploy` has made one of the job's kept versions. A job file that is run once does not end that.
  func isApplication(_ key: JobKey) -> Bool { versions(of: key).contains { $0.definition.releaseBlock != nil } }
}

extension JobGroup {
  /// Without those that only keep a container's paths.
  fileprivate var mountedVolumes: [VolumeRequest] {
    let labels = Set(self.tasks.flatMap { $0.volumeMounts }.map { $0.volume })
    return self.volumes.values.filter { labels.contains($0.name) }
  }
}

extension JobDefinition {
  /// The host names that some instance serves.
  fileprivate var servedHosts: Set<String> {
    let services = self.groups.filter { $0.count != 0 }.flatMap { $0.allServices }
    return Set(services.flatMap { TraefikTags.hostNames(in: $0.tags) })
  }
}
