import ACL
import ACLRecords
import API
import Base
import Diagnostics
import Wire
import Workload

/// Builds an overview from the list RPCs of Nomad servers. These lack the full jobs and the scheduler's explanations.
struct NomadLists: Sendable {
  private var replies: [RPCMethod: [UInt8]] = [:]
  /// The error of `ACL.WhoAmI`, if the token itself was rejected.
  private var tokenRejection: APIFailure?

  /// The optional fields to include in the lists. Each RPC ignores the fields that it does not know.
  private struct Extras: Record {
    mutating func declare(_ field: inout Fields) {
      field.group("Fields") { field in
        field.derived("Resources", true)
        field.derived("TaskStates", true)
      }
    }
  }

  static func requests(_ options: QueryOptions) -> [(RPCMethod, [UInt8])] {
    var allNamespaces = options
    allNamespaces.namespace = "*"
    let request = Extras().packed(with: allNamespaces)
    let lists: [RPCMethod] = [
      .statusLeader, .statusMembers, .nodeList, .jobList, .deploymentList, .evalList, .allocationList,
    ]
    return (lists + [.aclWhoAmI]).map { ($0, request) }
  }

  /// Stores the result of one list RPC. Returns a failure only if the overview cannot be built without this reply.
  mutating func add(_ result: Result<[UInt8], APIFailure>, of method: RPCMethod) -> APIFailure? {
    switch result {
    case .success(let reply): replies[method] = reply
    // Only `ACL.WhoAmI` distinguishes an invalid token from an underprivileged one. Old servers lack this RPC.
    case .failure(let failure) where method == .aclWhoAmI: tokenRejection = failure.isDenial ? failure : nil
    case .failure(let failure): return failure.isDenial ? nil : failure
    }
    // Report a rejected token only if there is a leader: without one, the server's ACL state may be incomplete.
    return leader.isEmpty ? nil : tokenRejection
  }

  /// The leader's address; empty if there is no leader.
  private var leader: String {
    let reply = replies[.statusLeader] ?? []
    return (try? String(decoding: reply.bytes)) ?? ""
  }

  private func list<Element: WireValue>(_ method: RPCMethod, _ name: ReplyField) throws(WireError) -> [Element] {
    guard let reply = replies[method] else { return [] }
    return try reply.bytes.field(name, or: [])
  }

  func overview(of region: String, hasACLs: Bool, at now: WallTime) throws(WireError) -> Overview {
    let jobs: [JobOutline] = try list(.jobList, .jobs)
    let allocations: [Allocation] = try list(.allocationList, .allocations)
    // The servers have already left out what the token may not see.
    let seesNodes = replies[.nodeList] != nil
    var scan = DiagnosticScan(rights: .management, at: now)
    for node in try list(.nodeList, .nodes) as [NodeOutline] { scan.add(node) }
    for job in jobs { scan.add(job) }
    for deployment in try list(.deploymentList, .deployments) as [Deployment] { scan.add(deployment) }
    for evaluation in try list(.evalList, .evaluations) as [Evaluation] { scan.add(evaluation) }
    for allocation in allocations { scan.add(allocation) }
    var overview = scan.finish(try cluster(of: region), withNodes: seesNodes)
    for method in [RPCMethod.nodeList, .jobList, .deploymentList, .evalList, .allocationList] {
      guard let reply = replies[method] else { continue }
      overview.index = max(overview.index, try QueryMeta(decoding: reply.bytes).index)
    }
    // The token's other permissions are unknown, so the web UI offers every action and the servers enforce the ACLs.
    let caller = Caller(address: .any4, identity: hasACLs ? .token(accessorID: "") : .unchecked, rights: .management)
    overview.grants = Overview.Grants(of: caller, in: ["default"] + jobs.map(\.key.namespace))
    if !seesNodes {
      overview.grants.node = ""
      overview.grants.agent = ""
    }
    if hasACLs {
      let token = try replies[.aclWhoAmI].map { reply throws(WireError) in try WhoAmIReply(decoding: reply.bytes) }?
        .token
      overview.grants.name = token?.name ?? ""
      overview.grants.isManagement = token?.isManagement ?? false
      if token == nil || token?.accessorID == ACLToken.anonymous.accessorID { overview.grants.identity = "anonymous" }
      if tokenRejection != nil { overview.grants = Overview.Grants() }
    }
    overview.limits =
      "The servers run Nomad, so this view is polled every second or two, and some causes are less precise."
    return overview
  }

  /// The reply of `ACL.WhoAmI`.
  private struct WhoAmIReply: Record {
    var token: ACLToken?

    mutating func declare(_ field: inout Fields) { field.group(ReplyField.identity.name) { $0("ACLToken", &token) } }
  }

  /// One member in the reply of `Status.Members`.
  private struct Member: Record {
    var name = "", status = ""
    var tags: NameMap<String> = [:]

    mutating func declare(_ field: inout Fields) {
      field("Name", &name)
      field("Status", &status)
      field("Tags", &tags)
    }
  }

  private func cluster(of region: String) throws(WireError) -> Overview.Cluster {
    var cluster = Overview.Cluster()
    cluster.state = leader.isEmpty ? .leaderless : .ready
    cluster.region = region
    for member in try list(.statusMembers, .members) as [Member] {
      guard member.tags["region"] == region, member.status != "left" else { continue }
      var server = Overview.Cluster.Server()
      let host = member.tags["rpc_addr"] ?? ""
      server.address = (host.contains(":") ? "[\(host)]" : host) + ":" + (member.tags["port"] ?? "")
      server.name = Overview.Cluster.name(member.name, in: region)
      server.status = member.status
      server.isVoter = member.tags["nonvoter"] == nil
      server.isLeader = server.address == leader
      server.isReachable = member.status == "alive"
      cluster.servers.append(server)
      cluster.expected = max(cluster.expected, Int(member.tags["expect"] ?? "") ?? 0)
    }
    cluster.servers.sort { $0.name < $1.name }
    cluster.leader = cluster.servers.first(where: \.isLeader)?.name ?? leader
    cluster.present = cluster.servers.count(where: \.isReachable)
    // Gossip is slow to notice a failure, so without a leader its counts would only mislead.
    guard !leader.isEmpty, !cluster.servers.isEmpty else { return cluster }
    cluster.voters = cluster.servers.count(where: \.isVoter)
    cluster.reachableVoters = cluster.servers.count { $0.isVoter && $0.isReachable }
    cluster.quorumSize = cluster.voters / 2 + 1
    return cluster
  }
}
