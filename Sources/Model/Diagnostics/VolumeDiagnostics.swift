import Base
import Wire
import Workload

/// The nodes on which the instances of a group have run with a host volume that they may write to.
struct VolumeUse {
  /// The group's use of one volume on one node.
  struct NodeUse {
    /// The allocation that was placed there last.
    var newest: Allocation
    /// The create index of the first allocation there.
    var firstIndex: UInt64
    /// Whether any allocation there is not terminal.
    var isLive: Bool
  }

  /// By the name of the volume, then by node.
  private(set) var nodeUses: NameMap<[RecordID<NodeProfile>: NodeUse]> = [:]

  mutating func add(_ allocation: Allocation) {
    guard let node = allocation.nodeID, allocation.clientStatus != .pending else { return }
    for request in allocation.group?.volumes.values ?? [] where request.type == "host" && !request.isReadOnly {
      let name = request.sourceName(forIndex: allocation.index ?? 0)
      var byNode = nodeUses[name] ?? [:]
      // Leaves `byNode` as the only reference, which avoids a copy on write.
      nodeUses[name] = nil
      var stay = byNode[node] ?? NodeUse(newest: allocation, firstIndex: allocation.createIndex, isLive: false)
      if allocation.createIndex > stay.newest.createIndex { stay.newest = allocation }
      stay.firstIndex = min(stay.firstIndex, allocation.createIndex)
      stay.isLive = stay.isLive || !allocation.isTerminal
      byNode[node] = stay
      nodeUses[name] = byNode
    }
  }
}

/// The diagnostics on a job's host volumes.
extension JobDiagnostics {
  /// Warns that a group has moved to another node's dynamic volume of the same name, which holds different data. The
  /// warning lasts until the group is back or the old volume is deleted, because garbage collection keeps an allocation
  /// that has used the old volume.
  func changedVolume(of group: JobObservations.Group) -> Diagnostic? {
    for (name, stays) in group.volumeUse?.nodeUses ?? [:] where stays.count > 1 {
      let ordered = stays.sorted { ($0.value.firstIndex, $0.key) < ($1.value.firstIndex, $1.key) }
      guard let new = ordered.last(where: \.value.isLive), nodes[new.key]?.node.volumeIDs[name] != nil else { continue }
      let old = ordered.first { node, stay in
        guard !stay.isLive, stay.newest.createIndex < new.value.firstIndex, let id = nodes[node]?.node.volumeIDs[name]
        else { return false }
        // A lost node still offers a volume that was restored elsewhere. Deleting that ID would delete the live copy.
        return nodes.holders(ofVolume: name).count { $0.volumeID == id } == 1
      }
      guard let old, let oldID = nodes[old.key]?.node.volumeIDs[name] else { continue }
      let before = old.value.newest.nodeName
      let now = new.value.newest.nodeName
      var diagnostic = observed.diagnostic(
        .volumeChanged, .warning, "Group \(group.name) got another volume than before.")
      diagnostic.setAllocation(new.value.newest)
      diagnostic.since = new.value.newest.createTime.unixMilliseconds
      diagnostic.cause =
        "It now uses the volume \(name) on \(now). What it wrote earlier is in the \(name) on \(before)."
      diagnostic.remedy =
        "To go back, stop the job, save and delete the volume on \(now), make sure that \(before) takes work, and "
        + "run the job again. If the move is meant, delete the old volume: "
        + "'\(diagnostic.command("volume delete -type=host", oldID))'. With sticky = true a group keeps its volume."
      diagnostic.actions = [diagnostic.edit]
      return diagnostic
    }
    return nil
  }

  /// Names a folder of a Compose service that is in no volume, and so in no backup.
  func unkeptFolder(of group: JobObservations.Group) -> Diagnostic? {
    guard let (allocation, path) = group.unkeptFolder else { return nil }
    var diagnostic: Diagnostic = observed.diagnostic(
      .unkeptFolder, .warning, "The files of \(group.name) in \(path) are in no volume.")
    diagnostic.setAllocation(allocation)
    diagnostic.cause = "Its image declares that folder as a VOLUME. No backup has it, and it stays behind on its host."
    diagnostic.remedy = "Run 'nomad deploy', which takes the files into a volume."
    return diagnostic
  }

  /// A host volume that a live allocation needs, and that its node no longer offers.
  func missingVolume(of allocation: Allocation) -> String? {
    guard !allocation.isTerminal, let node = nodes[allocation.nodeID]?.node else { return nil }
    for request in allocation.group?.volumes.values ?? [] where request.type == "host" {
      let name = request.sourceName(forIndex: allocation.index ?? 0)
      // The stub of a node, as a Nomad server lists it, has neither volumes nor this attribute.
      if node.offeredVolumes[name] == nil, node.attribute("kernel.name") != nil { return name }
    }
    return nil
  }

