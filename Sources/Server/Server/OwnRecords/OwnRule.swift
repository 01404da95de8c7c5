import ACL
import Base
import State
import Wire
import Workload

/// What the API of variables may do with the rows of an `OwnTable`, in addition to the caller's policies.
struct OwnRule: Sendable {
  enum Readers {
    case policy, management
    /// So no task gets the row either, even without ACLs.
    case nobody
  }

  enum Writers {
    case management
    /// A management token may delete a row.
    case leaderOrPurge
    /// A management token may delete only a row that cannot be read.
    case leader
  }

  static let namespace = "default"

  /// The path of the only row, or with a slash at its end, the start of the rows' paths.
  let path: String
  let readers: Readers
  let writers: Writers
  let isSealed: Bool
  /// Throws for a name that a user must not give to a row.
  let check: (@Sendable (ScopedName) throws -> Void)?
  /// Throws for items that are no row. Nil if any will do.
  let decode: (@Sendable (PlainItems) throws -> Void)?

  func covers(_ name: String) -> Bool { path.hasSuffix("/") ? name.hasPrefix(path) : name == path }

  func requireReading(by caller: Caller) throws {
    switch readers {
    case .policy: break
    case .management: try caller.require(.management)
    case .nobody: throw RequestError.invalid("the servers' credentials cannot be read")
    }
  }

  func require(_ operation: VariableOperation, on key: ScopedName, withLock: Bool, _ query: StateQuery) throws {
    try query.caller.require(.management)
    // A check-and-set that fails answers with the items, so only a plain deletion counts as a purge.
    let isAllowed =
      switch writers {
      case .management: true
      case .leaderOrPurge: operation == .delete
      case .leader: operation == .releaseLock || (operation == .delete && !isReadable(key, in: query.state))
      }
    guard isAllowed else {
      throw RequestError.invalid("only the leader writes \(key.name.quoted); choose another path")
    }
    if operation == .acquireLock || (withLock && operation != .releaseLock) {
      throw RequestError.invalid(
        "\(key.name.quoted) is reserved for the servers, and cannot be locked; choose another path")
    }
  }

  /// The keys of the rows whose IDs begin with `prefix`, in order.
  func keys(beginningWith prefix: String = "", limit: Int = .max, in state: StateStore) -> [ScopedName] {
    state.variablePaths(beginningWith: ScopedName(path + prefix, in: Self.namespace), limit: limit)
      .filter(covers).map { ScopedName($0, in: Self.namespace) }
  }

  /// A row's items with their seal opened; nil if there is no such row.
  func items(of key: ScopedName, in state: StateStore) throws -> PlainItems? {
    guard let variable = try state.decrypted(key) else { return nil }
    let items = variable.items ?? [:]
    return isSealed ? try OwnSeal.open(items, in: state) : items
  }

  func unreadablePaths(in state: StateStore) -> [String] {
    decode == nil ? [] : keys(in: state).filter { !isReadable($0, in: state) }.map(\.name)
  }

  private func isReadable(_ key: ScopedName, in state: StateStore) -> Bool {
    do {
      if let decode, let items = try items(of: key, in: state) { try decode(items) }
      return true
    } catch {
      return false
    }
  }
}
