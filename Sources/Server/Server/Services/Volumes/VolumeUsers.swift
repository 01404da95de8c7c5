import Base
import Scheduler
import State
import Wire
import Workload

/// The allocations that use some volumes of one node, and what it takes to have them run on another.
struct VolumeUsers {
  let all: [Allocation]
  private let volumes: [HostVolume]
  private let state: StateStore

  init(of volumes: [HostVolume], in state: StateStore) {
    var seen: Set<AllocationID> = []
    all = volumes.flatMap(state.users(of:)).filter { seen.insert($0.id).inserted }
    self.volumes = volumes
    self.state = state
  }

  /// For each of their jobs, the images that it needs on that node.
  func imageFetches(on id: NodeID, hasACLs: Bool) -> [ImageFetch] {
    guard let node: Node = state.node(id), node.attribute(NodeAttribute.fetchesImages.name) != nil else { return [] }
    let needs = StoredReleaseNeeds(state: state, hasACLs: hasACLs, prepared: [:])
    let byJob = Dictionary(grouping: all.filter { !$0.isTerminal }, by: \.jobKey)
    return byJob.keys.sorted().compactMap(state.job).compactMap { job in
      var fetch = ImageFetch()
      (fetch.job, fetch.jobIndex) = (job.key, job.jobModifyIndex)
      for group in job.groups {
        let count = byJob[job.key, default: []].count { $0.groupName == group.name }
        for var image in count > 0 ? needs.images(of: group, in: job, on: id.record) : [] {
          image.instances = count
          fetch.images.append(image)
        }
      }
      return fetch.images.isEmpty ? nil : fetch
    }
  }

  /// Asks the scheduler whether it would place them on the node if the volumes were there.
  func requireFit(on node: Node) throws(RequestError) { try requireFit(of: all.filter { !$0.isTerminal }, on: node) }

  func requireFit(of users: [Allocation], on node: Node) throws(RequestError) {
    guard var profile = state.profile(of: node.id) else { throw .invalid("the record of \(node.name) cannot be read") }
    for volume in volumes {
      profile.hostVolumes[volume.config.name] = false
      profile.volumeIDs[volume.config.name] = volume.config.id
      profile.dynamicVolumes[volume.config.name] = VolumeAvailability(volume)
    }
    let leaving = Set(users.map(\.id))
    let residents = state.allocations(on: node.id).filter { !$0.isTerminal && !leaving.contains($0.id) }
    var trial = NodeTrial(profile, residents: residents, settings: SchedulerSettings(state.scheduler))
    for user in users {
      guard let job = state.job(user.jobKey),
        let reason = trial.replace(user, of: job, claims: state.volumeClaims(of: job.key))?.reason
      else { continue }
      let remedy = "choose another host, or change or stop the job"
      switch reason {
      case .filterReason(.hostVolume(let name), _) where profile.hostVolumes[name] == nil:
        throw .invalid(
          "its job also needs the volume \(name), which \(node.name) lacks; name all its volumes in one move")
      case .noNodes: throw .invalid("\(node.name) is outside the datacenters or the node pool of its job; \(remedy)")
      default: throw .invalid("its job could not start on \(node.name) (\(reason)); \(remedy)")
      }
    }
  }

  /// As `alloc stop` does it. The replacements cannot be placed while the volume is withheld.
  func stop(_ core: inout ServerCore, _ effects: inout Effects) {
    var transition = DesiredTransition()
    transition.migrates = true
    Self.mark(all.filter { $0.desiredStatus == .run && $0.transition.migrates != true }, transition, &core, &effects)
  }

  /// The data may be why they have failed, and a failed release would never replace them.
  func retryFailedInstances(_ core: inout ServerCore, _ effects: inout Effects) {
    var transition = DesiredTransition()
    transition.forcesReschedule = true
    let services = volumes.writers(in: state).filter { $0.type == .service }
    let failed: [Allocation] = services.flatMap { state.allocations(of: $0.key) }.filter { allocation in
      guard allocation.clientStatus == .failed, allocation.desiredStatus == .run else { return false }
      return allocation.nextAllocation == nil && !allocation.isStep
    }
    Self.mark(failed, transition, &core, &effects)
  }

  private static func mark(
    _ allocations: [Allocation], _ transition: DesiredTransition, _ core: inout ServerCore, _ effects: inout Effects
  ) {
    for allocation in allocations {
      guard let job = core.replica.state.job(allocation.jobKey) ?? allocation.job else { continue }
      let evaluation = EvaluationTriggers.evaluation(
        of: job, Trigger.allocationStop, at: core.now.wall, using: &effects.random)
      let update = TransitionUpdate([(allocation.id, transition)], [evaluation])
      core.writeInternal(.allocationTransition, update, &effects)
      core.recordChange(to: [.job(job.key)])
    }
  }
}
