import Agent
import Base
import Descriptors
import Glibc

/// Keeps a valid token in `management.token`, on a server whose CA followed from a secret when it started. The first
/// token of such a cluster ends with `nomadd rotate-ca`, and may have been deleted before a server is added, which
/// nobody attends.
struct KeptToken {
  /// Nil if there is no token to keep.
  var directory: SetUpDirectory?

  mutating func replaceIfInvalid(asking agent: inout AgentMachine) {
    guard let directory, let own = directory.managementSecret, let valid = agent.managementToken(replacing: own)
    else { return }
    // A confined server may write to this file, but not to its directory.
    let bytes: [UInt8] = Array((valid + "\n").utf8)
    let descriptor: Int32 = unsafe open(directory.managementToken, O_WRONLY | O_NOFOLLOW | O_CLOEXEC)
    defer { if descriptor >= 0 { close(descriptor) } }
    guard descriptor >= 0, Descriptor.writeAll(bytes, to: descriptor), ftruncate(descriptor, bytes.count) == 0,
      fsync(descriptor) == 0
    else {
      self.directory = nil
      return agent.effects.log.log(
        .warn, "agent", "management.token holds no valid token; `nomadd join` here replaces it",
        ["error": systemMessage(errno)])
    }
    agent.effects.log.log(.info, "agent", "replaced the token in management.token, which was no longer valid")
  }
}
