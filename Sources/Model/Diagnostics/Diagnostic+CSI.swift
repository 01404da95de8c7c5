import Base
import CSI
import Wire
import Workload

extension Diagnostic {
  /// The problem with a claim that has outlived its allocation; nil if there is none. `allocation` is nil if it has
  /// been removed. `isSilent` is about the node.
  public init?(_ claim: CSIClaim, on volume: CSIVolume, of allocation: Allocation?, isSilent: Bool, at now: WallTime) {
    let isLost = claim.mayBeMounted && isSilent
    let isOverdue = allocation.map { $0.clientStatus.hasEnded && $0.modifyTime + .minutes(1) < now }
    // A shared volume on a lost node keeps nothing from running.
    guard isLost ? claim.excludes(claim) : isOverdue ?? (claim.state == .unmounting) else { return nil }
    let host = allocation?.nodeName ?? claim.nodeID.shortID
    self.init(.volumeHeld, isLost ? .error : .warning, volume.key.name, "The volume is still held by \(host).")
    namespace = volume.key.namespace
    volumeID = "\(volume.key.name)@\(namespace)"
    nodeID = claim.nodeID
    since = allocation?.modifyTime.unixMilliseconds ?? 0
    let detach = command("volume detach", volume.key.name, claim.nodeID)
    if isLost {
      cause = "That host does not answer, and its task may still write, so no other host gets the volume."
      remedy = "Bring \(host) back, or make sure that it is off and run '\(detach)'."
    } else {
      cause = "The plugin \(volume.pluginID) has not \(claim.mayBeMounted ? "unmounted" : "detached") it."
      remedy = "Make sure that the plugin runs. '\(detach)' shows its error."
    }
  }
}

extension Overview {
  /// Adds problems that were found outside the scan.
  public mutating func add(diagnostics: [Diagnostic]) {
    for diagnostic in diagnostics.prefix(Self.diagnosticsMax) { insert(diagnostic) }
  }
}
