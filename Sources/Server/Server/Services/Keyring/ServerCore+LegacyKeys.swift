import Base
import RPC
import Region
import State
import Wire

/// The secrets of legacy root keys that this server has fetched, but that are not in its state.
struct KeyCopies {
  fileprivate var keys: [String: RootKey] = [:]
  fileprivate var deadline = Instant.start
  /// Fetch attempts since the last time that no key was missing.
  fileprivate var attempts = 0
}

/// Nomad 1.4 to 1.8 keeps root key secrets in files on its servers, so variables are lost with the last such server.
/// Every nomadd server therefore fetches the secrets while it can, and the first to lead writes them to the log.
extension ServerCore {
  private static let copiesPerStep = 16
  private static let attemptsBeforeWarning = 8

  private var incompleteKeys: [WrappedRootKey] {
    guard replica.state.foreignTables.contains(.variables) else { return [] }
    return replica.state.rootKeys.filter { $0.isLegacy && $0.isExternal }
  }

  var legacyKeysDeadline: Instant? { incompleteKeys.isEmpty ? nil : keyring.copies.deadline }

  /// Whether the missing keys are still expected to arrive, so no warning is needed.
  var expectsLegacyKeys: Bool {
    !incompleteKeys.isEmpty && keyring.copies.attempts < Self.attemptsBeforeWarning
      && replica.state.rootKeys.allSatisfy { $0.isLegacy || !$0.isExternal }
  }

  /// A key that plans may need for signing is about to be stored.
  var awaitsSigningKey: Bool {
    keyring.awaitsFirstKey || incompleteKeys.contains { $0.isActive && keyring.copies.keys[$0.key] != nil }
  }

  mutating func copyLegacyKeys(_ effects: inout Effects) {
    let wanted = incompleteKeys
    keyring.copies.deadline = now.instant + .seconds(1)
    keyring.copies.keys = keyring.copies.keys.filter { id, _ in wanted.contains { $0.key == id } }
    let missing = wanted.filter { keyring.copies.keys[$0.key] == nil }
    keyring.copies.attempts = missing.isEmpty ? 0 : keyring.copies.attempts + 1
    for key in missing.prefix(Self.copiesPerStep) { fetch(key, &effects) }
    if !missing.isEmpty { warnAboutForeignTables(&effects) }
    guard region.isEstablished else { return }
    for key in wanted {
      guard let copy = keyring.copies.keys[key.key] else { continue }
      do throws(RequestError) {
        var fields = key.fields
        fields.set("WrappedKeys", maps: [try copy.wrapped()])
        proposeOwn(try entry(.legacyKeyUpsert, FieldMap("RootKeyMeta", map: fields)), &effects)
      } catch {
        effects.log.log(.error, "nomad.keyring", "cannot store a root key", ["key": key.key, "error": error.text])
      }
    }
  }

  private mutating func fetch(_ key: WrappedRootKey, _ effects: inout Effects) {
    // Gossip is not trusted, and a forged key would be stored permanently.
    let servers = region.directory.localAlive.filter {
      $0.id != configuration.region.id && region.raft.configuration.server(id: $0.raftID)?.address == "\($0.address)"
    }
    guard !servers.isEmpty else { return }
    var request = FieldMap(texts: ["KeyID": key.key, "Region": configuration.region.name])
    request.set("AllowStale", flag: true)
    let call = rpc.call(
      .keyringGet, to: servers[keyring.copies.attempts % servers.count].address, deadline: now.instant + .seconds(5),
      at: now.instant, effects: &effects
    ) { $0 += request.encoded }
    calls[call] = .legacyKey
  }

  /// Failed calls can be ignored: the next step asks another server.
  mutating func legacyKeyFetched(_ reply: RawSpan, _ effects: inout Effects) {
    do {
      let key = try RootKey(exported: try FieldMap(reply).map("Key"))
      guard keyring.copies.keys[key.id] == nil, incompleteKeys.contains(where: { $0.key == key.id }) else { return }
      keyring.copies.keys[key.id] = key
      effects.log.log(.info, "nomad.keyring", "copied a root key from another server", ["key": key.id])
    } catch {
      effects.log.log(.debug, "nomad.keyring", "cannot copy a root key", ["error": RequestError(error).text])
    }
  }
}
