import Wire
import Workload

/// The nodes to which the DNS records of the ingress's names may point. The scheduler wants no proxy on a node that is
/// down, but visitors still arrive there.
struct ProxyHosts {
  /// Whether a proxy works on each such node, by the node's ID.
  private var isServing: [String: Bool] = [:]
  /// The nodes among them that are down without having been drained.
  private var lostCount = 0

  /// `proxies` says for each node with an allocation of the proxies, even a former one, whether one works.
  init(_ proxies: [RecordID<NodeProfile>: Bool], among nodes: [NodeObservations]) {
    guard !proxies.isEmpty else { return }
    func proxy(on node: NodeObservations) -> Bool? { RecordID<NodeProfile>(node.row.id).flatMap { proxies[$0] } }
    let ready = Set(nodes.filter { $0.row.status == Node.ready }.map { [$0.row.name, $0.row.address] })
    // A lost allocation is collected long before its node, so go by the other nodes of the pool.
    let pools = Dictionary(grouping: nodes.filter(\.isSchedulable), by: \.row.pool)
    let isCovered = pools.mapValues { $0.allSatisfy { proxy(on: $0) != nil } }
    for node in nodes where proxy(on: node) != nil || isCovered[node.row.pool] == true {
      let row = node.row
      // A reinstalled host leaves its old node record behind.
      if row.status == Node.down, ready.contains([row.name, row.address]) { continue }
      isServing[row.id] = proxy(on: node) == true && row.status == Node.ready && !row.isUnresponsive
      if row.status == Node.down, row.isEligible { lostCount += 1 }
    }
  }

  func annotating(_ original: Overview.NodeRow) -> Overview.NodeRow {
    var row = original
    row.proxy = isServing[row.id].map { $0 ? "serving" : "missing" } ?? ""
    return row
  }

  func annotating(_ original: Overview.JobRow) -> Overview.JobRow {
    let isProxy = JobKey(namespace: original.namespace, id: original.id) == IngressObservations.proxyJob
    guard isProxy, lostCount > 0, original.state == .running else { return original }
    var row = original
    row.wanted += lostCount
    row.unplaced += lostCount
    row.state = .degraded
    return row
  }

  func annotating(_ original: Diagnostic) -> Diagnostic {
    guard original.kind == .nodeDown, isServing[original.nodeID] == false else { return original }
    var diagnostic = original
    diagnostic.cause = sentences(original.cause, "Visitors whom DNS sends to its proxy may get no answer.")
    diagnostic.remedy = sentences(original.remedy, "If it stays away, take it out of your A and AAAA records.")
    return diagnostic
  }
}
