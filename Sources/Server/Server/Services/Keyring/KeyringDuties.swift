import ACL
import Base
import Raft
import Region
import State
import Wire
import Workload

/// Other subsystems' requests to the keyring, which `KeyringDuties` picks up in the same iteration of the event loop,
/// and the keyring status that the planner needs.
struct KeyringRequests {
  fileprivate static let waitingCountMax = 4096

  fileprivate var tasks: [KeyWork.Task] = []
  var deliveries = UnsignedReplyQueue()
  fileprivate var wantsFirstKey = false
  /// A key that plans may need for signing is about to be stored.
  fileprivate(set) var awaitsKey = false

  mutating func add(_ task: KeyWork.Task) throws(RequestError) {
    guard tasks.count < Self.waitingCountMax else { throw .refused("too many identities are waiting to be signed") }
    tasks.append(task)
  }

  /// Requests the region's first root key, if there is none.
  mutating func ensureRootKey(in state: borrowing StateStore) {
    if state.lacksRootKey {
      wantsFirstKey = true
      awaitsKey = true
    }
  }

  /// Requests the first root key if tasks that use their identities in these ways need one.
  mutating func ensureRootKey(for uses: some Collection<IdentityUse>, in state: borrowing StateStore) {
    guard state.lacksRootKey, !uses.isEmpty else { return }
    if uses.contains(.byTask) || !state.hasOnlyOldClients { ensureRootKey(in: state) }
  }
}

/// Manages a region's root keys: creates the first one, rotates them, and runs key generation and signing on worker
/// threads.
///
/// A region without ACLs gets its first key when something needs one. Until then Nomad servers before 1.9 can still
/// join, its servers spend no memory on OpenSSL, and simulations draw no secure random numbers.
struct KeyringDuties: Service {
  private static let tasksPerBatch = 32
  private static let heldBytesMax = 128 << 10
  /// The most concurrent batches. More would leave a small host no CPU for planning and for the event loop.
  private static let runningMax = 3

  /// The number of running batches.
  private var runningBatches = 0
  private var awaitsFirstKey = false
  private var heldRequests: [RequestTable.RetainedRequest] = []
  private var seenIndex: UInt64 = 0
  /// When to continue with a rotation.
  var deadline: Instant?
  /// When the prepublished keys that a wrong clock has dated in the future become active, by their IDs.
  var misdatedKeys: [String: Instant] = [:]
  /// When this server last requested the key of a regular rotation.
  var nextKeyRequestedAt: Instant?
  var fetchedLegacyKeys = FetchedLegacyKeys()

  /// How long a request waits for the first key. On a busy host, generating an RSA key can take longer than an
  /// election.
  private static let firstKeyHold = Interval.seconds(30)

  /// Holds a request until the first key is in the state.
  mutating func hold(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    guard heldRequests.count < KeyringRequests.waitingCountMax / 16, request.body.byteCount <= Self.heldBytesMax else {
      throw RequestError.refused("keyring has not been initialized yet")
    }
    try requestFirstKey(&core)
    heldRequests.append(core.retainRequest(request.received, until: core.now.instant + Self.firstKeyHold))
  }

  private mutating func requestFirstKey(_ core: inout ServerCore) throws(RequestError) {
    defer { updateAwaitsKey(&core) }
    guard !awaitsFirstKey else { return }
    // The entry is discarded. Building it throws if a server of the region is too old for root keys.
    _ = try core.entry(.rootKeyUpsert, EncodedFields())
    try core.keyringRequests.add(.generate(KeyRotation(), nil))
    awaitsFirstKey = true
  }

  /// Updates `awaitsKey`, which makes the planner wait for a root key that is about to be stored.
  func updateAwaitsKey(_ core: inout ServerCore) {
    let awaitsKey = awaitsFirstKey || core.keyringRequests.wantsFirstKey || holdsActiveLegacyKey(core)
    core.keyringRequests.awaitsKey = awaitsKey
  }

  func deadline(_ core: ServerCore) -> Instant? {
    earliest(core.region.isEstablished ? deadline : nil, legacyKeysDeadline(core))
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    if core.region.isEstablished, core.isDue(deadline) { continueRotation(&core, &effects) }
    if core.isDue(legacyKeysDeadline(core)) { copyLegacyKeys(&core, &effects) }
  }

  mutating func applied(through index: LogIndex, _ core: inout ServerCore, _ effects: inout Effects) {
    observeRootKeys(&core)
  }
  mutating func leadershipLost(_ core: inout ServerCore, _ effects: inout Effects) { observeRootKeys(&core) }

  mutating func didBecomeLeader(_ core: inout ServerCore, _ effects: inout Effects) {
    seenIndex = 0
    copyLegacyKeys(&core, &effects)
    let state = core.replica.state
    var uses: Set<IdentityUse> = []
    if state.lacksRootKey { state.forEachJob { uses.formUnion($0.identityUses.values) } }
    core.keyringRequests.ensureRootKey(for: uses, in: state)
    if core.configuration.issuesNodeIdentities { core.keyringRequests.ensureRootKey(in: state) }
  }

