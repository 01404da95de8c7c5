import Base
import Region
import State
import Wire
import Workload

/// The leader's unfinished work with root keys.
struct KeyringDuties {
  fileprivate static let maximumWaiting = 4096
  fileprivate static let tasksPerBatch = 32

  /// One batch runs at a time, so that plans and snapshots always find a free thread.
  fileprivate var queue: [KeyWork.Task] = []
  fileprivate var isWorking = false
  /// Plans wait too, since they may need signatures.
  fileprivate(set) var awaitsFirstKey = false
  fileprivate var waiting: [RequestTable.Kept] = []
  /// When to continue with a rotation.
  var deadline: Instant?
  fileprivate var seenIndex: UInt64 = 0
  var copies = KeyCopies()
}

/// A region gets its first root key when something needs one. Until then Nomad servers before 1.9 can still join, its
/// servers spend no memory on OpenSSL, and simulations draw no secure random numbers.
extension ServerCore {
  private static let maximumWaitingBytes = 128 << 10

  var lacksRootKey: Bool {
    replica.state.activeRootKey?.signsIdentities != true && !replica.state.foreignTables.contains(.variables)
  }

  /// Holds a request until the first key is in the state.
  mutating func awaitRootKey(_ request: borrowing Request, _ effects: inout Effects) {
    do throws(RequestError) {
      guard keyring.waiting.count < KeyringDuties.maximumWaiting / 16,
        request.body.byteCount <= Self.maximumWaitingBytes
      else { throw .refused("keyring has not been initialized yet") }
      try requestFirstKey(&effects)
      keyring.waiting.append(keep(request, until: now.instant + Self.leaderHold))
    } catch {
      fail(request.caller, error.text, &effects)
    }
  }

  mutating func prepareIdentities(for job: Job, _ effects: inout Effects) {
    prepareIdentities(for: Set(job.identityUses.values), &effects)
  }

  private mutating func prepareIdentities(for uses: Set<IdentityUse>, _ effects: inout Effects) {
    guard lacksRootKey, !uses.isEmpty else { return }
    if uses.contains(.byTask) || !hasOnlyOldClients { prepareIdentities(&effects) }
  }

  /// All Nomad clients here predate identities, and a key would prevent a downgrade to servers of their version.
  private var hasOnlyOldClients: Bool {
    guard let first = BuildNumber("1.4") else { return false }
    var (hasOld, hasNew) = (false, false)
    replica.state.forEachNode { node in
      guard !hasNew, !node.runsNomadd else { return }
      if let version = BuildNumber(node.version), version < first { hasOld = true } else { hasNew = true }
    }
    return hasOld && !hasNew
  }

  mutating func prepareIdentities(_ effects: inout Effects) {
    guard lacksRootKey else { return }
    do throws(RequestError) { try requestFirstKey(&effects) } catch {
      effects.log.log(.warn, "nomad.keyring", "cannot sign identities", ["error": error.text])
    }
  }

  private mutating func requestFirstKey(_ effects: inout Effects) throws(RequestError) {
    guard !keyring.awaitsFirstKey else { return }
    _ = try entry(.rootKeyUpsert, FieldMap())
    try order(.generate(KeyWork.Rotation(), nil), &effects)
    keyring.awaitsFirstKey = true
  }

  mutating func takeOverKeyring(_ effects: inout Effects) {
    keyring.seenIndex = 0
    copyLegacyKeys(&effects)
    var uses: Set<IdentityUse> = []
    if lacksRootKey { replica.state.forEachJob { uses.formUnion($0.identityUses.values) } }
    prepareIdentities(for: uses, &effects)
  }

  /// Call when entries are applied or leadership is lost. Returns the requests that can stop waiting.
  mutating func followKeyring() -> [RequestTable.Kept] {
    let index = replica.state.index(ofCatalog: .rootKeys)
    if index > 1, index != keyring.seenIndex { (keyring.seenIndex, keyring.deadline) = (index, now.instant) }
    return keyring.awaitsFirstKey && (!lacksRootKey || !region.isEstablished) ? stopAwaitingKey() : []
  }

  private mutating func stopAwaitingKey() -> [RequestTable.Kept] {
    defer { (keyring.awaitsFirstKey, keyring.waiting) = (false, []) }
    return keyring.waiting
  }

  // MARK: Work off the loop

  mutating func order(_ task: KeyWork.Task, _ effects: inout Effects) throws(RequestError) {
    guard keyring.queue.count < KeyringDuties.maximumWaiting else {
      throw .refused("too many identities are waiting to be signed")
    }
    keyring.queue.append(task)
    startKeyWork(&effects)
  }

  private mutating func startKeyWork(_ effects: inout Effects) {
    guard !keyring.isWorking, !keyring.queue.isEmpty else { return }
    let tasks = Array(keyring.queue.prefix(KeyringDuties.tasksPerBatch))
    keyring.queue.removeFirst(tasks.count)
    keyring.isWorking = true
    let signer = IdentitySigner(state: replica.state, issuer: configuration.identityIssuer, now: now.wall)
    events.append(
      .useKeys(KeyWork(tasks: tasks, signer: signer, region: configuration.region.name, seed: effects.random.next())))
  }

  mutating func keyWorkFinished(_ outcome: KeyWork.Outcome, _ effects: inout Effects) {
    for item in outcome.items {
      switch item {
      case .reply(let bytes, let caller): respond(caller, &effects) { $0 += bytes }
      case .failure(let text, let caller): keyWorkFailed(text, caller, &effects)
      case .key(let message, let caller):
        do { try store(key: message, for: caller, &effects) } catch {
          keyWorkFailed(RequestError(error).text, caller, &effects)
        }
      }
    }
    keyring.isWorking = false
    startKeyWork(&effects)
  }

  private mutating func store(key message: FieldMap, for caller: CallerID?, _ effects: inout Effects) throws {
    let data = try entry(.rootKeyUpsert, message)
    if let caller {
      let metadata = KeyringService.metadata(of: try message.map("WrappedRootKeys"))
      propose(data, .fields(FieldMap("Key", map: metadata)), caller, &effects)
    } else if keyring.awaitsFirstKey {
      proposeOwn(data, &effects)
    }
  }

  private mutating func keyWorkFailed(_ text: String, _ caller: CallerID?, _ effects: inout Effects) {
    if let caller { return fail(caller, text, &effects) }
    effects.log.log(.error, "nomad.keyring", "cannot create a root key", ["error": text])
    for kept in stopAwaitingKey() { fail(kept.caller, text, &effects) }
  }
}

extension RPCMethod {
  var needsRootKey: Bool {
    switch self {
    case .variablesApply, .keyringList, .keyringListPublic, .keyringRotate, .allocationSignIdentities: true
    default: false
    }
  }
}
