import Base
import Reactor

/// Keeps the containers of a rehearsal, which have the real secrets, from everything outside their host.
enum RehearsalFence {
  /// A table of its own, because a packet has to pass all tables. Visitors' connections and their replies go on.
  private static let rules: String = """
    table inet nomadd_rehearsal
    flush table inet nomadd_rehearsal
    table inet nomadd_rehearsal {
      chain forward {
        type filter hook forward priority -10
        ct state established,related accept
        meta oifkind "bridge" accept
        reject with icmpx admin-prohibited
      }
    }
    """

  /// Call it before any task starts. Blocks.
  static func raise() throws(StartFailure) {
    let call: ProgramCall = ProgramCall(["nft", "-f", "-"], input: Array((rules + "\n").utf8))
    guard !call.isSuccess else { return }
    throw StartFailure(
      sentence: "a rehearsal cannot close the way out for its containers (\(call.lastLine ?? "")); install nftables")
  }
}
