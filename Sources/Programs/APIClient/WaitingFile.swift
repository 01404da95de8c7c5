import Base
import Descriptors
import Glibc

/// Tells the commands on a host why its agent does not listen yet: a client with a secret has no certificate until a
/// server admits it. The agent holds a lock on the file, so one that a killed agent has left says nothing.
package final class WaitingFile {
  private let path: String
  private let descriptor: Int32

  /// Nil if the file cannot be made, which costs only the explanation.
  package init?(in directory: String) {
    path = Self.path(in: directory)
    descriptor = unsafe open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o644)
    guard descriptor >= 0, flock(descriptor, LOCK_EX) == 0 else { return nil }
    say("Waiting for a server that admits this client", [])
  }

  deinit {
    guard descriptor >= 0 else { return }
    unsafe unlink(path)
    close(descriptor)
  }

  /// Replaces the text by a heading and the failures of the last attempt.
  package func say(_ heading: String, _ failures: [String]) {
    let text: String = heading + (failures.isEmpty ? "." : ":") + failures.map { "\n  " + $0 }.joined()
    // One write covers the former text, so that a reader never finds the file empty.
    let padding: [UInt8] = .init(
      repeating: UInt8(ascii: " "), count: max(0, lseek(descriptor, 0, SEEK_END) - text.utf8.count))
    if lseek(descriptor, 0, SEEK_SET) == 0 { _ = Descriptor.writeAll(Array(text.utf8) + padding, to: descriptor) }
  }

  /// Why the agent of this configuration directory waits; nil if none does.
  package static func reason(in directory: String) -> String? {
    let descriptor: Int32 = unsafe open(path(in: directory), O_RDONLY | O_NONBLOCK | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    guard flock(descriptor, LOCK_SH | LOCK_NB) != 0, errno == EWOULDBLOCK else { return nil }
    let text = String(decoding: (try? readFile(path(in: directory))) ?? [], as: UTF8.self)
    return "This host's agent runs, and answers once it has joined. " + text.trimmed()
  }

  private static func path(in directory: String) -> String { directory + "/waiting" }
}
