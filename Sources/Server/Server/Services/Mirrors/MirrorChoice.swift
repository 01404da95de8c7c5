import Base
import State
import Wire
import Workload

/// The step `chooseMirror`. It asks the volumes' node whether it can keep a mirror, and then one candidate after the
/// other, until one is near enough and has the room. Nothing changes on any node.
struct MirrorChoice {
  /// The chosen node, its distance, and each volume's capacity.
  private(set) var outcome: (node: Node, roundTrip: Interval, capacities: [Int64])?
  private let parts: [VolumePlan]
  private let primary: Node
  private let address: IPAddress
  private var own: MirrorInspection?
  private var candidates: [Node] = []
  private var refusals: [String] = []
  private var isCalling: Bool = false

  /// Each write waits this long, and DRBD's time limits are set for such a link.
  private static let roundTripMax: Interval = .milliseconds(10)
  private static let candidatesMax: Int = 8
  private static let usualCapacity: Int64 = 10 << 30
  private static let capacityStep: Int64 = 256 << 20

  init(for plan: VolumePlan, _ change: VolumeChange, _ core: ServerCore) throws {
    let state: StateStore = core.replica.state
    parts = plan.parts
    primary = try VolumePlan.workingNode(plan.target.config.nodeID, state)
    address = try Self.address(of: primary, core)
    let present: String = parts.compactMap(\.target.wantedMirror?.nodeID).first ?? ""
    let wanted: String = change.nodeID.isEmpty && !change.isForced ? present : change.nodeID
    var nodes: [Node] = []
    if wanted.isEmpty {
      state.forEachNode { if $0.status == Node.ready, $0.id != primary.id, "\($0.id)" != present { nodes.append($0) } }
    } else {
      nodes = [try VolumePlan.workingNode(wanted, state)]
    }
    func rank(_ node: Node) -> (Int, Int, NodeID) {
      let isLikely: Bool = node.datacenter == primary.datacenter && node.attribute(VolumeMirror.attribute) == "ready"
      return (isLikely ? 0 : 1, state.allocationCount(on: node.id), node.id)
    }
    for node in nodes.sorted(by: { rank($0) < rank($1) }).prefix(Self.candidatesMax) {
      do throws(RequestError) {
        guard node.id != primary.id else { throw .invalid("\(node.name) has the first copy") }
        guard node.takesWork else { throw .invalid("\(node.name) takes no work") }
        _ = try Self.address(of: node, core)
        for part in parts { try VolumePlan.requireFreeName(for: part.target, on: node, state) }
        try plan.users(state).requireFit(on: node)
        candidates.append(node)
      } catch {
        refusals.append(error.sentence)
      }
    }
  }

  private static func address(of node: Node, _ core: ServerCore) throws(RequestError) -> IPAddress {
    guard node.attribute(VolumeMirror.attribute) != nil else {
      throw .invalid("\(node.name) runs Nomad's client, which keeps no mirror; replace it with nomadd")
    }
    guard let address: IPAddress = node.mirrorAddress(core) else {
      throw .invalid("\(node.name) has no private address, and a mirror's traffic is not encrypted")
    }
    return address
  }

  /// The call to make now, whose answer goes to `after`. Throws if no node is left.
  mutating func takeOrder() throws -> VolumeOrder? {
    guard outcome == nil, !isCalling else { return nil }
    guard let candidate: Node = candidates.first else {
      let reasons: String = refusals.isEmpty ? "there is no other host" : refusals.joined(separator: ". ")
      throw RequestError.refused("nothing was changed, because " + reasons)
    }
    isCalling = true
    var order: VolumeOrder = VolumeOrder()
    order.verb = .inspect
    order.nodeID = "\(own == nil ? primary.id : candidate.id)"
    order.volume = parts[0].target.config
    // No mirror has this port unless all slots are taken, so that none is disturbed.
    if own != nil { order.addresses = [SocketAddress(address, port: VolumeMirror.ports.upperBound).description] }
    return order
  }

  func after(_ answer: Result<VolumeProgress, NodeFailure>) -> MirrorChoice {
    var next: MirrorChoice = self
    next.isCalling = false
    switch answer {
    case .success(let progress) where own == nil: next.own = progress.inspection ?? MirrorInspection()
    case .success(let progress):
      let node: Node = next.candidates.removeFirst()
      if let refusal: String = next.judge(node, progress.inspection ?? MirrorInspection()) {
        next.refusals.append(refusal)
      }
    case .failure(let failure):
      let text: String = String(failure.text.trimmingPrefix("rpc error: ").prefix(500))
      if own == nil {
        next.refusals = ["on \(primary.name), \(text)"]
        next.candidates = []
      } else {
        next.refusals.append("on \(next.candidates.removeFirst().name), \(text)")
      }
    }
    return next
  }

  /// Sets `outcome`, or returns why not.
  private mutating func judge(_ node: Node, _ found: MirrorInspection) -> String? {
    guard found.roundTrip <= Self.roundTripMax else {
      return "\(node.name) is \(found.roundTrip.nanoseconds / 1_000_000) ms away, and each write would wait for it; a "
        + "mirror needs a host within \(Self.roundTripMax.nanoseconds / 1_000_000) ms"
    }
    let ownFree: Int64 = own?.freeBytes ?? 0
    // Folders leave three quarters of the smaller disk to others, unless their data needs more.
    let share: Int64 = min(ownFree, found.freeBytes) / 4 / Int64(max(1, parts.count(where: \.needsWork)))
    let capacities: [Int64] = parts.map { part in
      guard part.needsWork else { return part.target.config.bytes }
      let needed: Int64 = (2 * min(max(0, part.snapshot.bytes), 1 << 48) / Self.capacityStep + 1) * Self.capacityStep
      return max(needed, min(Self.usualCapacity, share / Self.capacityStep * Self.capacityStep))
    }
    func bytes(where isNew: (VolumePlan) -> Bool) -> Int64 {
      zip(parts, capacities).filter { isNew($0.0) }.reduce(0) { $0 + HostVolumeConfig.imageBytes(for: $1.1) }
    }
    let needs: [(name: String, bytes: Int64, free: Int64)] = [
      (primary.name, bytes(where: \.needsWork), ownFree),
      (node.name, bytes { $0.target.wantedMirror?.nodeID != "\(node.id)" }, found.freeBytes),
    ]
    if let short = needs.first(where: { $0.bytes > max(0, $0.free) }) {
      return "\(short.name) has room for \(max(0, short.free) >> 20) MiB, and the volumes need \(short.bytes >> 20)"
    }
    outcome = (node, found.roundTrip, capacities)
    return nil
  }

  /// Enters the outcome into the plan, and returns sentences that say what it costs.
  func apply(to plan: inout VolumePlan) -> [String] {
    guard let outcome else { return [] }
    plan.mirrorNode = outcome.node.id
    var remarks: [String] = []
    for (position, capacity) in outcome.capacities.enumerated() {
      if plan[position].needsWork {
        plan[position].target.config.bytes = capacity
        plan[position].target.config.bytesMin = capacity
        plan[position].target.config.bytesMax = capacity
      }
      let size: String = capacity % (1 << 30) == 0 ? "\(capacity >> 30) GiB" : "\(capacity >> 20) MiB"
      remarks.append(
        "\(parts[position].target.config.name) holds \(size), which is reserved on \(primary.name) and on "
          + "\(outcome.node.name).")
    }
    let tenths: Int64 = max(1, outcome.roundTrip.nanoseconds / 100_000)
    return remarks + ["Each write waits for \(outcome.node.name), which is \(tenths / 10).\(tenths % 10) ms away."]
  }
}
