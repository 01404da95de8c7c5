import ACL
import ACLRecords
import Base
import RPC
import Raft
import Region
import State
import Wire

/// Copies policies, roles, global tokens, auth methods and binding rules from the authoritative region, on the leader
/// of every other region.
///
/// Each table has its own rounds: wait for a change of the list, delete the objects that are gone, and fetch those
/// that have changed. An equal hash does not prove equal content, so the remote `modifyIndex` is compared too.
struct ACLReplication {
  /// The replication progress of one ACL table.
  private struct TableSync {
    enum Step {
      /// Waits for the next round, which begins with `listing`.
      case resting(until: Instant)
      /// A blocking query for the remote list is in flight. `fetching` follows if any object differs.
      case listing(CallID)
      /// The changed objects are being fetched. `index` is that of the list, or 0 if another round must fetch more.
      case fetching(CallID, index: UInt64)
    }

    let table: ACLTableName
    var step: Step
    /// The index of the last remote list that our table matches.
    var index: UInt64 = 0
    /// The index of our last proposed entry. The next round waits for it, because lists are compared with the applied
    /// state.
    var written = LogIndex(0)
    /// The retry delay, which doubles with each failure.
    var pause = ACLReplication.roundPause
    /// The time of the first failure since the last complete round.
    var failingSince: Instant?
    /// The `modifyIndex` that each object had in the authoritative region when this leader fetched it, by key.
    var fetchedIndexes: [String: UInt64] = [:]

    /// Whether a failure of this table can keep a withdrawn right alive. An older region may lack the later tables.
    func isNeeded(_ access: ACLTables) -> Bool {
      switch table {
      case .tokens, .policies: true
      case .roles: access.roles.count > 0
      case .authMethods: access.authMethods.count > 0
      case .bindingRules: access.bindingRules.count > 0
      }
    }
  }

  private static let roundPause = Interval.milliseconds(100)
  private static let pauseMax = Interval.seconds(30)
  private static let blockingTime = Interval.seconds(60)
  private static let failureGracePeriod = Interval.seconds(20)
  private static let objectsPerFetch = 256
  private static let entryBytes = 256 << 10

  private var syncs: [TableSync] = []
  /// The replication token is known to be a management token. Any other token lists only its own policies, and we would
  /// delete the rest.
  private var isManagement = false
  /// The replication token is missing, or was refused since the tokens were last listed.
  private var isRefused = false

  /// Whether the changes of all tables have been proposed here, apart from tables that fail and need not be waited for.
  func isCurrent(_ access: ACLTables) -> Bool {
    isManagement && syncs.allSatisfy { $0.failingSince == nil ? $0.index > 0 : !$0.isNeeded(access) }
  }

  /// Why replication has stopped. Nil while it works, or has failed for less time than an election in the other region
  /// may take.
  func stop(_ access: ACLTables, at now: Instant) -> ReplicationStop? {
    if isRefused { return .refused }
    let since = syncs.filter { $0.isNeeded(access) }.compactMap(\.failingSince).min()
    return since.map { now - $0 >= Self.failureGracePeriod } == true ? .interrupted : nil
  }

  var deadline: Instant? {
    syncs.reduce(nil) { if case .resting(let until) = $1.step { earliest($0, until) } else { $0 } }
  }

  /// Whether this region has applied what the authoritative one had in the table at `index`. Also true while
  /// replication is known to fail, since waiting would not help.
  func hasApplied(_ table: ACLTableName, through index: UInt64, _ core: ServerCore) -> Bool {
    let isFailing = syncs.contains { $0.table == .tokens && $0.failingSince != nil }
    guard !isFailing, let sync = syncs.first(where: { $0.table == table }) else { return true }
    return sync.index >= index && core.replica.appliedIndex >= sync.written
  }

  /// Starts replicating all tables afresh. Replies to calls from an earlier start are ignored.
  mutating func start(_ core: inout ServerCore, _ effects: inout Effects) {
    isRefused = core.configuration.acl.replicationToken.isEmpty
    guard !isRefused else {
      return effects.log.log(
        .error, "nomad.acl", "ACLs are not replicated: set acl.replication_token to a management token of the region",
        ["authoritative_region": core.configuration.acl.authoritativeRegion])
    }
    let now = core.now.instant
    syncs = ACLTableName.allCases.map { TableSync(table: $0, step: .resting(until: now)) }
    isManagement = false
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    for position in syncs.indices {
      guard case .resting(let until) = syncs[position].step, until <= core.now.instant else { continue }
      let sync = syncs[position]
      guard isManagement || sync.table == .tokens, core.replica.appliedIndex >= sync.written else {
        syncs[position].step = .resting(until: core.now.instant + (isManagement ? Self.roundPause : Self.pauseMax))
        continue
      }
      do throws(RequestError) {
        syncs[position].step = .listing(try call(sync.table.objects, after: sync.index, &core, &effects))
      } catch {
        failed(position, error.text, core, &effects)
      }
    }
  }

