import Base
import Region
import Wire

/// Which program has last answered at a server's RPC address.
enum ServerProgram: Sendable {
  case nomad, nomadd
}

/// Verifies over TLS that the servers which gossip shows as Nomad's really are. A region that has one gives up some
/// protections and features, and whoever holds the gossip key can announce any member with any tags.
struct NomadServerService: Service {
  private var due = Instant.start

  private static let interval = Interval.seconds(2)
  /// Voters are always asked. This bounds the calls that invented members cause.
  private static let maximumNonvoters = 16

  func deadline(_ core: borrowing ServerCore) -> Instant? {
    guard core.configuration.rpc.tls != nil else { return nil }
    if !core.serverPrograms.isEmpty { return due }
    return core.region.directory.local.contains { $0.isNomad && $0.status != .left } ? due : nil
  }

  mutating func handleTimeout(_ core: inout ServerCore, _ effects: inout Effects) {
    due = core.now.instant + Self.interval
    var seen: Set<SocketAddress> = []
    let addresses = core.region.directory.local.filter { $0.isNomad && $0.status != .left }.map(\.address)
      .filter { seen.insert($0).inserted }
    core.serverPrograms = core.serverPrograms.filter { seen.contains($0.key) }
    let voters = addresses.filter { core.isVoter(at: $0) }
    for address in voters + addresses.filter({ !voters.contains($0) }).prefix(Self.maximumNonvoters) {
      core.call(.statusRaftStats, to: address, within: Self.interval, EncodedFields().packed, &effects) {
        server, answer, _ in
        // Without an answer, the last one stands. Only nomadd adds its ID to this reply.
        guard case .reply(let bytes) = answer, let id = try? bytes.bytes.field("ID", or: "") else { return }
        server.core.serverPrograms[address] = id.isEmpty ? .nomad : .nomadd
      }
    }
  }
}
