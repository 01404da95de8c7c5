import Base
import HTTP

/// What becomes of the volumes of a host that is gone for good. It is decided without I/O.
struct LostHostPlan {
  /// The volumes of a step go on together.
  enum Step {
    /// They go on with the outdated copy on that node.
    case takeMirror([VolumeHistoryView], NodeView)
    case restore(RestorePlan, NodeView)
    /// Nothing else has their data.
    case giveUp(VolumeHistoryView)
  }

  private(set) var steps: [Step] = []
  /// A sentence for each step, which says what it loses.
  private(set) var sentences: [String] = []

  /// `target` is the node that the user has chosen for restores, and `now` is in Unix nanoseconds.
  init(of host: NodeView, among nodes: [NodeView], target: NodeView?, _ list: VolumeBackupsView, at now: Int64)
    throws(ClientError)
  {
    var rest = list.volumes.filter { $0.kind == "dynamic" && $0.volume.nodeID == host.id }
    var homes = list.volumes.filter { $0.kind == "dynamic" }.map(\.volume.nodeID)
    while let first = rest.first {
      var taken = [first]
      let mirror = first.volume.wantedMirror
      let second = nodes.first { $0.id == mirror?.text("NodeID") }
      let copiedAt = mirror?.integer("Since") ?? 0
      if let second, copiedAt >= first.snapshots.first?.timeNanos ?? 0 || first.volume.equalMirrorNodeID != nil {
        guard second.status == "ready" else {
          throw ClientError(
            text: "\(second.name) has the latest copy of \(first.label), and is \(second.status); start it")
        }
        taken = rest.filter {
          $0.volume.namespace == first.volume.namespace
            && $0.volume.wantedMirror?.text("Application") == mirror?.text("Application")
        }
        steps.append(.takeMirror(taken, second))
        sentences.append(
          "\(Self.names(taken)): the mirror on \(second.name) goes on, \(Self.loss(since: copiedAt, at: now))")
      } else if first.snapshots.isEmpty {
        steps.append(.giveUp(first))
        sentences.append("\(first.label): there is no backup, so all its data is lost. The next deploy makes it anew.")
      } else {
        let plan = try RestorePlan([first], snapshot: first.snapshots[0].id, takesCompanions: true, list, at: now)
        let home =
          if let target { target } else { try Self.home(for: plan, replacing: host, among: nodes, homes: homes) }
        taken = plan.volumes
        homes += taken.map { _ in home.id }
        steps.append(.restore(plan, home))
        let loss = Self.loss(since: plan.snapshot.currentAtNanos, at: now)
        sentences.append("\(Self.names(taken)): the backup is restored on \(home.name), \(loss)")
      }
      rest.removeAll { one in taken.contains { $0.volume.id == one.volume.id } }
    }
  }

  /// The node with the jobs' other volumes, or else the host's successor, or else the one with the fewest volumes.
  private static func home(
    for plan: RestorePlan, replacing host: NodeView, among nodes: [NodeView], homes: [String]
  ) throws(ClientError) -> NodeView {
    let neighbours = plan.staying.map(\.volume.nodeID)
    func rank(_ node: NodeView) -> (Int, Int, Int, Int, String) {
      (
        neighbours.contains(node.id) ? 0 : 1, node.name == host.name ? 0 : 1,
        node.nodePool == host.nodePool && node.datacenter == host.datacenter ? 0 : 1, homes.count { $0 == node.id },
        node.name
      )
    }
    let open = nodes.filter { $0.status == "ready" && $0.schedulingEligibility == "eligible" }
    guard let best = open.min(by: { rank($0) < rank($1) }) else {
      throw ClientError(text: "no host takes work, so its volumes have nowhere to go; add one")
    }
    return best
  }

  private static func names(_ volumes: [VolumeHistoryView]) -> String {
    volumes.map(\.label).joined(separator: " and ")
  }

  private static func loss(since nanoseconds: Int64, at now: Int64) -> String {
    let time = Timestamp(nanoseconds: nanoseconds)
    return "without the writes since \(time.text) (\(time.age(at: now)))."
  }
}
