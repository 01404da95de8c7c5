import Base
import Durable

private struct DirectoryCheckResult: Sendable {
  /// The path of a file that has been removed or replaced while in use.
  let missingServerPath: String?
  let missingClientPath: String?
  let isSetUpLockHeld: Bool
  let serverFreeBytes: Int?
  let allocationsDisk: HostStatistics.Disk?
}

/// Detects a data directory that is removed, moved or unmounted under a running agent. Writes to open files still
/// succeed, so the loss would otherwise go unnoticed until the next start, when a server would have forgotten its vote.
extension AgentShell {
  static let directoryCheckInterval = Interval.seconds(3)

  func checkDirectories() {
    nextDirectoryCheck = nil
    let serverCheck = serverStorage?.makeCheck()
    let clientCheck = clientStorage?.makeCheck()
    let lock = SetUpLock.path(for: configuration)
    let serverDirectory = configuration.isServer ? configuration.serverDirectory : nil
    let allocations = clientStorage.map(configuration.allocationsDirectory)
    loop.submitWork(in: .disk) {
      DirectoryCheckResult(
        missingServerPath: serverCheck?(), missingClientPath: clientCheck?(),
        isSetUpLockHeld: lock.map(SetUpLock.isHeld) ?? false,
        serverFreeBytes: serverDirectory.flatMap { FileDirectory($0).freeBytes },
        allocationsDisk: allocations.flatMap { HostStatistics.disk(device: "", mountPoint: $0) })
    } completion: { [unowned self] found in
      nextDirectoryCheck = loop.now + Self.directoryCheckInterval
      if found.isSetUpLockHeld, exitStatus == nil { return restartForSetUp() }
      if let path = found.missingServerPath, exitStatus == nil {
        agent.fail(
          "the data directory is gone: \(path) was removed or replaced while in use; further writes would "
            + "be lost, so it is shutting down. Restore the directory, or start it as a new server")
      }
      recordClientDirectory(found.missingClientPath)
      if let free = found.serverFreeBytes, exitStatus == nil {
        agent.serverDiskMeasured(freeBytes: free, at: loop.moment)
      }
      recordFreeSpace(found.allocationsDisk)
      keptToken.replaceIfInvalid(asking: &agent)
      checkSecret()
      checkHost()
      reportLostAddresses()
      runner?.dns.checkFirewall(for: discovery?.machine.host.networks ?? [])
      reportHostFlaws()
    }
  }

  private func recordClientDirectory(_ gone: String?) {
    guard (gone != nil) != isClientDirectoryGone else { return }
    isClientDirectoryGone = gone != nil
    if let gone {
      agent.effects.log.log(
        .error, "client",
        "the data directory is gone: \(gone) was removed or replaced; the client keeps running, but will be a new node "
          + "after its next start unless the file is put back")
    } else {
      agent.effects.log.log(.info, "client", "the data directory is back")
    }
  }
}