  private mutating func observeRootKeys(_ core: inout ServerCore) {
    defer { updateAwaitsKey(&core) }
    let index = core.replica.state.index(ofCatalog: .rootKeys)
    // Index 1 means that the table has never changed. After a change, check for a rotation to continue.
    if index > 1, index != seenIndex {
      seenIndex = index
      deadline = core.now.instant
    }
    if awaitsFirstKey, !core.replica.state.lacksRootKey || !core.region.isEstablished { core.resume(stopAwaitingKey()) }
  }

  private mutating func stopAwaitingKey() -> [RequestTable.RetainedRequest] {
    defer {
      awaitsFirstKey = false
      heldRequests = []
    }
    return heldRequests
  }

  // MARK: Work off the loop

  /// Starts the next batch of key work. Returns false if none was started.
  mutating func startQueuedWork(_ core: inout ServerCore, _ effects: inout Effects) -> Bool {
    if core.keyringRequests.wantsFirstKey {
      core.keyringRequests.wantsFirstKey = false
      do throws(RequestError) { try requestFirstKey(&core) } catch {
        effects.log.log(.warn, "nomad.keyring", "cannot sign identities", ["error": error.text])
      }
    }
    guard runningBatches < Self.runningMax else { return false }
    let tasks = Array(core.keyringRequests.tasks.prefix(Self.tasksPerBatch))
    core.keyringRequests.tasks.removeFirst(tasks.count)
    // Heartbeat replies may be waiting among the key tasks, so the tasks go before the deliveries.
    let deliveries = tasks.isEmpty ? core.keyringRequests.deliveries.takeBatch() : []
    guard !tasks.isEmpty || !deliveries.isEmpty else { return false }
    runningBatches += 1
    let signer = IdentitySigner(
      state: core.replica.state, issuer: core.configuration.identityIssuer, now: core.now.wall,
      vaultClaims: core.configuration.admission.vaultIdentity.extraClaims)
    let work = KeyWork(
      tasks: tasks, deliveries: deliveries, signer: signer, region: core.configuration.region.name,
      seed: effects.random.next(), makeSigningKey: core.configuration.makeSigningKey)
    core.offLoop("keys", in: .planning, { work.carryOut() }) { server, outcome, effects in
      server.keyring.finished(outcome, &server.core, &effects)
    }
    return true
  }

  mutating func finished(_ outcome: KeyWork.Outcome, _ core: inout ServerCore, _ effects: inout Effects) {
    for item in outcome.items {
      switch item {
      case .reply(let bytes, let caller): core.respond(caller, &effects) { $0 += bytes }
      case .failure(let text, let caller): failed(text, caller, &core, &effects)
      case .key(let message, let caller):
        do { try store(key: message, for: caller, &core, &effects) } catch {
          failed(RequestError(error).text, caller, &core, &effects)
        }
      }
    }
    runningBatches -= 1
  }

  private func store(
    key message: RootKeyChange, for caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects
  )
    throws
  {
    let data = try core.entry(.rootKeyUpsert, message)
    if let caller {
      core.propose(data, .fields(EncodedFields(reply: .key, message.key.metadata)), caller, &effects)
      // A prepublished key waits for this entry, which may cancel it.
      let waiting = core.replica.state.rootKeys.filter { $0.state == "prepublished" }
      core.recordChange(to: waiting.map { .rootKeyUse($0.key) })
    } else if awaitsFirstKey || message.key.state == "prepublished" && core.region.isEstablished {
      core.proposeInternal(data, &effects)
    }
  }

  private mutating func failed(_ text: String, _ caller: CallerID?, _ core: inout ServerCore, _ effects: inout Effects)
  {
    if let caller { return core.fail(caller, text, &effects) }
    effects.log.log(.error, "nomad.keyring", "cannot create a root key", ["error": text])
    for kept in stopAwaitingKey() { core.fail(kept.caller, text, &effects) }
    updateAwaitsKey(&core)
  }
}

extension StateStore {
  var lacksRootKey: Bool { activeRootKey?.signsIdentities != true && !unsupportedTables.contains(.variables) }

  /// All Nomad clients here predate identities, and a key would prevent a downgrade to servers of their version.
  fileprivate var hasOnlyOldClients: Bool {
    guard let first = BuildNumber("1.4") else { return false }
    var hasOld = false
    var hasNew = false
    forEachNode { node in
      guard !hasNew, !node.runsNomadd else { return }
      if let version = BuildNumber(node.version), version < first { hasOld = true } else { hasNew = true }
    }
    return hasOld && !hasNew
  }
}