  mutating func answered(_ id: CallID, _ answer: PeerResponse, _ core: inout ServerCore, _ effects: inout Effects) {
    let position = syncs.firstIndex {
      switch $0.step {
      case .listing(let call), .fetching(let call, _): call == id
      case .resting: false
      }
    }
    guard let position, core.region.isEstablished else { return }
    switch answer {
    case .reply(let reply):
      let objects = syncs[position].table.objects
      do { try handleReply(position, objects, reply.bytes, &core, &effects) } catch {
        failed(position, RequestError(error).text, core, &effects)
      }
    case .refused(let text):
      if syncs[position].table == .tokens, Denial.isDenial(text) || text.hasSuffix(RPCErrorCode.tokenExpired.rawValue) {
        isRefused = true
        deleteCopyOfOwnToken(&core, &effects)
      }
      failed(position, text, core, &effects)
    case .none(let text): failed(position, text, core, &effects)
    }
  }

  /// Revoking the replication token stops the replication that would deliver the revocation, so the local copy would
  /// remain a valid management token. If the token is accepted again later, it is replicated again.
  private func deleteCopyOfOwnToken(_ core: inout ServerCore, _ effects: inout Effects) {
    guard let copy = core.replica.state.access.token(secret: core.configuration.acl.replicationToken), copy.isGlobal
    else { return }
    ACLAuthority.delete([copy.key], of: ACLToken.self, &core, &effects)
  }

  private mutating func handleReply<Object: StoredACLObject>(
    _ position: Int, _: Object.Type, _ reply: RawSpan, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    var sync = syncs[position]
    let rest = TableSync.Step.resting(until: core.now.instant + Self.roundPause)
    if case .fetching(_, let index) = sync.step {
      let fetched = try ACLReply<Object, NameMap<Object>>(decoding: reply).content?.values ?? []
      store(fetched, &core, &effects)
      for object in fetched { sync.fetchedIndexes[object.key] = object.modifyIndex }
      if index > 0 { sync.failingSince = nil }
      sync.index = index
      sync.step = rest
      sync.pause = Self.roundPause
    } else {
      guard isManagement || Object.table == .tokens else {
        syncs[position].step = rest
        return
      }
      let list = try ACLReply<Object, [ACLStub<Object>]>(decoding: reply)
      let changed = try compare(list.content?.map(\.object) ?? [], &sync, &core, &effects)
      if changed.isEmpty {
        sync.failingSince = nil
        sync.index = list.index
        sync.step = rest
        sync.pause = Self.roundPause
      } else {
        let some = Array(changed.prefix(Self.objectsPerFetch))
        let id = try call(Object.self, for: some, &core, &effects)
        sync.step = .fetching(id, index: some.count == changed.count ? list.index : 0)
      }
    }
    sync.written = core.region.raft.lastLogIndex
    syncs[position] = sync
    guard Object.table == .tokens else { return }
    // Only a management token may list tokens, so this success lets the other tables start. They start afresh, since
    // what they have learned before the failure is out of date.
    guard !isManagement else { return }
    isRefused = false
    isManagement = true
    for other in syncs.indices where other != position {
      syncs[other].step = .resting(until: core.now.instant)
      syncs[other].index = 0
    }
  }

