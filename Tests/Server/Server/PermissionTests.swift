import ACL
import Base
import JSON
import State
import Testing
import Wire
import Workload

@testable import Server

/// Tries every method of the table with no token, with bad ones, with each smallest set of capabilities that its
/// permission names, and with all others at once. Whether the table itself is right is a matter for the recorded
/// answers of Nomad (`Tests/Clusters/security/authorisation`).
@Suite struct PermissionTests {
  /// One thing that a policy can grant.
  private enum Grant: Hashable {
    case namespace(NamespaceCapability)
    case variables(VariableCapability)
    case nodePool(NodePoolCapability)
    case operation(OperatorCapability)
    case level(AccessLevel, AccessArea)

    static let all: [Grant] =
      CapabilitySet<NamespaceCapability>.all.elements.map(Grant.namespace)
      + CapabilitySet<VariableCapability>.all.elements.map(Grant.variables)
      + CapabilitySet<NodePoolCapability>.all.elements.map(Grant.nodePool)
      + CapabilitySet<OperatorCapability>.all.elements.map(Grant.operation)
      + [.level(.list, .plugin), .level(.read, .plugin)]
      + [AccessArea.agent, .node, .operator].flatMap { [Grant.level(.read, $0), .level(.write, $0)] }

    var rules: String {
      switch self {
      case .namespace(let one): "namespace \"default\" { capabilities = [\"\(one.name)\"] }"
      case .variables(let one):
        "namespace \"default\" { variables { path \"*\" { capabilities = [\"\(one.name)\"] } } }"
      case .nodePool(let one): "node_pool \"default\" { capabilities = [\"\(one.name)\"] }"
      case .operation(let one): "operator { capabilities = [\"\(one.name)\"] }"
      case .level(let level, let area): "\(area) { policy = \"\(level)\" }"
      }
    }

    func includes(_ other: Grant) -> Bool {
      switch (self, other) {
      case (.level(let own, let area), .level(let wanted, let otherArea)): area == otherArea && own >= wanted
      case (.level(let level, .operator), .operation(let one)): level == .write || one == .keyringRead
      case (.namespace(.hostVolumeWrite), .namespace(let one)):
        [.hostVolumeWrite, .hostVolumeDelete, .hostVolumeRegister, .hostVolumeCreate, .hostVolumeRead].contains(one)
      case (.namespace(.hostVolumeRegister), .namespace(.hostVolumeCreate)),
        (.namespace(.hostVolumeRegister), .namespace(.hostVolumeRead)),
        (.namespace(.hostVolumeCreate), .namespace(.hostVolumeRead)):
        true
      default: self == other
      }
    }
  }

  /// The smallest sets of grants that satisfy a permission.
  private static func choices(_ permission: Permission) -> [[Grant]] {
    switch permission {
    case .namespace(let capabilities, _): capabilities.elements.map { [.namespace($0)] }
    case .nodePool(let one, _): [[.nodePool(one)]]
    case .operation(let one): [[.operation(one)]]
    case .level(let level, let area): [[.level(level, area)]]
    case .anyOf(let all): all.flatMap(choices)
    case .allOf(let all): all.reduce([[]]) { sets, next in sets.flatMap { set in choices(next).map { set + $0 } } }
    default: []
    }
  }

  /// Methods whose permission depends on their content, as `request` has it.
  private static let byContent: [RPCMethod: [[Grant]]] = [
    .variablesRead: [[.variables(.read)]], .variablesApply: [[.variables(.write)]],
    .variablesRenewLock: [[.variables(.write)]], .eventStream: [[.namespace(.readJob)]],
    .searchPrefixSearch: [[.namespace(.readJob)]], .searchFuzzySearch: [[.namespace(.readJob)]],
    .allocationsExec: [[.namespace(.allocExec), .namespace(.allocNodeExec)]],
  ]

  private let server: LoneServer
  private let request: JSONObject
  private var policies: [Grant: String] = [:]
  private var tokens: [[Grant]: String] = [:]

