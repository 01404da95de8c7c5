import Base
import Raft
import Region
import State
import Wire

/// What each read answers.
extension ServerCore {
  /// What a blocking query waits for, and the index at which its answer last changed; nil: it never blocks.
  func watch(
    of endpoint: ReadEndpoint, _ request: borrowing Request
  ) throws(RequestError) -> (topic: WatchTopic, index: UInt64)? {
    let topic: WatchTopic
    switch endpoint {
    case .overview(let endpoint): return endpoint == .jobActions ? nil : endpoint.watch(replica.state)
    case .nodes: topic = .nodes
    case .node: topic = .node(try replica.state.checkNodeQuery(request.body))
    case .clientAllocations: topic = .allocations(try replica.state.checkAllocationQuery(request.body))
    case .catalog(let endpoint): return watch(catalog: endpoint, request)
    case .scheduler: topic = .scheduler
    case .work(let endpoint):
      let read = try WorkReads(endpoint, request, replica.state)
      return (read.topic, read.index)
    case .leader, .peers, .raftConfiguration, .autopilot, .empty: return nil
    }
    return (topic, replica.state.index(of: topic))
  }

  func reply(to endpoint: ReadEndpoint, _ request: borrowing Request) throws(RequestError) -> [UInt8] {
    let state = replica.state
    let options = request.options
    guard state.foreignTables.isDisjoint(with: endpoint.foreignTables) else { throw .unsupported }
    var out: [UInt8] = []
    switch endpoint {
    case .leader: out.pack(region.raft.leader?.address ?? "")
    case .peers: out.pack(region.statusPeers)
    case .overview(let endpoint): try Overviews.pack(endpoint, request, state, queryMeta, into: &out)
    case .nodes where !options.filter.isEmpty || options.perPage < 0 || ![0, 36].contains(options.nextToken.count):
      try Overviews.pack(.poolNodes, request, state, queryMeta, into: &out)
    case .nodes:
      state.packNodeList(
        try Self.prefix(options.prefix), fields: try StateStore.stubFields(of: request.body),
        from: try Self.firstNode(options.nextToken), limit: Int(max(0, options.perPage)), queryMeta, into: &out)
    case .node: state.packGetNode(try state.checkNodeQuery(request.body), queryMeta, into: &out)
    case .clientAllocations:
      state.packClientAllocations(
        of: try state.checkAllocationQuery(request.body), queryMeta, migrateToken: state.migrateToken, into: &out)
    case .work(let endpoint): try WorkReads(endpoint, request, state).pack(queryMeta, into: &out)
    case .catalog(let endpoint): try pack(catalog: endpoint, request, into: &out)
    case .raftConfiguration: packRaftConfiguration(into: &out)
    case .autopilot: (state.autopilot ?? configuration.region.autopilot).pack(into: &out)
    case .scheduler: state.packScheduler(queryMeta, into: &out)
    case .empty(let field, let index, _): packEmpty(field, index: index, into: &out)
    }
    return out
  }

  private static func prefix(_ text: String) throws(RequestError) -> NodeIDPrefix {
    do throws(NodeIDError) { return try NodeIDPrefix(text) } catch { throw .nodeID(error) }
  }

  private static func firstNode(_ token: String) throws(RequestError) -> NodeID? {
    guard !token.isEmpty else { return nil }
    do throws(NodeIDError) { return try NodeID(token) } catch { throw .nodeID(error) }
  }

  private func packEmpty(_ field: String, index: UInt64, into out: inout [UInt8]) {
    var meta = queryMeta
    meta.index = index
    out.packMapHeader(1 + meta.fieldCount)
    out.pack(field)
    out.packNil()
    meta.encodeFields(into: &out)
  }

  private func packRaftConfiguration(into out: inout [UInt8]) {
    let servers = region.raft.configuration.servers
    let leader = region.raft.leader
    out.packMapHeader(2)
    out.pack("Index" as StaticString)
    out.pack(unsigned: 0)
    out.pack("Servers" as StaticString)
    out.packArrayHeader(servers.count)
    for server in servers {
      let entry = region.directory.local.first { "\($0.address)" == server.address }
      out.packMapHeader(6)
      out.pack("Address" as StaticString)
      out.pack(server.address)
      out.pack("ID" as StaticString)
      out.pack(server.id)
      out.pack("Leader" as StaticString)
      out.pack(server.address == leader?.address)
      out.pack("Node" as StaticString)
      out.pack(entry?.gossipName ?? "(unknown)")
      out.pack("RaftProtocol" as StaticString)
      out.pack(entry.map { "\($0.raftVersion)" } ?? "unknown")
      out.pack("Voter" as StaticString)
      out.pack(server.isVoter)
    }
  }
}