  /// Deletes the objects that are not listed, and returns the keys of those that are missing or may be outdated here.
  private func compare<Object: StoredACLObject>(
    _ listed: [Object], _ sync: inout TableSync, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> [String] {
    let access = core.replica.state.access
    let keys = Set(listed.map(\.key))
    let table = access[keyPath: Object.path]
    var gone = Set(table.filter { $0.isGlobal && !keys.contains($0.key) }.map(\.key))
    // A role whose name now belongs to another role would block that role's upsert. Delete it here; it is fetched again
    // under its new name.
    for role in listed as? [ACLRole] ?? [] {
      if let holder = access.role(named: role.name), holder.id != role.id { gone.insert(holder.id) }
    }
    ACLAuthority.delete(gone.sorted(), of: Object.self, &core, &effects)
    for key in gone { sync.fetchedIndexes[key] = nil }
    let changed = listed.filter { stub in
      guard let copy = table[stub.key], copy.hash == stub.hash, !gone.contains(stub.key) else { return true }
      if sync.fetchedIndexes[stub.key] == stub.modifyIndex { return false }
      // Tokens are too many for each new leader to fetch, and their list shows all that decides their rights.
      guard let token = copy as? ACLToken, let listedToken = stub as? ACLToken else { return true }
      return !token.matches(listed: listedToken)
    }.map(\.key)
    if !changed.isEmpty, let release = Object.storage.firstRelease { try core.requireServers(since: release) }
    return changed
  }

  /// Writes the fetched objects that differ from their copies.
  private func store<Object: StoredACLObject>(_ fetched: [Object], _ core: inout ServerCore, _ effects: inout Effects) {
    let table = core.replica.state.access[keyPath: Object.path]
    var objects: [Object] = []
    for object in fetched {
      guard let copy = table[object.key] else {
        objects.append(object)
        continue
      }
      if (copy as? ACLToken)?.secretID != (object as? ACLToken)?.secretID {
        // An upsert would keep the former secret.
        ACLAuthority.delete([copy.key], of: Object.self, &core, &effects)
      } else if copy.hash == object.hash {
        if copy.content == object.content { continue }
        // Some tables ignore a write with the stored hash, so the new content is first written under another one.
        var rehashed = object
        rehashed.hash = object.computedHash
        objects.append(rehashed)
      }
      objects.append(object)
    }
    var batch = ACLUpsert<Object>([], allowsMissingLinks: true)
    var bytes = 0
    for (position, object) in objects.enumerated() {
      batch.objects.append(object)
      bytes += object.packed.count
      guard bytes >= Self.entryBytes || position == objects.count - 1 else { continue }
      core.proposeInternal(Object.storage.upsert.entry(batch), &effects)
      core.recordChange(to: ACLWrites<Object>.subjects(batch.objects.map(\.key)))
      batch.objects = []
      bytes = 0
    }
  }

  /// Asks for the objects with these keys or, without keys, for the list. Only the authoritative region's leader may
  /// answer: a stale list would bring back a token that was revoked.
  private func call<Object: StoredACLObject>(
    _: Object.Type, for keys: [String] = [], after index: UInt64 = 0, _ core: inout ServerCore, _ effects: inout Effects
  ) throws(RequestError) -> CallID {
    let settings = core.configuration.acl
    let servers = core.region.directory.current(inRegion: settings.authoritativeRegion)
    guard !servers.isEmpty else { throw .refused(core.noPathText(to: settings.authoritativeRegion)) }
    var query = ACLQuery<Object>(keys: keys)
    var options = QueryOptions(region: settings.authoritativeRegion)
    query.isGlobalOnly = true
    options.authToken = settings.replicationToken
    options.minQueryIndex = index
    options.maxQueryTime = Self.blockingTime
    let methods = Object.table.replicationMethods
    let id = core.rpc.call(
      keys.isEmpty ? methods.list : methods.fetch, to: servers[effects.random.below(servers.count)].address,
      deadline: core.now.instant + Self.blockingTime + Self.pauseMax, at: core.now.instant, effects: &effects
    ) { out in
      Fields.write(into: &out) {
        $0.embed(&query)
        $0.embed(&options)
      }
    }
    core.calls[id] = .then { server, answer, effects in
      server.acl.replication.answered(id, answer, &server.core, &effects)
    }
    return id
  }

  /// Schedules another round for the table at `position` of `ACLTableName.allCases`.
  mutating func failed(_ position: Int, _ text: String, _ core: ServerCore, _ effects: inout Effects) {
    let table = syncs[position].table
    if table == .tokens { isManagement = false }
    syncs[position].failingSince = syncs[position].failingSince ?? core.now.instant
    syncs[position].pause = min(syncs[position].pause * 2, Self.pauseMax)
    syncs[position].step = .resting(until: core.now.instant + syncs[position].pause)
    syncs[position].index = 0
    effects.log.logRateLimited(
      .error, "nomad.acl",
      "cannot replicate ACLs; check acl.replication_token and the connection to the authoritative region",
      ["table": table.rawValue, "error": text], at: core.now.instant)
  }
}

extension ACLToken {
  fileprivate func matches(listed other: ACLToken) -> Bool {
    name == other.name && type == other.type && policies == other.policies && expiry == other.expiry
      && createTime == other.createTime && roles.map(\.id) == other.roles.map(\.id)
  }
}

extension ACLTableName {
  fileprivate var replicationMethods: (list: RPCMethod, fetch: RPCMethod) {
    switch self {
    case .policies: (.aclListPolicies, .aclGetPolicies)
    case .tokens: (.aclListTokens, .aclGetTokens)
    case .roles: (.aclListRoles, .aclGetRolesByID)
    case .authMethods: (.aclListAuthMethods, .aclGetAuthMethods)
    case .bindingRules: (.aclListBindingRules, .aclGetBindingRules)
    }
  }
}
