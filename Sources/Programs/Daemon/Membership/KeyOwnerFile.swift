import Client
import Configuration
import Crypto
import Durable
import Reactor

/// The file `client/key-owner`, which names the machine and the node that first ran with a client's TLS key.
///
/// A copied host becomes a new node by losing `client-state`, and with it every sign of being a copy. This file stays,
/// so that `nomadd join` still knows that the key is another host's.
package struct KeyOwnerFile {
  private let file: SmallFile

  /// Nil unless the agent is only a client, with state on disk. A copied server is recognized by its own data.
  package init?(_ given: AgentConfiguration) {
    guard !given.isServer, let directory = given.clientDirectory else { return nil }
    file = SmallFile(directory + "/key-owner")
  }

  /// Whether another machine or node has run with this certificate's key. `state` is nil if there is none.
  package func namesOtherOwner(of certificate: Certificate, than state: ClientPersistedState?) throws(DurableError)
    -> Bool
  {
    guard let bytes = try file.read() else { return false }
    let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    guard lines.count == 4, lines[0] == certificate.publicKey.name else { return false }
    let (machine, node) = (lines[1], lines[2])
    return !machine.isEmpty && machine != HostSystem.machineID || !node.isEmpty && node != state?.nodeID
  }

  /// Records this machine and node as the key's owner, unless it has another.
  func claim(_ certificate: Certificate, for state: ClientPersistedState) throws(DurableError) {
    guard try !namesOtherOwner(of: certificate, than: state) else { return }
    let machine = HostSystem.machineID ?? ""
    // A node ID from another machine is left out, because the agent may be about to replace it.
    let node = state.machineID == machine ? state.nodeID : ""
    let bytes = Array("\(certificate.publicKey.name)\n\(machine)\n\(node)\n".utf8)
    if try file.read() != bytes { try file.replace(bytes) }
  }

  /// Records that the key belongs to a machine other than this one.
  func disown(_ certificate: Certificate) throws(DurableError) {
    try file.replace(Array("\(certificate.publicKey.name)\nanother\n\n".utf8))
  }

  /// Leaves the key to the node that starts next.
  package func release() throws(DurableError) {
    if SmallFile.exists(file.path) { try file.remove() }
  }
}
