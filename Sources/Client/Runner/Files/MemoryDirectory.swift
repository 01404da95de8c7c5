import Base
import Crypto
import Glibc

/// A client's private directory on a tmpfs. Its contents outlive the agent, but are never written to disk and are lost
/// at a reboot.
public enum MemoryDirectory {
  /// Finds or creates the node's directory. Its name is a hash of the node's secret, so that other users cannot guess
  /// it. Nil if the host has no suitable tmpfs.
  public static func path(forNode secret: String) -> String? {
    let mounts = FileBytes.read("/proc/self/mounts", maximum: 16 << 20) ?? ""
    let name = (Digest.sha256.of(Array(("memory " + secret).utf8)) ?? []).prefix(12).map { String($0, radix: 16) }
      .joined()
    return ["/run", "/dev/shm"].filter { mounts.contains(" \($0) tmpfs ") }.map { "\($0)/nomadd-\(name)" }.first {
      unsafe mkdir($0, 0o700)
      guard let status = FileTree.status($0) else { return false }
      return status.st_mode == S_IFDIR | 0o700 && status.st_uid == getuid()
    }
  }

  /// The key for the secrets in the records of allocations, which is made if the directory has none. Nil if it cannot
  /// be kept there.
  public static func key(in directory: String) -> AESGCM? {
    let path = directory + "/secrets-key"
    if let key = FileBytes.readAll(path, maximum: 32).flatMap(AESGCM.init(key:)) { return key }
    return SecureRandom.bytes(32).flatMap { FileBytes.overwriteInPlace(path, with: $0) ? AESGCM(key: $0) : nil }
  }
}
