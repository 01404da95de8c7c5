import Archive
import Base
import Client
import Glibc

/// The folder `replaced-TIME` of a volume, for a service's files that have to give way. It is made when it is needed.
final class SetAside {
  private let volume: KeptVolume
  private let name: String
  /// The tree's path in the container.
  private let destination: String
  /// The paths in the container of the files that were set aside, and of those that stay instead of the release's.
  private var paths: [String] = [], kept: [String] = []

  init(in volume: KeptVolume, for destination: String, at time: WallTime) {
    self.volume = volume
    self.destination = destination
    name = "replaced-\(time.unixSeconds)"
  }

  func noteKept(_ file: String, at path: String) { kept.append(SourceTree.path(of: file, at: path, in: destination)) }

  /// `path` is that of `folder` in its tree's manifest.
  func take(_ file: String, from folder: TreeFolder, at path: String) throws {
    let parts: [String] = path.split(separator: "/").dropFirst().map(String.init)
    var place: TreeFolder = try TreeFolder(trusted: volume.directory)
    for part in [name] + parts {
      try place.makeFolder(part)
      guard let inner: TreeFolder = try place.folder(part) else { throw VolumeFailure("cannot set \(file) aside") }
      place = inner
    }
    var free: String = path.isEmpty ? FilePack.escaped(Array((destination.pathParts.last ?? file).utf8)) : file
    while try place.status(free) != nil { free += "~" }
    try folder.move(file, to: place, as: free)
    paths.append(SourceTree.path(of: file, at: path, in: destination))
  }

  /// For task events.
  var remarks: [String] {
    let outcomes = [(paths, "The former content is now in \(volume.path(of: name))"), (kept, "The service's stays")]
    return outcomes.filter { !$0.0.isEmpty }.map { files, outcome in
      let others = files.count > 1 ? " and \(files.count - 1) more" : ""
      return "The service has changed \(files[0])\(others), and so has a release or another instance. \(outcome)"
    }
  }
}
