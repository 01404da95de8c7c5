import Base
import JSON
import Region
import Scheduler
import State
import Wire
import Workload

/// The default workload identities of tasks. An allocation needs them if its tasks use them or its node expects them;
/// with ACLs, every node that does not run nomadd expects them. A plan normally stores the signing key's ID, not the
/// JWTs. Those depend only on the allocation and the key, so any server can sign them when the client fetches the
/// allocation. They are written to the Raft log only while the region has a server that cannot sign on demand.
extension IdentitySigner {
  /// A placeholder for when no root key can sign: a Nomad client would otherwise give the task its node secret.
  static let unsigned = "unsigned"

  /// Sets `signingKeyID` in the allocations that need identities. With `storesTokens`, also stores their JWTs. Without
  /// an active root key, stores placeholders.
  func preparing(_ plan: consuming Plan, hasACLs: Bool, storesTokens: Bool) -> Plan {
    guard let job = plan.job else { return plan }
    let active = state.activeRootKey
    // Replacements during a canary deployment carry an older version of the job.
    var uses: [UInt64: [String: IdentityUse]] = [:]
    var expects: [RecordID<NodeProfile>?: Bool] = [:]
    func needsIdentities(_ allocation: Allocation) -> Bool {
      guard !allocation.isTerminal, !allocation.hasIdentities else { return false }
      let version = allocation.job ?? job
      if uses[version.version] == nil { uses[version.version] = version.identityUses }
      if uses[version.version]?[allocation.groupName] != nil { return true }
      guard active?.signsIdentities == true else { return false }
      if expects[allocation.nodeID] == nil {
        let node = allocation.nodeID.flatMap { state.node(NodeID($0)) }
        expects[allocation.nodeID] = node.map { hasACLs ? !$0.runsNomadd : $0.expectsIdentities }
      }
      return expects[allocation.nodeID] == true
    }
    func prepare(_ allocations: inout [Allocation]) {
      let wanted = allocations.indices.filter {
        allocations[$0].signingKeyID.isEmpty && needsIdentities(allocations[$0])
      }
      for position in wanted { allocations[position].signingKeyID = active?.key ?? "" }
      if active == nil { store([], in: &allocations, at: wanted) }
      if storesTokens { sign(&allocations) }
    }
    prepare(&plan.placed)
    prepare(&plan.updated)
    return plan
  }

  /// Adds signed JWTs to the allocations that await them. Takes about half a millisecond for each task.
  func sign(_ allocations: inout [Allocation]) {
    let waiting = allocations.indices.filter { allocations[$0].awaitsSignatures }
    for (keyID, positions) in Dictionary(grouping: waiting, by: { allocations[$0].signingKeyID }) {
      let key = try? RootKey(state.signingKey(preferring: keyID))
      let claims = positions.flatMap { defaultClaims(of: allocations[$0]) }
      store(key.flatMap { try? JWT.sign(claims, with: $0) } ?? [], in: &allocations, at: positions)
    }
  }

  /// Assigns `tokens` to the tasks in order. A task for which no token is left gets the placeholder.
  private func store(_ tokens: [String], in allocations: inout [Allocation], at positions: [Int]) {
    var tokens = tokens[...]
    for position in positions {
      let tasks = allocations[position].group?.tasks ?? []
      allocations[position].identities = Encoded(NameMap(tasks.map { ($0.name, tokens.popFirst() ?? Self.unsigned) }))
    }
  }

  /// One set of claims for each task, in the order of the tasks.
  private func defaultClaims(of allocation: Allocation) -> [JSONObject] {
    guard let job = allocation.job, let group = allocation.group else { return [] }
    // The seed comes from the allocation's ID, so that every server generates the same `jti` claims.
    var random = RandomSource(seed: allocation.id.high ^ allocation.id.low)
    let issued = JSONValue.integer(allocation.createTime.unixSeconds)
    return group.tasks.map { task in
      var identity = task.identity
      // No client renews a default identity.
      identity.lifetime = .zero
      var taskClaims = claims(identity, of: task.name, in: allocation, job, &random)
      taskClaims.claim("nomad_task", task.name)
      taskClaims["iat"] = issued
      taskClaims["nbf"] = issued
      return taskClaims
    }
  }
}

extension StateStore {
  /// The root key that signs for an allocation that names `keyID`. The active key stands in for one that was deleted
  /// by force, or while the plan was made.
  func signingKey(preferring keyID: String) -> WrappedRootKey? { rootKey(keyID) ?? activeRootKey }
}

extension ServerDirectory {
  /// Whether JWTs must be stored in the log, because a Nomad server cannot sign them on demand.
  var storesIdentities: Bool { local.contains { !$0.supports(.signedIdentities) && $0.status != .left } }
}

extension Node {
  /// Only nomadd's clients report this attribute, so its presence tells them from Nomad's.
  var runsNomadd: Bool { attribute(NodeAttribute.nomaddMarker.name) != nil }

  /// A Nomad client of 1.4 or later, which uses its own secret wherever a task has no identity. Its releases report the
  /// commit they were built from; nodes simulated by a load generator do not, and they run no tasks.
  var expectsIdentities: Bool {
    guard attribute("nomad.revision") != nil, !runsNomadd, let build = BuildNumber(version),
      let first = BuildNumber("1.4")
    else { return false }
    return build >= first
  }
}

/// Who sees the default identities of a group.
enum IdentityUse: Comparable {
  /// The client presents them when it reads variables and services. This applies even without ACLs, which may be turned
  /// on while the task runs.
  case byClient
  case byTask
}

extension Job {
  /// How each group uses its default identities, by group name. A group is omitted if no task is given its JWT, and
  /// none reads variables or services.
  var identityUses: [String: IdentityUse] {
    var uses: [String: IdentityUse] = [:]
    for group in specification.groups {
      uses[group.name] = group.tasks.compactMap {
        $0.exposesIdentity ? .byTask : $0.readsVariablesOrServices ? .byClient : nil
      }.max()
    }
    return uses
  }
}
