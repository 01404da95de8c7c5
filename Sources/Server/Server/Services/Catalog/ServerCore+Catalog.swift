import Base
import Region
import State
import Wire
import Workload

enum CatalogRead {
  case namespaces, namespace, nodePools, nodePool
  case services, service, jobServices, allocationServices
  case variables, variable, identity
  case rootKeys, rootKey, publicKeys, issuer, submission
  case scaleStatus, scalingPolicies, scalingPolicy
  case prefixSearch, fuzzySearch

  var readsAllWork: Bool { [.prefixSearch, .fuzzySearch, .scalingPolicies, .scalingPolicy].contains(self) }

  var foreignTables: ForeignTables {
    switch self {
    case .namespaces, .namespace, .nodePools, .nodePool: []
    case .services, .service, .jobServices, .allocationServices, .scaleStatus, .scalingPolicies, .scalingPolicy:
      .allocations
    // If ACLs may be enabled, only a server that enforces them may return secrets.
    case .variables, .variable, .rootKey: [.variables, .other]
    case .identity: .other
    case .rootKeys, .publicKeys, .issuer: .variables
    case .submission: .allocations
    // A search checks the tables of its own contexts.
    case .prefixSearch, .fuzzySearch: []
    }
  }
}

enum CatalogWrite {
  case upsertNamespaces, deleteNamespaces, upsertNodePools, deleteNodePools, upsertServices, deleteService, variable
  case renewLock, tagVersion, rotateKey, deleteKey, signIdentities
}

/// Dispatch to the services of namespaces, node pools, service registrations, variables, scaling and search.
extension ServerCore {
  func watch(catalog endpoint: CatalogRead, _ request: borrowing Request) -> (topic: WatchTopic, index: UInt64) {
    let state = replica.state
    let table: CatalogTable
    switch endpoint {
    case .namespaces, .namespace: table = .namespaces
    case .nodePools, .nodePool: table = .nodePools
    case .services, .service, .jobServices, .allocationServices: table = .services
    case .variables, .variable: table = .variables
    case .rootKeys, .rootKey, .publicKeys, .issuer: table = .rootKeys
    case .submission: return (.jobs, state.jobsIndex)
    case .identity, .prefixSearch, .fuzzySearch: return (.jobs, max(1, state.lastIndex))
    case .scalingPolicies, .scalingPolicy:
      var index = max(1, state.index(ofTable: "jobs"))
      state.forEachJob { index = max(index, $0.jobModifyIndex) }
      return (.jobs, index)
    case .scaleStatus:
      let namespace = request.options.namespace
      let key = JobKey(namespace: namespace.isEmpty ? "default" : namespace, id: request.text("JobID"))
      return (.job(key), max(state.index(ofJob: key), state.allocationsIndex, state.index(ofCatalog: .scalingEvents)))
    }
    return (.catalog(table), ownIndex(endpoint, request) ?? state.index(ofCatalog: table))
  }

  /// An existing record is returned with its own index. Callers use it for check-and-set, and their blocking queries
  /// ignore changes to other records.
  private func ownIndex(_ endpoint: CatalogRead, _ request: borrowing Request) -> UInt64? {
    let namespace = request.options.namespace.isEmpty ? "default" : request.options.namespace
    let record: FieldMap? =
      switch endpoint {
      case .namespace: replica.state.namespace(request.text("Name"))?.fields
      case .nodePool: replica.state.nodePool(request.text("Name"))?.fields
      case .variable: replica.state.variable(ScopedName(request.text("Path"), in: namespace))?.fields
      default: nil
      }
    return (try? record?.unsigned("ModifyIndex")).map { max(1, $0) }
  }

  func pack(catalog endpoint: CatalogRead, _ request: borrowing Request, into out: inout [UInt8]) throws(RequestError) {
    out += try reader(catalog: endpoint, request)()
  }

  /// Makes the reply from a copy of the state, on any thread.
  func reader(catalog endpoint: CatalogRead, _ request: borrowing Request) throws(RequestError) -> LongList.Reader {
    let query: CatalogQuery
    do throws(WireError) { query = try CatalogQuery(request, replica.state) } catch { throw .undecodable(error) }
    var meta = queryMeta
    meta.index = watch(catalog: endpoint, request).index
    let (issuer, search) = (configuration.identityIssuer, configuration.search)
    return { [meta] () throws(RequestError) -> [UInt8] in
      let reply: FieldMap
      do { reply = try Self.read(endpoint, query, issuer: issuer, search: search) } catch { throw RequestError(error) }
      return reply.encoded(with: meta)
    }
  }

  private static func read(_ endpoint: CatalogRead, _ query: CatalogQuery, issuer: String, search: FuzzySearchSettings)
    throws -> FieldMap
  {
    switch endpoint {
    case .namespaces: try NamespaceService(query: query).list()
    case .namespace: FieldMap("Namespace", map: query.state.namespace(try query.fields.text("Name"))?.fields)
    case .nodePools: try NodePoolService(query: query).list()
    case .nodePool: FieldMap("NodePool", map: query.state.nodePool(try query.fields.text("Name"))?.fields)
    case .services: try DiscoveryService(query: query).list()
    case .service: try DiscoveryService(query: query).instances()
    case .jobServices: try DiscoveryService(query: query).ofJob()
    case .allocationServices: try DiscoveryService(query: query).ofAllocation()
    case .variables: try VariableService(query: query).list()
    case .variable: try VariableService(query: query).read()
    case .rootKeys: KeyringService(query: query).list()
    case .rootKey: try KeyringService(query: query).export()
    case .publicKeys: try KeyringService(query: query).publicKeys()
    case .issuer: KeyringService.discovery(issuer: issuer)
    case .submission: try VersionService(query: query).submission()
    case .identity: FieldMap("Identity", map: FieldMap("ACLToken", map: Self.tokenWithoutACLs))
    case .scaleStatus: try ScalingService(query: query).status()
    case .scalingPolicies: try ScalingService(query: query).list()
    case .scalingPolicy: try ScalingService(query: query).policy()
    case .prefixSearch: try SearchService(query: query).byPrefix()
    case .fuzzySearch: try SearchService(query: query).fuzzy(search)
    }
  }

