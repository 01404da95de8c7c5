import Base
import Crypto
import State
import Wire
import Workload

/// Root key endpoints for operators and identity verifiers.
struct KeyringService {
  let query: StateQuery

  func list() -> EncodedFields { EncodedFields(reply: .keys, each: query.state.rootKeys, \.metadata) }

  /// `Keyring.Get`, which Nomad servers use to fetch the secret of a legacy key.
  func export() throws -> EncodedFields {
    let stored = query.state.rootKey(try query.field(.keyID))
    return EncodedFields(reply: .key, try stored.map { try RootKey($0).exported(with: $0.metadata) })
  }

  func publicKeys() throws -> EncodedFields {
    let keys = try query.state.rootKeys.filter { $0.state != "deprecated" }.map { stored in
      let key = try RootKey(stored)
      guard let bytes = key.publicKey else { throw RequestError.refused("root key \(key.id) is damaged") }
      var shown = PublicRootKey()
      shown.id = key.id
      shown.algorithm = key.signingAlgorithm
      shown.bytes = bytes
      shown.createTime = stored.metadata.createTime
      return shown
    }
    return EncodedFields(reply: .publicKeys, keys, .neverNil)
  }

  func discovery() -> EncodedFields {
    let issuer = query.configuration.identityIssuer
    var discovery = OpenIDProvider()
    discovery.issuer = issuer
    discovery.keySetURL = (issuer.hasSuffix("/") ? issuer : issuer + "/") + ".well-known/jwks.json"
    return EncodedFields(reply: .oidcDiscovery, issuer.isEmpty ? nil : discovery)
  }

  // MARK: Writes

  /// `Alloc.SignIdentities`.
  static func signIdentities(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects)
    throws
  {
    guard request.body.byteCount <= IdentitySigner.requestBytesMax else {
      throw RequestError.invalid("too many identities requested at once")
    }
    let index = core.replica.state.lastIndex
    try core.keyringRequests.add(
      .identities(request.body.field("Identities", or: []), checkedAt: index, request.caller))
  }

  /// `Keyring.Rotate`.
  static func rotate(_ request: borrowing AuthorizedRequest, _ core: inout ServerCore, _ effects: inout Effects) throws
  {
    let query = StateQuery(request, core)
    try query.require(.secrets)
    let rotation: KeyRotation = try query.decoded()
    guard rotation.algorithm.isEmpty || rotation.algorithm == RootKey.algorithm else {
      throw RequestError.invalid("root keys can only use the algorithm \(RootKey.algorithm)")
    }
    if rotation.isFull, rotation.publishTime > 0 {
      throw RequestError.refused("keyring cannot be prepublished and full rotated at the same time")
    }
    try core.keyringRequests.add(.generate(rotation, request.caller))
  }

  /// `Keyring.Delete`.
  static func delete(_ query: StateQuery) throws -> PreparedWrite {
    let key = PendingWrites.Subject.rootKeyUse(try query.field(.keyID))
    return PreparedWrite(type: .rootKeyDelete, needs: [key], changes: [key], message: Self(query: query).deletion)
  }

  private func deletion() throws -> EncodedFields {
    try query.require(.all)
    let id = try query.field(.keyID)
    guard let key = query.state.rootKey(id) else { throw RequestError.refused("root key not found") }
    if key.isActive { throw RequestError.refused("active root key cannot be deleted - call rotate first") }
    let isForced = try query.decoded(as: KeyDeletion.self).isForced
    let inUse = "root key in use, cannot delete"
    // An operator may force the deletion of a stolen key in haste, which must not make variables unreadable.
    if query.state.variables.contains(where: { $0.keyID == id }) {
      if key.state == "rekeying" {
        throw RequestError.refused(
          "variables are still being moved from this root key; try again when it is inactive. If it stays rekeying, "
            + "purge the variable that the leader's log names")
      }
      let remedy = ": it encrypts variables; run `nomad operator root keyring rotate -full -now` first"
      throw RequestError.refused(isForced ? inUse + remedy : inUse)
    }
    if !isForced, query.state.hasAllocations(signedWith: id) { throw RequestError.refused(inUse) }
    return EncodedFields(.keyID, id)
  }
}
