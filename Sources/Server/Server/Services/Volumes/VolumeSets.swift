import Base
import State
import Wire
import Workload

/// The dynamic volumes that belong together, because they are on one node and one job writes to them. Jobs that share
/// a volume share a set, up to `VolumeChange.volumesMax`.
struct VolumeSets {
  /// By a volume's ID, the sorted IDs of its set.
  private var sets: [String: [String]] = [:]
  /// By a volume's ID, the IDs of the jobs that write to it.
  private(set) var jobs: [String: [String]] = [:]

  /// O(jobs + volumes)
  init(in state: StateStore) {
    let volumes = state.hostVolumes.map(\.config)
    guard !volumes.isEmpty else { return }
    let bySource = Dictionary(grouping: volumes, by: \.source)
    state.forEachJob { job in
      let written = job.writtenSources.flatMap { bySource[$0] ?? [] }
      for volume in written { jobs[volume.id, default: []].append(job.key.id) }
      for neighbours in Dictionary(grouping: written, by: \.nodeID).values {
        let ids = Set(neighbours.flatMap { sets[$0.id] ?? [$0.id] }).sorted()
        if ids.count <= VolumeChange.volumesMax { for id in ids { sets[id] = ids } }
      }
    }
  }

  /// The IDs of the other volumes in the set.
  func companions(of id: String) -> [String] { sets[id]?.filter { $0 != id } ?? [] }

  /// The same for all volumes of a set.
  func name(of id: String) -> String { sets[id]?.first ?? id }
}

extension HostVolumeConfig {
  /// The name by which jobs ask for it, which lacks the index of `per_alloc`.
  fileprivate var source: ScopedName { ScopedName(String(name.prefix { $0 != "[" }), in: namespace) }
}

extension Job {
  fileprivate var writtenSources: Set<ScopedName> {
    let requests = self.groups.flatMap { $0.volumes.values }.filter { $0.type != "csi" && !$0.isReadOnly }
    return Set(requests.map { ScopedName($0.source, in: key.namespace) })
  }

  /// The dynamic volumes that it asks for. O(volumes)
  func requestedVolumes(in state: StateStore) -> [HostVolume] {
    let names: Set<String> = Set(self.groups.flatMap { $0.volumes.values }.filter { $0.type != "csi" }.map(\.source))
    return state.hostVolumes.filter { $0.config.namespace == key.namespace && names.contains($0.config.source.name) }
  }

  /// The dynamic volumes that it asks to write to. O(volumes), unless it asks for none.
  func writtenVolumes(in state: StateStore) -> [HostVolume] {
    let sources = writtenSources
    return sources.isEmpty ? [] : state.hostVolumes.filter { sources.contains($0.config.source) }
  }
}

extension [HostVolume] {
  /// The jobs that ask to write to one of these volumes, stopped ones included. O(jobs)
  func writers(in state: StateStore) -> [Job] {
    let sources = Set(map(\.config.source))
    var jobs: [Job] = []
    guard !sources.isEmpty else { return [] }
    state.forEachJob { if !$0.writtenSources.isDisjoint(with: sources) { jobs.append($0) } }
    return jobs
  }
}

extension VolumeChange {
  /// A backup also takes the rest of its volume's set, and a mirror all volumes of the application.
  func withCompanions(_ catalog: BackupCatalog) -> VolumeChange {
    if action == .mirror || action == .unmirror { return withVolumesOfApplication(in: catalog.state) }
    guard action == .backup, volumeID != VolumeHistory.stateID else { return self }
    let ids = VolumeSets(in: catalog.state).companions(of: volumeID)
    var change = self
    change.companions = catalog.histories().filter {
      ids.contains($0.id) && !$0.isExcluded && $0.volume.state == HostVolume.ready
    }.map(\.id)
    return change
  }

  private func withVolumesOfApplication(in state: StateStore) -> VolumeChange {
    guard let own: HostVolume = state.hostVolumes.first(where: { $0.config.id == volumeID }) else { return self }
    let job: Job? = action == .mirror ? state.job(JobKey(namespace: own.config.namespace, id: application)) : nil
    let mirrored: [HostVolume] = (own.node.map(state.hostVolumes(on:)) ?? []).filter {
      $0.config.namespace == own.config.namespace && $0.wantedMirror?.application == application
    }
    var change: VolumeChange = self
    change.companions = Set(((job?.requestedVolumes(in: state) ?? []) + mirrored).map(\.config.id))
      .subtracting([volumeID]).sorted()
    return change
  }
}

extension HostVolume {
  /// See `VolumeSnapshot.version`. A version whose release has failed has left the former one running.
  func releasedVersion(in state: StateStore) -> UInt64? {
    let jobs = [self].writers(in: state)
    guard jobs.count == 1 else { return nil }
    return (state.versions(of: jobs[0].key).first { $0.isStable && !$0.isStopped } ?? jobs[0]).version
  }
}
