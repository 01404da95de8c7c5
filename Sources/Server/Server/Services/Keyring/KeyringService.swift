import Base
import Crypto
import State
import Wire
import Workload

/// Root key endpoints for operators and identity verifiers.
struct KeyringService {
  let query: StateQuery

  func list() -> FieldMap { FieldMap("Keys", maps: query.state.rootKeys.map { Self.metadata(of: $0.fields) }) }

  static func metadata(of key: FieldMap) -> FieldMap {
    var metadata = FieldMap()
    for name in ["CreateIndex", "ModifyIndex", "PublishTime"] { metadata.set(name, unsigned: 0) }
    metadata.adopt("KeyID", "Algorithm", "State", "CreateTime", "PublishTime", "CreateIndex", "ModifyIndex", from: key)
    return metadata
  }

  /// `Keyring.Get`, which Nomad servers use to fetch the secret of a legacy key.
  func export() throws -> FieldMap {
    let stored = query.state.rootKey(try query.fields.text("KeyID"))
    return FieldMap("Key", map: try stored.map { try RootKey($0).exported(with: Self.metadata(of: $0.fields)) })
  }

  func publicKeys() throws -> FieldMap {
    let keys = try query.state.rootKeys.filter { $0.state != "deprecated" }.map { stored in
      let key = try RootKey(stored)
      guard let bytes = key.publicKey else { throw RequestError.refused("root key \(key.id) is damaged") }
      var entry = FieldMap(texts: ["Algorithm": key.signingAlgorithm, "Use": "sig"])
      entry.adopt("KeyID", "CreateTime", from: stored.fields)
      entry.set("PublicKey", bytes: bytes)
      return entry
    }
    return FieldMap("PublicKeys", maps: keys)
  }

  func discovery() -> FieldMap {
    let issuer = query.configuration.identityIssuer
    let base = issuer.hasSuffix("/") ? issuer : issuer + "/"
    var discovery = FieldMap(texts: ["Issuer": issuer, "JWKS": base + ".well-known/jwks.json"])
    discovery.set("IDTokenAlgs", texts: ["RS256", "EdDSA"])
    discovery.set("ResponseTypes", texts: ["code"])
    discovery.set("Subjects", texts: ["public"])
    return FieldMap("OIDCDiscovery", map: issuer.isEmpty ? nil : discovery)
  }

  // MARK: Writes

  /// `Alloc.SignIdentities`.
  static func signIdentities(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    guard request.body.byteCount <= IdentitySigner.maximumRequestBytes else {
      throw RequestError.invalid("too many identities requested at once")
    }
    let index = core.replica.state.lastIndex
    try core.keyOrders.add(.identities(request: FieldMap(request.body), checkedAt: index, request.caller))
  }

  /// `Keyring.Rotate`.
  static func rotate(_ request: borrowing Request, _ core: inout ServerCore, _ effects: inout Effects) throws {
    let query = try StateQuery(request, core)
    try query.require(.secrets)
    let algorithm = try query.fields.text("Algorithm")
    guard algorithm.isEmpty || algorithm == RootKey.algorithm else {
      throw RequestError.invalid("root keys can only use the algorithm \(RootKey.algorithm)")
    }
    let rotation = KeyWork.Rotation(
      isFull: try query.fields.flag("Full"), publishTime: max(0, try query.fields.signed("PublishTime")))
    if rotation.isFull, rotation.publishTime > 0 {
      throw RequestError.refused("keyring cannot be prepublished and full rotated at the same time")
    }
    try core.keyOrders.add(.generate(rotation, request.caller))
  }

  /// `Keyring.Delete`.
  static func delete(_ query: StateQuery) throws -> Writing {
    Writing(
      type: .rootKeyDelete, needs: [.rootKeyUse(try query.fields.text("KeyID"))], message: Self(query: query).deletion)
  }

  private func deletion() throws -> FieldMap {
    try query.require(.all)
    let id = try query.fields.text("KeyID")
    guard let key = query.state.rootKey(id) else { throw RequestError.refused("root key not found") }
    if key.isActive { throw RequestError.refused("active root key cannot be deleted - call rotate first") }
    if try !query.fields.flag("Force") {
      var isUsed = try query.state.variables.contains { try $0.fields.text("KeyID") == id }
      query.state.forEachAllocation { isUsed = isUsed || !$0.clientStatus.hasEnded && $0.signingKeyID == id }
      if isUsed { throw RequestError.refused("root key in use, cannot delete") }
    }
    return FieldMap(texts: ["KeyID": id])
  }
}
