import Base
import JSON
import Region
import Scheduler
import State
import Wire
import Workload

/// The default identities of tasks, which are stored in their allocations. A signature takes thirty times as long as a
/// placement and adds 800 bytes to every copy of the state, so an allocation is signed only if it uses its identities
/// or its node expects them. With ACLs, every node does that is not ours.
extension IdentitySigner {
  /// A placeholder for when no root key can sign: a Nomad client would otherwise give the task its node secret.
  private static let unsigned = "unsigned"

  func signing(_ plan: Plan, hasACLs: Bool, using random: inout RandomSource) -> Plan {
    guard let job = plan.job, !plan.placed.isEmpty || !plan.updated.isEmpty else { return plan }
    var plan = plan
    // Replacements during a canary deployment carry an older version of the job.
    var uses: [UInt64: [String: IdentityUse]] = [:]
    var expects: [RecordID<NodeProfile>?: Bool] = [:]
    let canSign = state.activeRootKey?.signsIdentities == true
    for list in [\Plan.placed, \Plan.updated] {
      var wanted: [Int] = []
      for (position, allocation) in plan[keyPath: list].enumerated() {
        let version = allocation.job ?? job
        if uses[version.version] == nil { uses[version.version] = version.identityUses }
        let use = uses[version.version]?[allocation.groupName]
        guard use != nil || canSign, !allocation.isTerminal, !allocation.hasIdentities else { continue }
        if use != nil {
          wanted.append(position)
          continue
        }
        if expects[allocation.nodeID] == nil {
          expects[allocation.nodeID] = node(of: allocation).map { hasACLs ? !$0.runsNomadd : $0.expectsIdentities }
        }
        if expects[allocation.nodeID] == true { wanted.append(position) }
      }
      if !wanted.isEmpty { sign(&plan[keyPath: list], at: wanted, of: job, &random) }
    }
    return plan
  }

  private func node(of allocation: Allocation) -> Node? { allocation.nodeID.flatMap { state.node(NodeID($0)) } }

  private func sign(_ allocations: inout [Allocation], at positions: [Int], of job: Job, _ random: inout RandomSource) {
    var tokens = (try? tokens(for: positions.map { allocations[$0] }, of: job, &random))?[...] ?? []
    let keyID = tokens.isEmpty ? "" : state.activeRootKey?.key ?? ""
    for position in positions {
      let tasks = (allocations[position].job ?? job).specification.group(allocations[position].groupName)?.tasks ?? []
      allocations[position].identities = Encoded(NameMap(tasks.map { ($0.name, tokens.popFirst() ?? Self.unsigned) }))
      allocations[position].signingKeyID = keyID
    }
  }

  private func tokens(for allocations: [Allocation], of job: Job, _ random: inout RandomSource) throws -> [String] {
    var all: [JSONObject] = []
    for allocation in allocations {
      let version = allocation.job ?? job
      for task in version.specification.group(allocation.groupName)?.tasks ?? [] {
        var identity = task.identity
        // No client renews a default identity.
        identity.lifetime = .zero
        var one = claims(identity, of: task.name, in: allocation, version, &random)
        one.claim("nomad_task", task.name)
        all.append(one)
      }
    }
    return try WebToken.sign(all, with: try RootKey(state.activeRootKey))
  }
}

extension Node {
  var runsNomadd: Bool { attribute(ServersChanged.attribute.name) != nil }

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
  /// The client presents them when it reads variables and services. Also without ACLs, which may be turned on while
  /// the task runs.
  case byClient
  case byTask
}

extension Job {
  /// By group; groups that do not use their identities are omitted.
  var identityUses: [String: IdentityUse] {
    var uses: [String: IdentityUse] = [:]
    for group in specification.groups {
      uses[group.name] = group.tasks.compactMap { $0.seesIdentity ? .byTask : $0.readsCluster ? .byClient : nil }.max()
    }
    return uses
  }
}
