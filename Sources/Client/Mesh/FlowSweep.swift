import Base
import Workload

/// Decides which connections of a node's tasks end after a change. New rules alone move no connection.
public struct FlowSweep: Sendable {
  /// An entry of the kernel's connection tracking.
  public struct Flow: Sendable {
    /// UDP, or one of two states of TCP.
    public enum Kind: Sendable { case datagrams, connecting, established }

    public let kind: Kind
    /// As the caller's socket has them.
    public let source: SocketAddress, destination: SocketAddress
    /// Where the destination was translated to.
    public let target: IPAddress

    public init(_ kind: Kind, from source: SocketAddress, to destination: SocketAddress, target: IPAddress) {
      self.kind = kind
      self.source = source
      self.destination = destination
      self.target = target
    }
  }

  /// What becomes of a flow.
  public enum Verdict: Sendable {
    case keep
    /// Delete the entry, so that the next packet is translated anew.
    case move
    /// Abort the caller's socket too, since one that only waits sends no next packet.
    case reset
    /// The caller has ended without a word. Abort the socket of this node's task, which may hold locks for it.
    case release
  }

  private let plan: ServicePlan
  private let ended: Set<String>
  private let kept: [String: Set<String>]

  /// The IDs of the nodes that would miss a reset.
  public var unreached: Set<String> { plan.input.unreached }

  /// Nil if no flow can be concerned. `ended` collects what `ServiceDirectory.follow` returns. An address stays
  /// there while a service still lists it, since an allocation can end before its registration does.
  public init?(from former: ServicePlan?, to plan: ServicePlan, ended: inout Set<String>) {
    var kept: [String: Set<String>] = [:]
    for route in plan.routes { if let address = route.address { kept[address] = route.kept } }
    self.plan = plan
    self.kept = kept
    self.ended = ended.subtracting(plan.input.tasks.map(\.address)).subtracting(kept.values.joined())
    ended.formIntersection(kept.values.joined())
    guard let former, self.ended.isEmpty, plan.lost.isSubset(of: former.lost) else { return }
    let isKept = { (route: ServicePlan.Route) in route.address.map { route.kept.isSubset(of: kept[$0] ?? []) } ?? true }
    if former.routes.allSatisfy(isKept) { return nil }
  }

  /// An established connection is given up before its instance only if the caller has another instance to go to.
  public func verdict(on flow: Flow) -> Verdict {
    guard plan.input.subnet.contains(flow.source.host) else {
      let isOrphan = plan.input.subnet.contains(flow.target) && ended.contains("\(flow.source.host)")
      return isOrphan && flow.kind == .established ? .release : .keep
    }
    guard plan.input.network.contains(flow.target) else { return .keep }
    let (destination, target) = ("\(flow.destination.host)", "\(flow.target)")
    if flow.kind != .established, plan.pool?.contains(destination) == true {
      return kept[destination]?.contains(target) == true ? .keep : .move
    }
    let isLost = plan.lost.contains { $0.contains(flow.target) }
    let isGone = ended.contains(target) || isLost && !(kept[destination] ?? Set(kept.values.joined())).contains(target)
    return isGone && flow.kind != .datagrams ? .reset : .keep
  }
}
