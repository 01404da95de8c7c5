import Base
import State
import Wire
import Workload

/// Begins the regular key rotations, and completes all rotations, including those started by a Nomad leader.
extension KeyringDuties {
  private static let variablesPerStep = 128
  /// How often to read the wall clock again, since it may jump while a key waits for its time.
  private static let clockCheckInterval = Interval.minutes(1)
  /// A requested key that is still not in the state after this time is requested again.
  private static let keyRequestTimeout = Interval.minutes(10)
  private static let retryPause = Interval.minutes(1)
  /// How soon a key is looked at again while an entry that concerns it is pending.
  private static let pendingCheckInterval = Interval.milliseconds(100)

  mutating func continueRotation(_ core: inout ServerCore, _ effects: inout Effects) {
    deadline = nil
    guard !core.replica.state.unsupportedTables.contains(.variables) else { return }
    do {
      for key in core.replica.state.rootKeys where key.state == "prepublished" {
        if Self.isCancelled(key, in: core.replica.state) { return try change(key, to: "inactive", &core, &effects) }
        let wait = timeToPublication(of: key, at: core.now)
        if wait <= .zero { return try change(key, to: "active", &core, &effects) }
        deadline = earliest(deadline, core.now.instant + min(wait, Self.clockCheckInterval))
      }
      if let key = core.replica.state.rootKeys.first(where: { $0.state == "rekeying" }) {
        return try retire(key, &core, &effects)
      }
      try requestNextKey(&core)
    } catch {
      effects.log.log(.error, "nomad.keyring", "cannot finish a rotation", ["error": RequestError(error).text])
      deadline = core.now.instant + Self.retryPause
    }
  }

  /// Whether a full rotation has begun since the key was prepublished. Such a rotation is the remedy for stolen keys,
  /// so no earlier key may become active after it.
  private static func isCancelled(_ key: WrappedRootKey, in state: StateStore) -> Bool {
    state.rootKeys.contains { $0.state == "rekeying" && $0.metadata.indexes.modify > key.metadata.indexes.create }
  }

  /// Requests the next key after half of the active key's lifetime. The new key is prepublished for the other half
  /// before it signs anything, so that JWT verifiers learn of it in time.
  private mutating func requestNextKey(_ core: inout ServerCore) throws(RequestError) {
    let state = core.replica.state
    guard let lifetime = core.configuration.rootKeyLifetime, let active = state.activeRootKey?.metadata,
      !state.rootKeys.contains(where: { $0.state == "prepublished" })
    else { return }
    let now = core.now
    deadline = now.instant + Self.clockCheckInterval
    let activeSince = max(active.createTime, active.publishTime)
    // A key that is dated in the future may have any age, and must not stay until that date.
    guard activeSince.age(at: now.wall) ?? lifetime >= lifetime / 2,
      nextKeyRequestedAt.map({ now.instant - $0 >= Self.keyRequestTimeout }) ?? true
    else { return }
    var rotation = KeyRotation()
    rotation.publishTime = (now.wall + lifetime / 2).unixNanoseconds
    try core.keyringRequests.add(.generate(rotation, nil))
    nextKeyRequestedAt = now.instant
  }

  /// The time until a prepublished key becomes active. A key that was created under a fast clock waits for its intended
  /// prepublication period, counted from when this server notices the wrong date.
  private mutating func timeToPublication(of key: WrappedRootKey, at now: Moment) -> Interval {
    let created = key.metadata.createTime
    let published = key.metadata.publishTime
    guard created.isAhead(of: now.wall) || misdatedKeys[key.key] != nil else { return published - now.wall }
    let due = misdatedKeys[key.key] ?? now.instant + (published - created)
    misdatedKeys[key.key] = due > now.instant ? due : nil
    return min(due - now.instant, published - now.wall)
  }

  /// Re-encrypts some of the key's variables with the active key. A concurrent write fails the check-and-set.
  private mutating func retire(_ key: WrappedRootKey, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let variables = core.replica.state.variables.filter { $0.keyID == key.key }
    if variables.isEmpty { return try change(key, to: "inactive", &core, &effects) }
    let old = try RootKey(key)
    let active = try RootKey(core.replica.state.activeRootKey)
    for var variable in variables.prefix(Self.variablesPerStep) {
      guard let plain = old.decrypt(variable.data) else {
        throw RequestError.refused("variable \(variable.key.name.quoted) cannot be decrypted")
      }
      variable.keyID = active.id
      variable.data = try active.encrypt(
        OwnSeal.renewing(plain, of: variable.key, with: active, in: core.replica.state))
      core.proposeInternal(try VariableService.entry(.checkedSet, of: variable, core), &effects)
    }
    core.recordChange(to: [.rootKeyUse(active.id)])
    deadline = core.now.instant + .milliseconds(500)
  }

  private mutating func change(
    _ key: WrappedRootKey, to state: String, _ core: inout ServerCore, _ effects: inout Effects
  ) throws {
    // The entry holds the whole key, so it would undo a pending deletion. A pending variable may still need the key.
    guard core.pending.first(of: [.rootKeyUse(key.key)]) == nil else {
      deadline = core.now.instant + Self.pendingCheckInterval
      return
    }
    var message = RootKeyChange(key)
    message.key.metadata.state = state
    core.proposeInternal(try core.entry(key.isLegacy ? .legacyKeyUpsert : .rootKeyUpsert, message), &effects)
    core.recordChange(to: [.rootKeyUse(key.key)])
  }
}