  /// A Nomad client renders no template until a server has identified the caller. This token grants nothing.
  private static let tokenWithoutACLs = FieldMap(texts: [
    "AccessorID": "acls-disabled", "Name": "ACLs disabled token", "Type": "client",
  ])

  mutating func write(catalog endpoint: CatalogWrite, _ request: borrowing Request, _ effects: inout Effects) {
    do {
      let query = try CatalogQuery(request, replica.state)
      let (needed, changed) = try Self.subjects(of: query, endpoint)
      if defers(request, until: needed, &effects) { return }
      let before = region.raft.lastLogIndex
      defer { if region.raft.lastLogIndex > before { noteChange(to: changed) } }
      let data: [UInt8]
      switch endpoint {
      case .upsertNamespaces: data = try entry(.namespaceUpsert, NamespaceService(query: query).upsert())
      case .deleteNamespaces: data = try entry(.namespaceDelete, NamespaceService(query: query).delete())
      case .upsertNodePools: data = try entry(.nodePoolUpsert, NodePoolService(query: query).upsert())
      case .deleteNodePools: data = try entry(.nodePoolDelete, NodePoolService(query: query).delete())
      case .upsertServices: data = try entry(.serviceUpsert, DiscoveryService(query: query).upsert())
      case .deleteService: data = try entry(.serviceDelete, DiscoveryService(query: query).delete())
      case .variable: return try VariableService(query: query).apply(for: request.caller, &self, &effects)
      case .renewLock: return try VariableService(query: query).renewLock(for: request.caller, &self, &effects)
      case .tagVersion: return try VersionService(query: query).tag(for: request.caller, &self, &effects)
      case .rotateKey: return try order(.generate(KeyringService(query: query).rotation(), request.caller), &effects)
      case .deleteKey: data = try entry(.rootKeyDelete, KeyringService(query: query).delete())
      case .signIdentities:
        guard request.body.byteCount <= IdentitySigner.maximumRequestBytes else {
          throw RequestError.invalid("too many identities requested at once")
        }
        return try order(.identities(request: query.fields, request.caller), &effects)
      }
      propose(data, endpoint == .upsertServices ? .repeatable : .writeMeta, request.caller, &effects)
    } catch {
      fail(request.caller, RequestError(error).text, &effects)
    }
  }

  /// What the decision about a write depends on, and what its entry changes. Variables are decided in `apply`.
  private static func subjects(
    of query: CatalogQuery, _ endpoint: CatalogWrite
  ) throws -> (needed: [PendingWrites.Subject], changed: [PendingWrites.Subject]) {
    typealias Subject = PendingWrites.Subject
    let fields = query.fields
    switch endpoint {
    case .upsertNamespaces: return ([], try fields.maps("Namespaces").map { Subject.namespace(try $0.text("Name")) })
    case .upsertNodePools: return ([], try fields.maps("NodePools").map { Subject.nodePool(try $0.text("Name")) })
    case .deleteNamespaces:
      let names = try fields.texts("Namespaces")
      return (names.map(Subject.namespace) + names.map(Subject.namespaceUse), names.map(Subject.namespace))
    case .deleteNodePools:
      let names = try fields.texts("Names")
      return (names.map(Subject.nodePool) + names.map(Subject.nodePoolUse), names.map(Subject.nodePool))
    case .upsertServices:
      // The allocation may be about to be purged with its job.
      let jobs = try fields.maps("Services").map {
        JobKey(namespace: try $0.text("Namespace"), id: try $0.text("JobID"))
      }
      return (jobs.map(Subject.job), [])
    case .tagVersion:
      let job = Subject.job(try query.jobKey())
      return ([job], [job])
    case .deleteKey: return ([.rootKeyUse(try fields.text("KeyID"))], [])
    case .deleteService, .variable, .renewLock, .rotateKey, .signIdentities: return ([], [])
    }
  }

  /// Builds a log entry, unless a server in the region is too old for it.
  func entry(_ type: MessageType, _ message: FieldMap, since first: String? = nil) throws(RequestError) -> [UInt8] {
    if let release = first ?? Self.firstReleases[type], let needed = BuildNumber(release) {
      for server in region.directory.local where server.nomaddVersion == 0 && server.status != .left {
        if let build = BuildNumber(server.build), build >= needed { continue }
        throw .refused(
          "all servers should be running version \(release) or later; \(server.gossipName) runs \(server.build)")
      }
    }
    var message = message
    message.set("Region", configuration.region.name)
    return [type.rawValue] + message.encoded
  }

  private static let firstReleases: [MessageType: String] = [
    .serviceUpsert: "1.3.0", .serviceDelete: "1.3.0", .nodePoolUpsert: "1.6.0", .nodePoolDelete: "1.6.0",
    .variable: "1.4.0", .rootKeyUpsert: "1.9.0", .rootKeyDelete: "1.9.0", .jobVersionTag: "1.9.0",
  ]
}
