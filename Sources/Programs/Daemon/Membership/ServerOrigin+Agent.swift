import Base
import Durable
import Joining
import Server
import Wire

extension ServerOrigin {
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
  package func requireNoUnfinishedRestore() throws(StartFailure) {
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
    loop.submitWork(in: .disk) { () -> DurableError? in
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
