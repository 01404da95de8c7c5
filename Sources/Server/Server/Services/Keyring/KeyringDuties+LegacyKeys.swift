import Base
import RPC
import Region
import State
import Wire
import Workload

/// The secrets of legacy root keys that this server has fetched, but that are not in its state.
struct FetchedLegacyKeys {
  fileprivate var keys: [String: RootKey] = [:]
  fileprivate var deadline = Instant.start
  /// Fetch attempts since the last time that no key was missing.
  fileprivate var attempts = 0
}

/// Nomad 1.4 to 1.8 keeps root key secrets in files on its servers, so variables are lost with the last such server.
/// Every nomadd server therefore fetches the secrets while it can, and the first to lead writes them to the log.
extension KeyringDuties {
  private static let copiesPerStep = 16
  private static let attemptsBeforeWarning = 8

  /// The legacy root keys whose metadata is in the state, but whose secrets are not.
  private func incompleteKeys(_ core: ServerCore) -> [WrappedRootKey] {
    guard core.replica.state.unsupportedTables.contains(.variables) else { return [] }
    return core.replica.state.rootKeys.filter { $0.isLegacy && $0.isExternal }
  }

  func legacyKeysDeadline(_ core: ServerCore) -> Instant? {
    incompleteKeys(core).isEmpty ? nil : fetchedLegacyKeys.deadline
  }

  /// Warns about data that nomadd does not model, except for keys that are still expected to arrive.
  func warnAboutUnsupportedTables(_ core: inout ServerCore, _ effects: inout Effects) {
    let expectsKeys =
      !incompleteKeys(core).isEmpty && fetchedLegacyKeys.attempts < Self.attemptsBeforeWarning
      && core.replica.state.rootKeys.allSatisfy { $0.isLegacy || !$0.isExternal }
    core.warnAboutUnsupportedTables(except: expectsKeys ? .variables : [], &effects)
  }

  /// The secret of the active key has been fetched, and is about to be stored.
  func holdsActiveLegacyKey(_ core: ServerCore) -> Bool {
    incompleteKeys(core).contains { $0.isActive && fetchedLegacyKeys.keys[$0.key] != nil }
  }

  mutating func copyLegacyKeys(_ core: inout ServerCore, _ effects: inout Effects) {
    let wanted = incompleteKeys(core)
    fetchedLegacyKeys.deadline = core.now.instant + .seconds(1)
    fetchedLegacyKeys.keys = fetchedLegacyKeys.keys.filter { id, _ in wanted.contains { $0.key == id } }
    let missing = wanted.filter { fetchedLegacyKeys.keys[$0.key] == nil }
    fetchedLegacyKeys.attempts = missing.isEmpty ? 0 : fetchedLegacyKeys.attempts + 1
    for key in missing.prefix(Self.copiesPerStep) { fetch(key, &core, &effects) }
    if !missing.isEmpty { warnAboutUnsupportedTables(&core, &effects) }
    guard core.region.isEstablished else { return }
    for var key in wanted {
      guard let copy = fetchedLegacyKeys.keys[key.key] else { continue }
      // Storing the key would undo its pending deletion.
      if core.pending.contains(.rootKeyUse(key.key)) { continue }
      do throws(RequestError) {
        key.wrapped = [try copy.wrapped()]
        core.proposeInternal(try core.entry(.legacyKeyUpsert, RootKeyChange(key)), &effects)
      } catch {
        effects.log.log(.error, "nomad.keyring", "cannot store a root key", ["key": key.key, "error": error.text])
      }
    }
  }

  private mutating func fetch(_ key: WrappedRootKey, _ core: inout ServerCore, _ effects: inout Effects) {
    // Ask only Raft members: gossip is not trusted, and a forged key would be stored permanently.
    let servers = core.region.directory.localAlive.filter {
      $0.id != core.configuration.region.id
        && core.region.raft.configuration.server(id: $0.raftID)?.address == "\($0.address)"
    }
    guard !servers.isEmpty else { return }
    let options = QueryOptions(region: core.configuration.region.name, allowStale: true)
    var body: [UInt8] = []
    EncodedFields(.keyID, key.key).pack(with: options, into: &body)
    core.call(
      .keyringGet, to: servers[fetchedLegacyKeys.attempts % servers.count].address, within: .seconds(5), body, &effects
    ) {
      server, answer, effects in
      if case .reply(let reply) = answer { server.keyring.legacyKeyFetched(reply.bytes, &server.core, &effects) }
    }
  }

  /// Failed calls can be ignored: the next step asks another server.
  mutating func legacyKeyFetched(_ reply: RawSpan, _ core: inout ServerCore, _ effects: inout Effects) {
    do {
      let key = try RootKey(reply.field(.key, or: RootKey.Exported()))
      guard fetchedLegacyKeys.keys[key.id] == nil, incompleteKeys(core).contains(where: { $0.key == key.id }) else {
        return
      }
      fetchedLegacyKeys.keys[key.id] = key
      updateAwaitsKey(&core)
      effects.log.log(.info, "nomad.keyring", "copied a root key from another server", ["key": key.id])
    } catch {
      effects.log.log(.debug, "nomad.keyring", "cannot copy a root key", ["error": RequestError(error).text])
    }
  }
}
