import Base
import RPC
import Wire
import Workload

/// Receives every `NodeCall`. One that depends on the node's allocations goes to the component that knows them, and any
/// other straight to the I/O layer.
struct NodeCallGate: Sendable {
  /// The latest decision to keep data on this node.
  private var kept: (index: UInt64, until: Instant)?

  /// Longer than a call can be under way. It is not for ever, because the indexes of a rebuilt cluster may be lower.
  private static let memory = Interval.minutes(5)

  static func serves(_ method: RPCMethod) -> Bool {
    method == .hostCall || method == .imageWork || HostVolumes.methods.contains(method) || CSIMounts.serves(method)
  }

  /// Nil if the call is answered later.
  mutating func serve(
    _ method: RPCMethod, _ body: RawSpan, as request: RequestID, _ volumes: inout HostVolumes, _ csi: inout CSIMounts,
    _ core: inout ClientCore
  ) -> ForwardAnswer? {
    guard let header = try? NodeCallHeader(decoding: body) else { return .unreadable }
    guard admit(header, at: core.now) else { return .error("a later order has overtaken this one; try again") }
    if CSIMounts.serves(method) { return csi.serve(method, body, as: request, &core) }
    if HostVolumes.methods.contains(method) {
      return volumes.serve(method, body, as: request, &core).map { .error($0) }
    }
    // Under the name of a method, a call would get past the checks above.
    guard header.name.isEmpty || RPCMethod(rawValue: header.name) == nil else { return .unreadable }
    core.emit(
      .order(NodeOrder(request: request, name: method == .hostCall ? header.name : method.name, body: body.copy())))
    return nil
  }

  private mutating func admit(_ header: NodeCallHeader, at now: Instant) -> Bool {
    if let kept, now < kept.until, header.index < kept.index { return header.effect != .removes }
    if header.effect == .keeps { kept = (header.index, now + Self.memory) }
    return true
  }
}
