import Base
import Client
import Reactor
import Workload

/// Serves the verbs `inspect` and `mirror` for the volumes in a directory. Blocks.
enum MirrorWork {
  static func perform(_ order: VolumeOrder, in parent: String) throws -> VolumeProgress {
    var progress: VolumeProgress = VolumeProgress()
    guard order.verb == .mirror else {
      progress.inspection = try inspect(order.addresses.compactMap { SocketAddress($0) }, in: parent)
      return progress
    }
    let volumes: [VolumeDirectories] = order.volumes.map { VolumeDirectories(parent: parent, id: $0.id) }
    let procedures: [MirrorProcedure] = zip(volumes, zip(order.volumes, order.mirrorOrders)).map { directories, pair in
      MirrorProcedure(MirroredImage(directories, slot: pair.1.mirror.slot, capacity: pair.0.bytes), pair.1)
    }
    progress.mirrorReport =
      try VolumeDirectories.lockingMirrors(of: volumes, waits: false) { try MirrorProcedure.run(procedures) }
      ?? MirrorReport()
    return progress
  }

  /// For a shutdown of the host. Returns the failures; one does not keep the other volumes mounted.
  static func shutDown(in parent: String) -> [String] {
    FileTree.names(in: parent).filter { $0.hasSuffix(".order") }.compactMap { name in
      let volume: VolumeDirectories = VolumeDirectories(parent: parent, id: String(name.dropLast(".order".count)))
      guard let image: MirroredImage = volume.mirroredImage(), let order: MirrorOrder = image.storedOrder else {
        return nil
      }
      do {
        try VolumeDirectories.lockingMirrors(of: [volume]) { try MirrorProcedure(image, order).shutDown() }
        return nil
      } catch {
        return "\(volume.id): \(error)"
      }
    }
  }

  private static func inspect(_ peers: [SocketAddress], in parent: String) throws -> MirrorInspection {
    try DRBD.require()
    VolumePlugins.makeDirectories(parent)
    var found: MirrorInspection = MirrorInspection()
    found.freeBytes = try DiskRoom(path: parent).freeBytes() - DiskRoom.reservedBytes
    guard let peer: SocketAddress = peers.first else { return found }
    // The least of several, because a busy host answers some of them late.
    let times: [Interval] = try (0..<10).map { _ in
      let start: Instant = Loop.monotonicNow()
      guard HostProbe.firstAnswering(among: [peer]) != nil else {
        throw VolumeFailure(
          "\(peer) does not answer; open the TCP ports from \(VolumeMirror.ports.lowerBound) to "
            + "\(VolumeMirror.ports.upperBound) between the hosts")
      }
      return Loop.monotonicNow() - start
    }
    found.roundTrip = times.min() ?? .zero
    return found
  }
}
