import Base
import Durable
import Server
import Wire

/// The content of the file `server/origin`, which records outside the Raft log how a server entered its cluster.
struct ServerOrigin: Record, Hashable, Sendable {
  /// Whether the cluster has had a quorum. An empty log then means that this server is new or has lost its data, so it
  /// neither bootstraps a cluster nor accepts the first management token, which may have been deleted.
  var hasFormed = false
  /// Lets `init` and `join` find the region when the configuration is lost.
  var region = ""
  /// The digest of the snapshot from which `init --from-backup` made the log; empty otherwise.
  var backup = ""
  /// Whether `init --from-backup` has begun to write, and has not yet installed all of the backup's state and keys.
  var isRestoring = false
  /// After a restore from a backup, the Unix time in seconds until which clients may rejoin before their allocations
  /// count as lost; 0 for none.
  var clientsAwaitedUntil: Int64 = 0
  /// The gossip addresses that the cluster sent when this server last joined. They are kept here only if the operator
  /// manages `retry_join`.
  var servers: [String] = []

  mutating func declare(_ field: inout Fields) {
    field("Backup", &backup)
    field("ClientsAwaitedUntil", &clientsAwaitedUntil)
    field("Formed", &hasFormed)
    field("Region", &region)
    field("Restoring", &isRestoring, .sparse)
    field("Servers", &servers)
  }

  func apply(to configuration: inout ServerConfiguration) {
    configuration.region.hasFormed = hasFormed
    configuration.region.join.remembered = servers.compactMap { SocketAddress($0) }
    let (nanoseconds, overflows) = clientsAwaitedUntil.multipliedReportingOverflow(by: 1_000_000_000)
    if nanoseconds > 0, !overflows { configuration.clientsAwaitedUntil = WallTime(unixNanoseconds: nanoseconds) }
  }
}

extension ServerSecrets {
  /// Throws after an interrupted restore. A server would run the backup's state under another CA, which a repeated
  /// restore could not tell from one that `rotate-ca` has made since.
  func requireNoUnfinishedRestore() throws(StartFailure) {
    guard origin?.isRestoring == true else { return }
    throw StartFailure(
      sentence: "`nomadd init --from-backup` has not finished in \(directory); repeat that command, or run `nomadd "
        + "join` if the cluster has been restored on another host")
  }
}

extension AgentShell {
  /// Records in `server/origin`, once, that a configuration has been committed.
  func recordClusterFormed() {
    guard configuration.server.initialManagementSecret != nil, !configuration.server.region.hasFormed,
      let secrets = try? ServerSecrets(configuration)
    else { return }
    configuration.server.region.hasFormed = true
    let region = configuration.region
    loop.submitWork { () -> DurableError? in
      var origin = secrets.origin ?? ServerOrigin()
      origin.hasFormed = true
      origin.region = region
      do throws(DurableError) { try secrets.originFile.replaceChecked(origin.packed) } catch { return error }
      return nil
    } completion: { [unowned self] error in
      guard let error else { return }
      agent.effects.log.log(.warn, "nomad", "cannot note that the cluster has formed", ["error": "\(error)"])
    }
  }
}
