import Base
import State
import Wire
import Workload

/// Completes key rotations, including those started by a Nomad leader.
extension ServerCore {
  private static let variablesPerStep = 128

  mutating func continueRotation(_ effects: inout Effects) {
    keyring.deadline = nil
    guard !replica.state.foreignTables.contains(.variables) else { return }
    do {
      for key in replica.state.rootKeys where key.state == "prepublished" {
        let wait = WallTime(unixNanoseconds: try key.fields.signed("PublishTime")) - now.wall
        if wait <= .zero { return try change(key, to: "active", &effects) }
        keyring.deadline = earliest(keyring.deadline, now.instant + min(wait, .hours(1)))
      }
      if let key = replica.state.rootKeys.first(where: { $0.state == "rekeying" }) { try retire(key, &effects) }
    } catch {
      effects.log.log(.error, "nomad.keyring", "cannot finish a rotation", ["error": RequestError(error).text])
      keyring.deadline = now.instant + .minutes(10)
    }
  }

  /// Re-encrypts some of the key's variables with the active key. A concurrent write fails the check-and-set.
  private mutating func retire(_ key: WrappedRootKey, _ effects: inout Effects) throws {
    let variables = try replica.state.variables.filter { try $0.fields.text("KeyID") == key.key }
    if variables.isEmpty { return try change(key, to: "inactive", &effects) }
    let (old, active) = (try RootKey(key), try RootKey(replica.state.activeRootKey))
    for variable in variables.prefix(Self.variablesPerStep) {
      var fields = variable.fields
      guard let plain = old.decrypt(try fields.bytes("Data")) else {
        throw RequestError.refused("variable \(variable.key.name.quoted) cannot be decrypted")
      }
      fields.set("KeyID", active.id)
      fields.set("Data", bytes: try active.encrypt(plain))
      proposeOwn(try entry(.checkedSet, of: fields), &effects)
    }
    keyring.deadline = now.instant + .milliseconds(500)
  }

  private mutating func change(_ key: WrappedRootKey, to state: String, _ effects: inout Effects) throws {
    var fields = key.fields
    fields.set("State", state)
    let message = FieldMap(key.isLegacy ? "RootKeyMeta" : "WrappedRootKeys", map: fields)
    proposeOwn(try entry(key.isLegacy ? .legacyKeyUpsert : .rootKeyUpsert, message), &effects)
  }
}
