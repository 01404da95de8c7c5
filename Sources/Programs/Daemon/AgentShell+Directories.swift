import Base

/// Data directories that vanish under a running agent: removed, moved away, or their file system gone. Files that are
/// open take writes all the same, so nothing else would notice before the next start, when a server would have
/// forgotten its vote.
extension AgentShell {
  static let directoryCheckInterval = Interval.seconds(3)

  func checkDirectories() {
    directoriesCheckedNext = nil
    let serverCheck = serverStorage?.makeCheck()
    let clientCheck = clientStorage?.makeCheck()
    let lock = SetUpLock.path(for: configuration)
    let allocations = clientStorage.map(configuration.allocationsDirectory)
    loop.submitWork { () -> (server: String?, client: String?, isWanted: Bool, disk: HostStatistics.Disk?) in
      let disk = allocations.flatMap { HostStatistics.disk(device: "", mountPoint: $0) }
      return (serverCheck?(), clientCheck?(), lock.map(SetUpLock.isHeld) ?? false, disk)
    } completion: { [unowned self] gone in
      directoriesCheckedNext = loop.now + Self.directoryCheckInterval
      if gone.isWanted, exitStatus == nil { return makeWayForSetUp() }
      if let path = gone.server, exitStatus == nil {
        agent.fail(
          "the data directory is gone: \(path) was removed or replaced while in use; further writes would "
            + "be lost, so it is shutting down. Restore the directory, or start it as a new server")
      }
      noteClientDirectory(gone.client)
      noteFreeSpace(gone.disk)
      checkHost()
    }
  }

  private func noteClientDirectory(_ gone: String?) {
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
