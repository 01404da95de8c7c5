import Base
import Client
import Glibc
import Reactor
import Workload

/// Adopts the copies of several volumes: all of them, or none. Blocks.
///
/// A note on the disk names the volumes meanwhile, so that an agent which dies halfway does the rest at its next start.
struct VolumeSwitch {
  let parent: String
  let operation: String
  /// UUIDs; not empty.
  let ids: [String]

  private static let notePrefix = ".switch-"
  private var note: String { "\(parent)/\(Self.notePrefix)\(ids[0])" }
  private var volumes: [VolumeDirectories] { ids.map { VolumeDirectories(parent: parent, id: $0) } }

  /// The outcome for the first volume, with those of the others as its companions.
  func run() throws -> VolumeProgress {
    guard volumes.allSatisfy({ $0.hasCopy(of: operation) }) else {
      throw VolumeFailure("the new copy is no longer there; try again")
    }
    guard FileBytes.replaceAtomically(note, with: Array(([operation] + ids).joined(separator: " ").utf8)) else {
      throw VolumeFailure(cannot: "write \(note)")
    }
    let images = volumes.filter(\.image.exists).map(\.id)
    var adopted: [VolumeProgress] = []
    do {
      defer { HostSystem.removeTree(note) }
      try volumes[0].flush()
      for volume in volumes { adopted.append(try volume.adopt()) }
    } catch {
      for (volume, progress) in zip(volumes, adopted) {
        try volume.reinstate(progress.formerPath, wasImage: images.contains(volume.id))
      }
      try volumes[0].flush()
      throw error
    }
    return VolumeProgress(adopted)
  }

  /// Completes the interrupted switches. Call it before any task starts.
  static func resume(in parent: String) throws {
    for name in FileTree.names(in: parent) where name.hasPrefix(notePrefix) {
      // Tasks are going to write, so there must be no later attempt.
      defer { HostSystem.removeTree("\(parent)/\(name)") }
      let words = (FileBytes.read("\(parent)/\(name)") ?? "").split(separator: " ").map(String.init)
      guard words.count > 1, name == notePrefix + words[1] else { continue }
      for volume in VolumeSwitch(parent: parent, operation: words[0], ids: Array(words[1...])).volumes
      where volume.hasCopy(of: words[0]) {
        _ = try volume.adopt()
      }
    }
  }
}