  init() throws {
    server = try .withACLs()
    try server.addNode()
    try server.run(group: ["Update": ["MaxParallel": 1]])
    let allocation = try #require(server.allocation)
    let service: JSONValue = [
      "ID": "s", "ServiceName": "s", "Namespace": "default", "NodeID": LoneServer.nodeID, "JobID": "web",
      "AllocID": .string("\(allocation.id)"), "Address": "10.0.0.1",
    ]
    _ = try server.call(.serviceRegistrationUpsert, ["Services": [service], "AuthToken": LoneServer.secret])
    for grant in Grant.all { policies[grant] = try server.policy(grant.rules) }
    let once = try server.call(.aclUpsertOneTimeToken, [:])["OneTimeToken"]?["OneTimeSecretID"]
    // One request serves all methods, since each ignores what it does not know.
    request = [
      "AllocID": .string("\(allocation.id)"), "EvalID": .string("\(try #require(allocation.evaluationID))"),
      "DeploymentID": .string("\(try #require(allocation.deploymentID))"), "NodeID": LoneServer.nodeID, "JobID": "web",
      "ID": "s", "Name": "default", "Names": ["default"], "NodePools": [["Name": "default"]], "Task": "t",
      "Job": registration("other")["Job"] ?? nil, "Path": "a", "Op": "set", "Var": ["Path": "a", "Items": ["a": "b"]],
      "Context": "jobs", "Text": "web", "Topics": ["Job": ["*"]], "OneTimeSecretID": once ?? nil,
      "Volume": ["Name": "v"],
    ]
  }

  private mutating func token(_ grants: [Grant]) throws -> String {
    if tokens[grants] == nil { tokens[grants] = try server.token(policies: grants.compactMap { policies[$0] }) }
    return try #require(tokens[grants])
  }

  @Test mutating func `another ACL token than a management token needs exactly each method's permission`() throws {
    let elsewhere = try server.token(
      """
      namespace "other" {
        capabilities = \(CapabilitySet<NamespaceCapability>.all.elements.map(\.name))
        variables { path "*" { capabilities = ["read", "write"] } }
      }
      node_pool "other" { policy = "write" }
      """)
    var (refused, allowed) = ([(RPCMethod, String, String)](), [(RPCMethod, String, String)]())
    for method in RPCMethod.allCases where method != .unrecognized {
      guard method.permission != .anyone else {
        allowed.append((method, "nonsense", "nonsense"))
        continue
      }
      // Servers are known by their certificates, which a user of the API never has.
      if method.permission == .server {
        refused.append((method, "management", LoneServer.management))
        continue
      }
      refused += [(method, "nonsense", "nonsense"), (method, "unknown", "bbbbbbbb-2222-4333-8444-555555555555")]
      if method.permission == .node || method.permission == .registration {
        refused.append((method, "management", LoneServer.management))
        allowed.append((method, "its node", LoneServer.secret.string ?? ""))
        if method.permission == .node { refused.append((method, "no token", "")) }
        continue
      }
      let choices = Self.byContent[method] ?? Self.choices(method.permission)
      // These few are for the holder of a token, and `ListTests` has the filtered ones.
      if choices.isEmpty, method.permission != .management { continue }
      let others = Grant.all.filter { grant in !choices.joined().contains(where: grant.includes) }
      refused += [(method, "no token", ""), (method, "all others", try token(others))]
      refused.append((method, "another namespace", elsewhere))
      allowed.append((method, "management", LoneServer.management))
      for choice in choices {
        allowed.append((method, "\(choice)", try token(choice)))
        for part in choice.count > 1 ? choice : [] { refused.append((method, "only \(part)", try token([part]))) }
      }
    }
    let before = server.state.lastIndex
    for (method, name, token) in refused {
      #expect(try server.denies(method, request, as: token), "\(method.name) admits \(name)")
    }
    #expect(server.state.lastIndex == before)
    // What removes the node or its allocation comes last.
    let last: [RPCMethod] = [.nodeDeregister, .jobDeregister, .systemGarbageCollect]
    for (method, name, token) in allowed.filter({ !last.contains($0.0) }) + allowed.filter({ last.contains($0.0) }) {
      #expect(try !server.denies(method, request, as: token), "\(method.name) refuses \(name)")
    }
    #expect(refused.count > 600 && allowed.count > 250)
  }
}