  /// A stop that somebody has ordered is no fault of the job. It is a warning, so that a long one is noticed.
  func pause(of group: String, instead unplaced: Diagnostic) -> Diagnostic {
    var diagnostic: Diagnostic = unplaced
    diagnostic.severity = .warning
    diagnostic.summary = "The \(observed.job.groupNoun) \(group) is paused for work on its volume."
    diagnostic.remedy = "It starts by itself afterwards."
    return diagnostic
  }

  /// Replaces the scheduler's reason if a volume of the group is only on unschedulable nodes.
  func setVolumeCause(in diagnostic: inout Diagnostic, use: VolumeUse?) {
    let group = observed.job.details?.job.specification.group(diagnostic.group)
    let live = Set(use?.liveNames ?? [])
    for request in group?.volumes.values ?? [] where request.type == "host" {
      // A `per_alloc` volume has one name for each allocation index. Only the first 16 are checked, to bound the work.
      let indexes = 0..<(request.isPerAllocation ? min(max(1, group?.count ?? 1), 16) : 1)
      for name in indexes.map(request.sourceName) where !request.isPerAllocation || !live.contains(name) {
        let claimed = observed.claims.filter {
          request.isSticky && $0.group == diagnostic.group && $0.volumeName == name
        }
        // A group with fewer claims than instances may still claim any volume of that name.
        let isLimitedToClaims = !claimed.isEmpty && claimed.count >= group?.count ?? 1
        let holders = nodes.currentHolders(ofVolume: name).filter { holder in
          !isLimitedToClaims || claimed.contains { $0.volumeID == holder.volumeID }
        }
        guard let first = holders.first?.node, !holders.contains(where: \.node.isSchedulable) else { continue }
        return setCause(first, forVolume: name, in: &diagnostic)
      }
    }
  }

  private func setCause(_ node: NodeObservations, forVolume volume: String, in diagnostic: inout Diagnostic) {
    let state = suggestReactivation(node, in: &diagnostic)
    diagnostic.cause = "Its volume \(volume) is on \(node.row.name), which \(state)."
    if node.row.status != Node.ready, let id = node.node.volumeIDs[volume] {
      let requests = Array(observed.job.details?.job.specification.group(diagnostic.group)?.volumes.values ?? [])
      diagnostic.strandedVolumes = [id] + requests.compactMap { node.node.volumeIDs[$0.source] }
      let restore = diagnostic.command("volume restore -node HOST", id.shortID)
      guard nodes.records[id]?.wantedMirror == nil else { return }
      diagnostic.remedy +=
        " If it is lost and the volume has a backup, switch it off and run '\(restore)'. A new volume would be empty."
    } else if let id = node.node.volumeIDs[volume] {
      let move = diagnostic.command("volume move", id.shortID, "NODE")
      diagnostic.remedy += " Or move the volume with '\(move)'. A new one of that name elsewhere would be empty."
    } else {
      diagnostic.remedy += " A volume does not move with its job, and a new one of that name elsewhere would be empty."
    }
  }

  /// Sets the remedy and the action that make the node schedulable again. Returns its state, such as `is draining`.
  func suggestReactivation(_ node: NodeObservations, in diagnostic: inout Diagnostic) -> String {
    let name = node.row.name
    let id = node.row.id.shortID
    diagnostic.nodeID = node.row.id
    let state: String
    if node.row.status != Node.ready {
      state = "is \(node.row.status)"
      diagnostic.remedy = "Bring \(name) back."
      diagnostic.actions = [Diagnostic.Action(.node, "Host", "nomad node status \(id)")]
    } else if node.row.isDraining {
      state = "is draining"
      diagnostic.remedy = "Stop the drain, or make \(name) eligible after it."
      diagnostic.actions = [Diagnostic.Action(.stopDrain, "Stop drain", "nomad node drain -disable \(id)")]
    } else {
      state = "takes no work"
      diagnostic.remedy = "Make \(name) eligible."
      diagnostic.actions = [Diagnostic.Action(.enable, "Make eligible", "nomad node eligibility -enable \(id)")]
    }
    return state
  }
}

extension VolumeUse {
  fileprivate var liveNames: [String] { nodeUses.filter { $0.value.values.contains(where: \.isLive) }.map(\.name) }
}
