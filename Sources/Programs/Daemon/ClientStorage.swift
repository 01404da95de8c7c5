import Base
import Client
import Crypto
import Durable
import Runner
import Wire

/// A client's identity and its last server list: one small file, replaced whenever the list changes.
package final class ClientStorage {
  private let file: SmallFile?
  private let lock: DirectoryLock?
  /// In development mode, the temporary directory for tasks, which is removed when the agent exits.
  private let ephemeral: EphemeralDirectory?
  /// Where tasks run and their records are stored.
  let taskDirectory: String

  /// If `directory` is nil, nothing is persisted.
  package init(directory: String?) throws(DurableError) {
    lock = try directory.map { path throws(DurableError) in try DirectoryLock(path) }
    file = directory.map { SmallFile($0 + "/client-state") }
    ephemeral = directory == nil ? try EphemeralDirectory(name: "nomadd-client") : nil
    taskDirectory = directory ?? ephemeral?.path ?? ""
  }

  /// Loads the previous run's identity, or creates one. The system's random source is used, because an identity
  /// includes the node secret.
  package func load(machineID: String) throws(DurableError) -> ClientPersistedState {
    do throws(DurableError) {
      if let state = try stored() { return state }
    } catch {
      guard case .damaged(let path, let what) = error else { throw error }
      throw .unusable(
        path: path, what: what,
        remedy: "restore it from a backup, or remove this one file, and the client joins as a new node")
    }
    guard let node = SecureRandom.uuid(), let secret = SecureRandom.uuid() else {
      throw .failed(
        operation: "generate an identity for", path: file?.path ?? "the client", reason: "cannot read random bytes")
    }
    let state = ClientPersistedState(nodeID: node, secretID: secret, machineID: machineID)
    try file?.replaceChecked(state.packed)
    return state
  }

  /// A warning if an earlier run has left files here but the identity file is missing. Read it before calling `load`.
  var lostIdentityWarning: String? {
    guard let file, !SmallFile.exists(file.path),
      ["addresses", "allocations", "tasks"].contains(where: { SmallFile.exists(taskDirectory + "/" + $0) })
    else { return nil }
    return
      "\(file.path) is missing, so this client joins as a new node, and the servers replace the work of the old one"
  }

  private func stored() throws(DurableError) -> ClientPersistedState? {
    guard let file, let bytes = try file.readChecked() else { return nil }
    do throws(WireError) { return try ClientPersistedState(decoding: bytes.bytes) } catch {
      throw .damaged(path: file.path, what: "it cannot be decoded (\(error))")
    }
  }

  /// Returns a check for the thread pool. The check returns the state file's path if the directory is gone, else nil.
  func makeCheck() -> (@Sendable () -> String?)? {
    guard let lock, let file else { return nil }
    return { lock.isInPlace ? nil : file.path }
  }

  /// Whether task records are persisted, so that the agent's next run can find the tasks again.
  var keepsTasks: Bool { ephemeral == nil }

  package func save(_ state: ClientPersistedState) throws(DurableError) { try file?.replaceChecked(state.packed) }
}
