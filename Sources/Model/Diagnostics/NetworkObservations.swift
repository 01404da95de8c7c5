import Base
import Wire
import Workload

/// What the nodes report about the private network. Nodes that are down or silent have their own diagnostic, so
/// reports by them and about them are ignored.
struct NetworkObservations {
  private typealias Attribute = PrivateNetwork.Attribute
  /// By position in `nodes`, the other ends of a node's broken paths. Each path is listed at both of its ends.
  private typealias Paths = [Int: Set<Int>]

  private let nodes: [Node]
  private let closed: Paths
  private let narrow: Paths

  init(_ all: [Node]) {
    let members = all.filter { node in
      [Node.ready, Node.initializing].contains(node.status) && node.attribute(Attribute.range) != nil
        && node.unresponsiveSince == nil
    }
    .sorted { ($0.name, $0.idAsRegistered) < ($1.name, $1.idAsRegistered) }
    var positions: [String: Int] = [:]
    for (position, node) in members.enumerated() where node.status == Node.ready {
      if let subnet = node.attribute(Attribute.subnet) { positions[subnet] = position }
    }
    func paths(_ attribute: String) -> Paths {
      var found: Paths = [:]
      for own in positions.values {
        for subnet in members[own].attribute(attribute)?.split(separator: ",").map(String.init) ?? [] {
          guard let peer = positions[subnet], peer != own else { continue }
          found[own, default: []].insert(peer)
          found[peer, default: []].insert(own)
        }
      }
      return found
    }
    nodes = members
    closed = paths(Attribute.unreachable)
    narrow = paths(Attribute.dropsFullPackets)
  }

  /// The subnets of the nodes with which this one reports a problem.
  static func troubledPeers(of node: Node) -> [String] {
    [Attribute.unreachable, Attribute.dropsFullPackets].flatMap {
      node.attribute($0)?.split(separator: ",").map(String.init) ?? []
    }
  }

  /// At most one for each node.
  var diagnostics: [Diagnostic] { nodes.indices.compactMap(diagnostic) }

  /// By node ID, a sentence that names a broken path of that node.
  var causes: [String: String] {
    var found: [String: String] = [:]
    for (paths, predicate) in [(narrow, "lose large packets between them"), (closed, "cannot reach each other")] {
      for (own, peers) in paths {
        guard let peer = peers.min() else { continue }
        found[nodes[own].idAsRegistered] = "The hosts \(nodes[own].name) and \(nodes[peer].name) \(predicate)."
      }
    }
    return found
  }

  /// A path is reported once, at its more suspect end: the one with a fault, or else with more broken paths.
  private func peers(blamedOn own: Int, in paths: Paths) -> [String] {
    func suspicion(_ position: Int) -> (Int, Int, Int) {
      (nodes[position].attribute(Attribute.fault) == nil ? 0 : 1, paths[position]?.count ?? 0, position)
    }
    return (paths[own] ?? []).filter { suspicion($0) < suspicion(own) }.sorted().map { nodes[$0].name }
  }

  private func diagnostic(on position: Int) -> Diagnostic? {
    let node = nodes[position]
    let port = PrivateNetwork.tunnelPort
    let unreached = peers(blamedOn: position, in: closed)
    let limited = peers(blamedOn: position, in: narrow)
    var diagnostic = Diagnostic(.networkBroken, .error, node.name, "Its network has a fault.")
    if !unreached.isEmpty { diagnostic.summary = "Tasks on \(node.name) cannot reach those on \(listed(unreached))." }
    if let sentence = node.attribute(Attribute.fault) {
      if closed[position] == nil, node.status == Node.ready { diagnostic.severity = .warning }
      let wording = NetworkFault(of: node)?.wording
      diagnostic.cause = (wording?.cause ?? sentence).asSentence
      diagnostic.remedy = wording?.remedy.asSentence ?? "Look at the agent's log on that host."
    } else if !unreached.isEmpty {
      diagnostic.cause = "Nothing passes the tunnel between these hosts, which uses UDP port \(port)."
      diagnostic.remedy =
        "Open that port on each of them, with 'ufw allow \(port)/udp' or 'firewall-cmd --permanent "
        + "--add-port=\(port)/udp && firewall-cmd --reload', and in any firewall of your provider or router."
    } else if !limited.isEmpty {
      diagnostic.summary = "Large packets from \(node.name) do not reach \(listed(limited))."
      diagnostic.cause = "Only small packets pass the tunnel on UDP port \(port), so connections open and then hang."
      diagnostic.remedy =
        "Lower the MTU of these hosts' interfaces to that of the path between them, or let IP fragments pass."
    } else {
      return nil
    }
    diagnostic.nodeID = node.idAsRegistered
    diagnostic.actions = [Diagnostic.Action(.node, "Host", "nomad node status -verbose \(diagnostic.nodeID.shortID)")]
    return diagnostic
  }

  /// Names the ready nodes that are outside the network. They work as in a cluster without one, so this is no alert.
  static func notes(on nodes: [Node]) -> [String] {
    let outside = nodes.filter { $0.attribute(Attribute.range) == nil }
    let hasMembers = outside.count < nodes.count
    var names: [String: [String]] = [:]
    // The load tool's nodes run no tasks.
    for node in outside where node.status == Node.ready && node.nodeClass != "nomad-bench" {
      let usual =
        node.attribute(NodeAttribute.nomaddMarker.name) == nil
        ? "Nomad's agent has no tunnel; replace it by nomadd" : "the agent has none configured; run 'nomadd join' again"
      guard let reason = node.attribute(Attribute.fault)?.asClause ?? (hasMembers ? usual : nil) else { continue }
      names[reason, default: []].append(node.name)
    }
    let effect =
      "Tasks use the host's address" + (hasMembers ? ", and cannot reach those in the private network." : ".")
    return names.map { "\(listed($0.value)): \(effect) \($0.key.asSentence)" }.sorted()
  }
}
