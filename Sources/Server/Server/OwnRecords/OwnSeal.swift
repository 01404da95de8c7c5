import Base
import State
import Wire
import Workload

/// A second encryption inside a variable. Nomad's servers know no `OwnRule`, and give the items to whoever may read the
/// path. They never give out the root key, which opens the seal.
enum OwnSeal {
  private static let contentItem = "sealed", keyItem = "sealed_with"

  static func seal(_ secret: PlainItems, behind visible: PlainItems, with root: RootKey) throws -> PlainItems {
    let content = try root.seal(secret.plaintext)
    var items = visible
    items[contentItem] = Base64.encode(content.bytes)
    items[keyItem] = root.id
    return items
  }

  /// Items without a seal are returned as they are.
  static func open(_ items: PlainItems, in state: StateStore) throws -> PlainItems {
    guard let content = items[contentItem], let id = items[keyItem] else { return items }
    guard let plain = try RootKey(state.rootKey(id)).unseal(Base64.decode(content)),
      let secret = try PlainItems(plaintext: plain)
    else { throw RequestError.refused("the seal is damaged") }
    return secret
  }

  /// The plaintext of a variable that moves to another root key. Its seal must follow, because the former key may then
  /// be deleted. One that does not open stays, and so does not hold up the rotation.
  static func renewing(_ plain: [UInt8], of key: ScopedName, with root: RootKey, in state: StateStore) throws -> [UInt8]
  {
    guard OwnTables.rule(for: key)?.isSealed == true, let items = try? PlainItems(plaintext: plain),
      items[contentItem] != nil, let secret = try? open(items, in: state)
    else { return plain }
    return try seal(secret, behind: items, with: root).plaintext
  }
}
